# Shared disks that are late at a boot, with the units of the packages: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # machines.sh sets and reads them; commands are expanded in the machines

late() {
	local m
	install_array

	step "late: one leg is 30 s late on the second machine"
	boot_without fs2 plain
	waits_at_boot fs2 'waiting for leg 1 of /dev/md0, found only /dev/ubdb'
	plug fs2 plain
	each writes_files
	each both_legs

	step "late: both legs are 30 s late there, and a disk of a volume group is later still"
	boot_without fs2 shared plain second
	waits_at_boot fs2 'waiting for the disks of /dev/md0'
	root_logs_in fs2
	plug fs2 shared
	plug fs2 plain
	writes_files fs2
	on fs2 'until systemctl -q is-active lvmlocks && [[ -z $(systemctl list-jobs --no-legend "lvmshared@*") ]]; do sleep 1; done'
	on fs2 '[[ ! -e /dev/vg/data ]]' || die "a volume is active without one of its disks"
	check "failed units of the volumes" "" "$(on fs2 'systemctl list-units --failed --no-legend "lvmshared@*"')"
	on fs2 'pvs 2>&1 | grep "missing PV"' >>"$dir/install.log" || die "pvs does not name the missing disk"
	plug fs2 second
	each on 'until systemctl -q is-active remote-fs.target; do sleep 1; done'
	check "file on the volume" hello "$(on fs2 'cat /srv/greeting')"
	each both_legs
	each writes_files

	step "late: the legs are equal, and the file system is whole"
	each on 'systemctl stop writer'
	each has_all_files
	each on 'systemctl stop data.mount'
	on fs1 'fsck.gfs2 -n /dev/md0p1' >"$dir/fsck.log" || die "fsck.gfs2 finds faults, see fsck.log"
	each on 'systemctl stop cluster-md@md0'
	cmp -i 2G "$dir"/disk/{shared,plain} || die "the legs differ"

	step "late: a leg dies while all machines are off"
	shut_down_all
	for m in "${machines[@]}"; do absent["$m"]=shared; done
	power_on "${machines[@]}" "${dedicated[@]}"
	each has_status 'waiting for leg 0 of /dev/md0'
	on fs1 "set -e; $(blocks deploy/docs/volumes.md 'Start an array whose leg has died')" >>"$dir/install.log"
	each writes_files
	each has_all_files
	fenced
}

# for_arrays ROOT adds sfdisk, and makes the legs large enough for the manual's partition.
for_arrays() {
	without_packages "$1"
	DEBIAN_FRONTEND=noninteractive chroot "$1" apt-get install -qy --no-install-recommends fdisk
	truncate -s 2600M "$dir"/disk/{shared,plain}
}

# install_array follows deploy/docs/volumes.md: GFS2 on a mirror at /data, and on a volume that needs two disks at /srv.
install_array() {
	local options=_netdev,x-systemd.device-timeout=0,x-systemd.mount-timeout=0
	step "install: GFS2 on Cluster MD, and on a shared volume group"
	mkdir "$dir/share/synced"
	file_writer >"$dir/share/writer.service"
	{
		each on 'set -e; ln -s /usr/libexec/gulm/mdadm /usr/local/sbin/mdadm
			systemctl enable --now lvmlockd lvmlocks'
		on fs1 "set -e; $(blocks deploy/docs/volumes.md 'Start an array' |
			sed 's|/dev/mapper/east /dev/mapper/west|--run --assume-clean /dev/ubdb /dev/ubdc|') >/share/array"
		on fs1 'set -e; udevadm settle
			mkfs.gfs2 -O -p lock_dlm -t farm:data -j 3 -J 8 /dev/md0p1
			vgcreate --shared vg /dev/ubdd /dev/ubde
			lvcreate -asy -L 1200M -n data --addtag shared vg
			mkfs.gfs2 -O -p lock_dlm -t farm:srv -j 3 -J 8 /dev/vg/data'
		each on "set -e; cat /share/array >>/etc/mdadm/mdadm.conf
			vgchange --lock-start vg; lvchange -asy vg/data
			echo '/dev/md0p1 /data gfs2 $options 0 0' >>/etc/fstab
			echo '/dev/vg/data /srv gfs2 $options 0 0' >>/etc/fstab
			cp /share/writer.service /etc/systemd/system/
			systemctl daemon-reload
			systemctl enable --now cluster-md@md0 writer
			systemctl start srv.mount"
		on fs1 'echo hello >/srv/greeting'
	} >>"$dir/install.log"
	each writes_files
}

# file_writer prints a unit that writes numbered files, and notes on the host which are synced.
file_writer() {
	cat <<-'UNIT'
		[Unit]
		RequiresMountsFor=/data
		After=host.service
		[Service]
		ExecStart=/bin/bash -c 'while sleep 1; do f=%H.%b.$$((++i)); echo $$f >/data/$$f && sync /data/$$f && echo $$f >>/share/synced/%H || exit; done'
		[Install]
		WantedBy=multi-user.target
	UNIT
}

writes_files() { # MACHINE
	touch "$dir/share/synced/$1"
	soon 600 has_synced "$1" $(($(wc -l <"$dir/share/synced/$1") + 3))
}
has_synced() { (($(wc -l <"$dir/share/synced/$1") >= $2)); }

has_all_files() { # MACHINE
	on "$1" 'cat /share/synced/* >/run/synced; cd /data && xargs cat </run/synced | cmp - /run/synced' || die "$1 lacks synced files"
}

both_legs() { check "legs of $1" '[UU]' "$(on "$1" "grep -o '\[[U_]*\]' /proc/mdstat")"; }

shut_down_all() {
	everywhere on 'systemctl poweroff'
	everywhere is_off
}

# boot_without MACHINE DISK...: all machines shut down and boot, this one without these disks.
boot_without() {
	shut_down_all
	absent[$1]=${*:2}
	power_on "${machines[@]}" "${dedicated[@]}"
}

# waits_at_boot MACHINE TEXT: for 30 s, in which the others write, it neither starts the array nor gives up.
waits_at_boot() {
	has_status "$1" "$2"
	sleep 30
	writes_files fs1
	writes_files fs3
	check "units of $1" "activating inactive" "$(on "$1" 'systemctl is-active cluster-md@md0 data.mount' | xargs)"
	on "$1" '! grep -sw active /proc/mdstat' || die "$1 has started the array without a leg"
}

has_status() { # MACHINE TEXT
	limit=300 on "$1" "until systemctl status cluster-md@md0 | grep -F 'Status: \"$2'; do sleep 1; done"
}
