#!/bin/sh
# Creates five hosts around a router, prints "ready", and keeps them until its input ends.
#
#   hosts.sh FOLDER
#
# Host N has the address 10.0.N.2, and its network namespace is the file FOLDER/hostN. No route
# leads anywhere else. The kernel ends every process on the hosts when this script ends.
set -eu
PATH=$PATH:/usr/sbin:/sbin
folder=$1
[ "${2:-}" = inside ] ||
    exec unshare --user --map-root-user --net --mount --pid --mount-proc --fork --kill-child sh "$0" "$folder" inside

# With offloads, a request of up to 64 kB would cross the link as one packet.
offloads='tso off gso off gro off'

echo 1 >/proc/sys/net/ipv4/ip_forward
for number in 1 2 3 4 5; do
    host=$folder/host$number
    touch "$host"
    unshare --net="$host" true
    ip -batch - <<END
link add port$number mtu 1500 up type veth peer name eth0 mtu 1500 netns $host
address add 10.0.$number.1/24 dev port$number
END
    nsenter --net="$host" ip -batch - <<END
link set lo up
link set eth0 up
address add 10.0.$number.2/24 dev eth0
route add 10.0.0.0/16 via 10.0.$number.1
END
    # shellcheck disable=SC2086 # the variable has several words
    {
        ethtool --offload "port$number" $offloads
        nsenter --net="$host" ethtool --offload eth0 $offloads
    } >/dev/null
done

echo '10.0.3.2 db.test' >"$folder/names"
mount --bind "$folder/names" /etc/hosts

# A kernel without one of these modules is found here, and not in the middle of a test.
nft add table ip faults
tc qdisc add dev port1 root tbf rate 1gbit burst 1600 latency 50ms
tc qdisc delete dev port1 root

echo ready
cat >/dev/null
