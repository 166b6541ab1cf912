//! Locks with permits, for both drivers.

/// The part of a lock that an acquire takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// A plain lock.
    Whole,
    /// A reader's part of a read/write lock.
    Read,
    /// A writer's part of a read/write lock.
    Write,
    /// Permits of a semaphore.
    Permits {
        /// The number of permits that the semaphore has.
        of: u32,
        /// The number that the caller wants.
        count: u32,
    },
}

/// The lock with `$options`, of any kind.
macro_rules! lock_of {
    ($client:expr, $options:expr) => {{
        let options: &$crate::driver::LockOptions = $options;
        match options.part {
            Part::Whole => lock_with!($client.lock(&options.key), options),
            Part::Read => lock_with!($client.rw_lock(&options.key), options).reader(),
            Part::Write => lock_with!($client.rw_lock(&options.key), options).writer(),
            Part::Permits { of, count } => {
                let lock = lock_with!($client.semaphore(&options.key, of), options);
                lock.adopt_permits(options.adopts_permits).permits(count)
            }
        }
    }};
}
pub(super) use lock_of;

/// Implements what a client does with locks with permits. `$run` runs a call to its end, and `$guard` is a guard's type.
macro_rules! permits {
    ($client:expr, $options:expr, $acquire:ident $read:ident $write:ident $many:ident, |$call:ident| $run:expr, $wrap:ident) => {{
        let options: &$crate::driver::LockOptions = $options;
        match options.part {
            Part::Whole => {
                let lock = lock_with!($client.lock(&options.key), options);
                let $call = lock.$acquire();
                $run?.$wrap(Guard::Lock)
            }
            Part::Read => {
                let lock = lock_with!($client.rw_lock(&options.key), options);
                let $call = lock.$read();
                $run?.$wrap(Guard::Lock)
            }
            Part::Write => {
                let lock = lock_with!($client.rw_lock(&options.key), options);
                let $call = lock.$write();
                $run?.$wrap(Guard::Writer)
            }
            Part::Permits { of, count } => {
                let lock = lock_with!($client.semaphore(&options.key, of), options);
                let lock = lock.adopt_permits(options.adopts_permits);
                let $call = lock.$many(count);
                $run?.$wrap(Guard::Lock)
            }
        }
    }};
}
pub(super) use permits;

/// The guard of either type.
macro_rules! guard {
    () => {
        enum Guard {
            Lock(LockGuard),
            Writer(WriteGuard),
        }

        impl std::ops::Deref for Guard {
            type Target = LockGuard;

            fn deref(&self) -> &LockGuard {
                match self {
                    Self::Lock(guard) => guard,
                    Self::Writer(guard) => guard,
                }
            }
        }
    };
}
pub(super) use guard;

/// A value that is mapped as an `Option` is.
pub(super) trait Wrap: Sized {
    /// Applies `wrap`.
    fn wrap<T>(self, wrap: impl FnOnce(Self) -> T) -> T {
        wrap(self)
    }
}

impl<T> Wrap for T {}
