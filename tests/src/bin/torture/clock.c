/* A server's clock that can be set. This library is preloaded, and adds the nanoseconds in the file $CLOCK_OFFSET to the time of day.
 * libfaketime would do the same, but Debian's Redis 7.0 does not start with it. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile const int64_t *offset;

__attribute__((constructor)) static void map_offset(void) {
    int file = open(getenv("CLOCK_OFFSET"), O_RDONLY);
    offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    if (offset == MAP_FAILED) abort();
    close(file);
}

/* Servers take the time of keys and of TIME from here. */
int gettimeofday(struct timeval *time, void *zone) {
    struct timespec now;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &now);
    int64_t nanos = now.tv_sec * INT64_C(1000000000) + now.tv_nsec + (offset ? *offset : 0);
    time->tv_sec = nanos / 1000000000;
    time->tv_usec = nanos % 1000000000 / 1000;
    return 0;
}
