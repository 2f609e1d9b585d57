# The run directory's own file system: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2016 # machines.sh sets them; commands are expanded in the machines

# fullrun begins with the packages of the last release.
fullrun() {
	local before package resource
	step "fullrun: build the packages of this tree and of the last release"
	tree_packages
	release_packages "$(awk 'END { print $1 }' deploy/ci/released/releases)" "$FORMER"
	for package in "$FORMER"/*.deb; do dpkg -x "$package" "$dir/former"; done
	cp "$dir"/former/usr/{bin/gulm_tool,libexec/gulm/fence_watchdog} "$dir/former/usr/sbin/"
	GULM_BIN=$dir/former/usr/sbin cluster_up with_former_packages
	install_volume
	cp -r "$PACKAGES" "$dir/share/new"
	declare -f holders restarts_daemon fill_run >"$dir/share/functions"

	step "fullrun: an upgrade with a mounted file system and leased jobs leaves the run directory as it is"
	start_leased_job
	before=$(on fs2 '. /share/functions; holders')
	on fs2 'set -ex; . /share/functions
		restarts_daemon dpkg -i /share/new/*.deb
		restarts_daemon systemctl restart gulm_noded
		[[ $(grep -c " /run/gulm " /proc/mounts) == 1 ]]' >>"$dir/packages.log"
	each writes
	check "run directory, writer and job" "$before" "$(on fs2 '. /share/functions; holders')"

	reboot
	start_leased_job
	before=$(on fs2 '. /share/functions; holders')
	for resource in bytes inodes; do
		step "fullrun: /run has no $resource left while the daemon restarts, and another node unmounts and mounts"
		on fs2 "set -ex; . /share/functions; fill_run $resource; restarts_daemon systemctl restart gulm_noded" >>"$dir/restart.log"
		on fs3 'systemctl stop writer data.mount && systemctl start writer'
		on fs2 'set -ex; . /share/functions
			restarts_daemon systemctl kill --kill-whom=main --signal=KILL gulm_noded
			gulm_tool run --lock new -- true' >>"$dir/restart.log"
		each writes
		check "run directory, writer and job" "$before" "$(on fs2 '. /share/functions; holders')"
		on fs2 '! journalctl -b -u gulm_noded | grep "no space left"'
		on fs2 'rm -r /run/fill'
	done

	step "fullrun: a stop neither unmounts nor empties the run directory"
	on fs2 'set -ex
		systemctl stop leased writer data.mount lvmlocks lvmlockd
		systemctl stop gulm_noded gulm-run-dir
		mountpoint /run/gulm
		test -d /run/gulm/positions
		systemctl start gulm_noded
		[[ $(grep -c " /run/gulm " /proc/mounts) == 1 && $(systemctl show -P Conflicts run-gulm.mount) == "" ]]' >>"$dir/restart.log"
	fenced
}

# with_former_packages ROOT
with_former_packages() {
	cp -r "$FORMER" "$1/var/tmp/packages"
	chroot "$1" sh -c 'dpkg -i /var/tmp/packages/*.deb'
	install "$dir/bin/fence_switch" "$1/usr/sbin/"
	for_uml "$1"
}

start_leased_job() {
	on fs2 'systemd-run -q --unit leased gulm_tool run --lockspace leased --lock leased --lease 5m -- sleep infinity
		until pgrep -fx "sleep infinity" >/dev/null; do sleep 0.5; done'
}

# The rest runs in a machine.

holders() {
	stat -c %d:%i /run/gulm
	systemctl show -P MainPID writer leased
	pgrep -fx 'sleep infinity'
}

# restarts_daemon COMMAND... returns when the command has brought another process of the node daemon into service.
restarts_daemon() {
	local old
	old=$(</run/gulm/pid)
	"$@"
	until [[ $(</run/gulm/pid) != "$old" ]] && systemctl -q is-active gulm_noded; do sleep 0.5; done
}

# fill_run bytes|inodes
fill_run() {
	mkdir /run/fill
	if [[ $1 == bytes ]]; then
		cat /dev/zero >/run/fill/bytes || true
	else
		mount -o "remount,nr_inodes=$(($(df --output=iused /run | tail -n 1) + 100))" /run
		while mktemp /run/fill/XXXXXX; do :; done >/dev/null
	fi
}
