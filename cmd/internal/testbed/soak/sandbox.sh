#!/bin/sh
# sandbox.sh DIR COMMAND...: process 1 of the soak test's namespaces. It reaps orphans while COMMAND runs.
set -eu
dir=$1
shift

# A root directory without the host's signs of a container, in which a new boot ID would prove nothing, and
# without its hardware. It has the host's other directories.
mkdir "$dir/root" "$dir/images"
mount -t tmpfs images "$dir/images"
mount -t tmpfs root "$dir/root"
for entry in /*; do
	if [ -L "$entry" ]; then
		cp -P "$entry" "$dir/root/"
	elif [ -d "$entry" ]; then
		mkdir "$dir/root$entry"
		[ "$entry" = /run ] || mount --rbind "$entry" "$dir/root$entry"
	fi
done
cd "$dir/root"
mkdir .old
pivot_root . .old
umount -l /.old
cd "$dir"
unset container

# Machines reach each other through this namespace. One that is off is silent: no ICMP error answers for it.
ip link set dev lo up
ip address add 10.0.255.254/32 dev lo
ip route add blackhole 10.0.0.0/16
echo 1 >/proc/sys/net/ipv4/ip_forward
nft 'add table ip soak; add chain ip soak through { type filter hook forward priority 0; }'

# delay.go sends packets on a detour through an interface. Those that return from it, and the operator's, go directly.
echo 0 | tee /proc/sys/net/ipv4/conf/all/rp_filter >/proc/sys/net/ipv4/conf/default/rp_filter
ip rule add pref 10 iif delay table main
ip rule add pref 11 iif lo table main

# Real machines do not compete for CPUs with other work, or with their lock servers, which choose this priority.
renice -n -10 -p $$ >/dev/null || echo "running with normal priority"
"$@" || exit
