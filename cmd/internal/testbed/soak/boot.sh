#!/bin/sh
# boot.sh IP UUID [IMAGE MOUNTPOINT]: sets up the new network and mount namespaces of a machine, and keeps them.
set -eu
ip=$1 uuid=$2

mount -t tmpfs run /run
mkdir /run/tmp
mount -t tmpfs -o size=8m tmp /run/tmp
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
[ $# -lt 4 ] || mount -t ext4 -o loop "$3" "$4"
mount -t tmpfs sys /sys
mkdir -p /sys/class/dmi/id
echo "$uuid" >/sys/class/dmi/id/product_uuid
# The machine is physical, whatever the host is: it has an adapter with a permanent address, and a CPU without a hypervisor.
# Otherwise its reboot would be no proof, and it would be fenced after each crash.
mkdir -p /sys/class/net/eth0/device
ln -s /sys/bus/pci /sys/class/net/eth0/device/subsystem
echo 0 >/sys/class/net/eth0/addr_assign_type
echo "$uuid" | sed -E 's/^(..)(..)(..).*/00:1b:21:\1:\2:\3/' >/sys/class/net/eth0/address
echo 'flags : fpu' >/run/cpuinfo
mount --bind /run/cpuinfo /proc/cpuinfo

# The other end of the link is in the sandbox, and is named after the address.
ip -batch - <<END
link set dev lo up
link add name eth0 type veth peer name $ip netns 1
link set dev eth0 up
address add $ip/32 dev eth0
route add default via 10.0.255.254 dev eth0 onlink
END
nsenter --target 1 --net ip -batch - <<END
link set dev $ip up
route add $ip/32 dev $ip
END
echo ready
exec sleep infinity
