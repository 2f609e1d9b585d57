# Nodes of Cluster MD lose their paths to different legs.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

diverged_setup() { nodes=(1 2); }

diverged() { # story: the unit of Cluster MD starts no array whose legs have run apart, and the manual's commands choose one
	lose_different_legs
	choose_leg
	step "a RAID10 runs on one half, and then on the other"
	on 1 'level=10 md_make /dev/ubd{b,c,d,e}' >>"$dir/use.log"
	runs_on /dev/ubd{b,d}
	runs_on /dev/ubd{c,e}
	rejects_array 2 /dev/ubd{b,c,d,e}
	on 1 'mdadm --zero-superblock /dev/ubd{c,e}'
	each "1 2" md_open >>"$dir/use.log"
	check "what node2 reads" /dev/ubdb "$(on 2 'block_read /dev/md0 0 1')"
	forget_array
	on 1 'mdadm --zero-superblock /dev/ubdb'

	step "three legs: two that have failed one after the other are no divergence, and one that has run alone is"
	on 1 'md_make /dev/ubd{c,d,e}; md_open
		for d in e d; do mdadm -q /dev/md0 --fail /dev/ubd$d; block_write /dev/md0 1 $d; done; md_close' >>"$dir/use.log"
	on 2 'md_open; md_close' >>"$dir/use.log"
	runs_on /dev/ubde
	rejects_array 2 /dev/ubd{c,e}
}

# path_to N NAME linear|error [DISK] sets a node's path to a leg, which does not queue.
path_to() {
	on "$1" "dmsetup info $2 &>/dev/null || dmsetup create $2 --notable
		dmsetup reload $2 --table \"0 \$(blockdev --getsz /dev/ubdc) $3 ${4:+$4 0}\"; dmsetup resume --noflush --nolockfs $2; dmsetup mknodes"
}

# runs_on DISK...: node 1 starts the array by force with these disks alone, and writes the name of the first.
runs_on() { on 1 "mdadm --assemble --run /dev/md0 $*; block_write /dev/md0 1 $1; md_close" >>"$dir/use.log"; }

# rejects_array N DISK...: the unit's command fails on the node, and names the disks.
rejects_array() {
	local disk
	! on "$1" md_open >"$dir/open$1.log" || die "node$1 has started an array whose legs have diverged"
	cat "$dir/open$1.log"
	for disk in "${@:2}"; do
		grep -q "have diverged: .*${disk}[ ,].*Choose between diverged legs" "$dir/open$1.log" || die "the error does not name $disk"
	done
}

lose_different_legs() {
	local n
	step "each of two nodes loses another leg, and writes"
	on 1 md_make >>"$dir/use.log"
	for n in 1 2; do
		path_to $n east linear /dev/ubdc
		path_to $n west linear /dev/ubdd
		sees $n /dev/mapper/{east,west}
		on $n 'md_open; block_write /dev/md0 1 old' >>"$dir/use.log"
	done
	stays_without legs_differ
	path_to 1 west error
	path_to 2 east error
	for n in 1 2; do on $n "block_write /dev/md0 1 node$n"; done
	check "legs" '[U_] [_U]' "$(legs_of 1) $(legs_of 2)"
	soon 90 problems 'any(.kind == "legs_differ" and .level == "stopped" and
		(.effect | contains("lacks leg 1 on node1") and contains("lacks leg 0 on node2")))'
	path_to 1 west linear /dev/ubdd
	path_to 2 east linear /dev/ubdc

	step "the unit fails where the array runs, where it runs on the other node, and where it runs nowhere"
	rejects_array 2 /dev/mapper/{east,west}
	on 2 md_close >>"$dir/use.log"
	rejects_array 2 /dev/mapper/{east,west}
	on 1 md_close >>"$dir/use.log"
	rejects_array 1 /dev/mapper/{east,west}
	each "1 2" '! grep -w md0 /proc/mdstat' || die "a node has assembled the array"
}

