# The units beside a cluster file system: boot.sh reads this file.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck shell=bash disable=SC2154 # machines.sh sets them

# home mounts the file system where sandbox settings of systemd would look. The other machines keep writing to its root directory, so
# the second one has no lock for that. With MASTER=servers it gets none while its daemon is away or there is no quorum.
home() {
	local places='/home /srv /opt /var/tmp /tmp'
	step "home: both daemons restart while the file system is mounted at $places"
	on fs2 "systemctl stop writer && for p in $places; do mount --bind /data \$p || exit; done"
	writes fs1
	limit=120 on fs2 'systemctl restart gulm_noded'
	writes fs1
	on "${servers[0]}" 'systemctl stop lock_gulmd'
	limit=120 on "${servers[1]}" 'systemctl restart lock_gulmd'
	on "${servers[0]}" 'systemctl start lock_gulmd'
	on fs2 "umount $places && systemctl start writer"
	each writes
	fenced
	on fs2 "$(declare -f is_protected); is_protected gulm_noded"
	on "${servers[1]}" "$(declare -f is_protected); is_protected lock_gulmd"
	on "${servers[1]}" 'grep -qx "CapPrm:[[:space:]]0*" /proc/$(systemctl show -P MainPID lock_gulmd)/status' || die "the lock server keeps a capability"
}

# is_protected UNIT runs in a machine: the daemon has locked memory, all its threads are I/O flushers, and its cgroup is protected.
is_protected() {
	local pid stat fields
	pid=$(systemctl show -P MainPID "$1")
	grep -q '^VmLck:[[:space:]]*[1-9]' "/proc/$pid/status" || { echo "$1: no memory is locked" && return 1; }
	for stat in "/proc/$pid"/task/*/stat; do
		read -ra fields <"$stat"
		((fields[8] & 0x80000)) || { echo "$1: $stat lacks PF_MEMALLOC_NOIO" && return 1; }
	done
	grep -q '^[1-9]' "/sys/fs/cgroup/$1.service/memory.min" || { echo "$1: no memory.min below the root cgroup" && return 1; }
}
