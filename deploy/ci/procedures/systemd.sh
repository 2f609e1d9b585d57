# Machines of procedures.sh whose first process is systemd. They run the shipped units unchanged.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets cgroups, dir and source

# new_systemd_machine NAME N is like new_machine.
new_systemd_machine() {
	[[ -n $cgroups ]] || die "this story needs a mounted cgroup2"
	# shellcheck disable=SC2034 # for farm.sh
	number[$1]=$2
	new_disk "$1"
	install_systemd "$dir/$1/root"
	plug_in "$1" "$2" systemd_machine
	wire "$1" "$2"
	eventually ssh "$1" systemctl is-active multi-user.target
}

# install_systemd ROOT enables only the journal and D-Bus: the other units of a boot would configure the kernel, which is shared.
install_systemd() {
	rm -rf "${1:?}"/etc/systemd/system* "$1"/lib/systemd/{system/*.wants,system-generators,system-shutdown} "$1/var/log/journal"
	rm -f "$1"/usr/local/sbin/systemctl "$1"/etc/machine-id
	mkdir -p "$1"/etc/systemd/system/lock_gulmd.service.d "$1"/var/log/journal "$1"/power
	systemd-id128 new >"$1/etc/machine-id"
	printf '[Journal]\nReadKMsg=no\nAudit=\n' >"$1/etc/systemd/journald.conf"
	cp "$source"/deploy/package/systemd/{lock_gulmd,gulm_noded,gulm-logins,gulm-run-dir,gulm-no-sleep,gulm-lock@}.service "$1/lib/systemd/system/"
	# The lock server's sandbox mounts a new /proc, which would show the real kernel's boot ID.
	printf '[Service]\nBindReadOnlyPaths=/run/boot_id:/proc/sys/kernel/random/boot_id\n' >"$1/etc/systemd/system/lock_gulmd.service.d/boot-id.conf"
	ln -sf /power/bin/gulm_tool "$1/usr/bin/"
	systemctl --quiet --root "$1" add-wants sysinit.target systemd-journald.service systemd-journal-flush.service
	systemctl --quiet --root "$1" add-requires sleep.target gulm-no-sleep.service
	# The machine shares the kernel, so it only notes that it would sleep.
	rm "$1/lib/systemd/systemd-sleep"
	# shellcheck disable=SC2016 # for the stand-in
	printf '#!/bin/sh\necho "$1" >>/power/slept\n' | install /dev/stdin "$1/lib/systemd/systemd-sleep"
	systemctl --quiet --root "$1" add-wants multi-user.target dbus.service
	systemctl --quiet --root "$1" mask systemd-journald-audit.socket sys-kernel-config.mount systemd-remount-fs.service
}

# systemd_machine NAME N boots it whenever its outlet is switched on. A machine that has shut down stays down until then.
systemd_machine() {
	local cgroup
	mkdir -p "$cgroups"
	while :; do
		until [[ $(<"$dir/power/$2") == on ]]; do sleep 0.2; done
		cgroup=$(mktemp -d "$cgroups/$1.XXXXXX")
		chmod 755 "$cgroup"
		(
			echo "$BASHPID" >"$cgroup/cgroup.procs"
			exec ip netns exec "$1" unshare --mount --uts --ipc --cgroup --pid --fork --kill-child \
				"$source/deploy/ci/procedures/boot-systemd" "$dir/$1/root" "$dir/power" "$1" "$2"
		) &
		until [[ $(<"$dir/power/$2") == off ]]; do sleep 0.2; done
		echo 1 >"$cgroup/cgroup.kill"
		soon 30 grep -x 'populated 0' "$cgroup/cgroup.events"
		ip -n "$1" -4 address flush dev eth0 secondary # the network namespace outlasts the machine
		echo off >"$dir/power/$2.is"
	done
}

has_shut_down() { [[ ! -e /proc/$(<"$dir/power/$1") ]]; }

# journal NAME ARGUMENT... also works for a machine that is off.
journal() { journalctl --quiet --directory "$dir/$1/root/var/log/journal" "${@:2}"; }

export_journals() {
	local name
	for name in "${!number[@]}"; do
		[[ -e $dir/$name/root/usr/local/sbin/systemctl ]] || journal "$name" >"$dir/power/$name.log"
	done
}

remove_cgroups() { [[ ! -d $cgroups ]] || soon 10 find "$cgroups" -depth -type d -delete; }