choose_leg() {
	local copy section='Choose between diverged legs'
	step "the manual's commands read one leg, and keep the other"
	copy=$(on 1 "modprobe loop; $(blocks deploy/docs/volumes.md "$section" 1)")
	check "what the discarded leg has" node2 "$(on 1 "block_read $copy 0 1; losetup --detach $copy")"
	on 1 "$(blocks deploy/docs/volumes.md "$section" 2); md_open" >>"$dir/use.log"
	copy_in_full /dev/mapper/west /dev/mapper/{east,west}
	each "1 2" md_open >>"$dir/use.log"
	check "legs of node2" '[UU]' "$(legs_of 2)"
	check "what node2 reads" node1 "$(on 2 'block_read /dev/md0 0 1')"
	stays_without legs_differ
	legs_agree || die "the legs differ"
	array_survives '[UU]' 1 2
	forget_array
}

staleleg() { # story: one node runs the array without a leg, status says so, and the manual's commands fail and copy that leg
	on 1 'md_make; md_open; block_write /dev/md0 1 old' >>"$dir/use.log"
	on 2 'modprobe md_mod; echo 1 >/sys/module/md_mod/parameters/start_ro
		mdadm --assemble --run /dev/md0 /dev/ubdc; block_write /dev/md0 1 new' >>"$dir/use.log"
	check "legs" '[UU] [U_]' "$(legs_of 1) $(legs_of 2)"
	soon 90 problems 'any(.kind == "legs_differ" and (.effect | contains("lacks leg 1 on node2")))'
	on 1 'mdadm -q /dev/md0 --fail /dev/ubdd'
	stays_without legs_differ
	on 2 md_close >>"$dir/use.log"
	on 1 'mdadm /dev/md0 --remove /dev/ubdd; mdadm --zero-superblock /dev/ubdd' >>"$dir/use.log"
	copy_in_full /dev/ubdd /dev/ubd{c,d}
	array_survives '[UU]' 1 2
	check "what node1 reads" new "$(on 1 'block_read /dev/md0 0 1')"
	forget_array
}

queueing_setup() {
	nodes=(1 2) disk_size=3G node_settings=md_first_mb=2048
	debs+=(fdisk libfdisk1 libncursesw6 udev libkmod2 multipath-tools libedit2 libjson-c5 liburcu8)
	[[ $emulator != qemu ]] || modules+=(drivers/{scsi,target})
}

queueing() { # story: with the manual's multipath setup, two nodes that lose different legs wait, and an operator can give a leg up
	local n compared_from=2040M
	for n in 1 2; do multipath_legs $n; done
	on 1 "$(guide_array /dev/mapper/{east,west} '')" >>"$dir/use.log"
	each "1 2" 'md_open; block_write /dev/md0p1 $NODE old' >>"$dir/use.log"

	step "each node loses another leg, and its write waits until the path returns"
	cable 1 west offline
	cable 2 east offline
	each "1 2" '(block_write /dev/md0p1 $NODE node$NODE && touch /run/written) &>/dev/null &'
	soon 105 storage_says '/dev/mapper/west does not answer'
	soon 60 storage_says '/dev/mapper/east does not answer'
	each "1 2" 'test ! -e /run/written' || die "a write has succeeded with one leg"
	cable 1 west running
	cable 2 east running
	each "1 2" 'until rm /run/written 2>/dev/null; do pause 0.5; done'
	for n in 1 2; do
		check "legs of node$n" '[UU]' "$(legs_of $n)"
		check "what node$n reads" "node1 node2" "$(on $n 'block_read /dev/md0p1 0 2' | xargs)"
	done
	legs_agree || die "the legs differ"

	step "both lose the same leg, and continue without it"
	for n in 1 2; do cable $n west offline; done
	each "1 2" '(block_write /dev/md0p1 $NODE alone$NODE && touch /run/written) &>/dev/null &'
	each "1 2" "$(blocks deploy/docs/volumes.md 'Continue without a leg')" >>"$dir/use.log"
	each "1 2" 'until rm /run/written 2>/dev/null; do pause 0.5; done; until grep -q "(F)" /proc/mdstat; do pause 0.5; done'

	step "a node starts the array while that leg has no path"
	on 2 'md_close; timeout 60 bash -c md_open' >>"$dir/use.log"
	check "legs of node2" '[U_]' "$(legs_of 2)"
	check "what node2 reads" "alone1 alone2" "$(on 2 'block_read /dev/md0p1 0 2' | xargs)"
	not_fenced

	step "each node has a path to the stale leg again after its next boot"
	# shellcheck disable=SC2317 # next_failures calls it
	after_boot() { multipath_legs "$1"; }
	array_survives '[U_]' 1 2
}

multipath_legs() { # N
	on "$1" "$(declare -f scsi_legs); scsi_legs" >>"$dir/use.log"
	connect_legs "$1"
}

# scsi_legs runs on a node. Multipath takes only SCSI disks that udev knows, so the kernel's target makes two of the shared disks.
scsi_legs() {
	local target=/sys/kernel/config/target portal disk store lun=0 names=(sda sdb)
	mkdir -p /run/udev/rules.d
	for disk in /lib/udev/rules.d/*{md,lvm}*.rules; do ln -sf /dev/null "/run/udev/rules.d/${disk##*/}"; done
	/lib/systemd/systemd-udevd --daemon &>/dev/null
	modprobe -a sd_mod tcm_loop target_core_iblock dm-multipath dm-service-time
	portal=$target/loopback/naa.5001405000000001/tpgt_1
	mkdir -p "$portal"
	echo naa.5001405000000002 >"$portal/nexus"
	for disk in c d; do
		store=$target/core/iblock_0/$disk
		mkdir -p "$store" "$portal/lun/lun_$lun"
		echo "udev_path=/dev/ubd$disk" >"$store/control"
		echo 1 >"$store/enable"
		echo "$disk" >"$store/wwn/vpd_unit_serial"
		# A plain disk, for which multipath has no settings of its own and needs no ALUA.
		echo EXAMPLE >"$store/wwn/vendor_id"
		echo 0 >"$store/alua/default_tg_pt_gp/alua_access_type"
		ln -s "$store" "$portal/lun/lun_$lun/disk"
		until [[ -e /dev/${names[lun]} ]]; do pause 0.5; done
		lun=$((lun + 1))
	done
	udevadm settle
}

# connect_legs N follows the manual. The nodes have no systemd, so multipathd is started directly.
connect_legs() {
	local east west fill
	east=$(on "$1" '/lib/udev/scsi_id -gu /dev/sda') west=$(on "$1" '/lib/udev/scsi_id -gu /dev/sdb')
	fill="s/WWID-OF-EAST/$east/; s/WWID-OF-WEST/$west/"
	blocks deploy/docs/volumes.md 'Connect the legs' 1 | sed "$fill" >"$dir/multipath.conf"
	on "$1" "unset DM_DISABLE_UDEV; cp /share/multipath.conf /etc/
		multipathd -d &>/share/multipathd$1.log &
		until multipathd show daemon | grep -q idle; do pause 0.5; done
		$(blocks deploy/docs/volumes.md 'Connect the legs' 2 | sed "$fill")
		until [[ -e /dev/mapper/east && -e /dev/mapper/west ]]; do pause 0.5; done" >>"$dir/use.log"
	check "legs that queue" 2 "$(on "$1" 'multipath -ll' | grep -c queue_if_no_path)"
	sees "$1" '/dev/mapper/*'
}

# cable N east|west offline|running
cable() {
	local -A disk=([east]=sda [west]=sdb)
	on "$1" "echo $3 >/sys/block/${disk[$2]}/device/state"
}
