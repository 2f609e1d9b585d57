# A dead disk of a mirror is replaced while the nodes write.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

newdisk_setup() {
	queueing_setup
	disk_size=512M node_settings=''
	cp deploy/package/udev/68-gulm-md.rules "$dir/"
}

newdisk() { # story: a blank disk replaces a leg behind multipath while the array runs (needs QEMU) (needs a new kernel)
	local users=(md) n section='Replace a dead disk'
	# shellcheck disable=SC2317 # next_failures calls it
	after_boot() { multipath_legs "$1"; }
	on 2 'dmsetup create other --notable' # makes west dm-2, which blkid lists after its path
	for n in 1 2; do after_boot $n; done
	on 1 'md_make /dev/mapper/{east,west}' >>"$dir/use.log"
	touch "$dir/made.md"
	use 1 2

	step "west dies"
	for n in 1 2; do cable $n west offline; done
	each "1 2" "$(blocks deploy/docs/volumes.md 'Continue without a leg')" >>"$dir/use.log"
	each "1 2" 'until grep -q "(F)" /proc/mdstat; do pause 0.5; done'
	on 1 "$(blocks deploy/docs/volumes.md "$section" 1)" >>"$dir/use.log"
	fallocate --punch-hole --length "$disk_size" "$dir/disk/d"
	for n in 1 2; do cable $n west running; done
	each "1 2" 'multipathd restorequeueing map west; until [[ $(multipathd show maps raw format %N) != *0* ]]; do pause 1; done
		rm /run/udev/rules.d/*confirm*; cp /share/68-gulm-md.rules /run/udev/rules.d/; udevadm control --reload' >>"$dir/use.log"

	step "the copy passes the blocks that the nodes are writing"
	# A path whose old contents are still cached would hide the new superblock from blkid.
	each "1 2" 'echo 4000 >/sys/block/md0/md/sync_speed_max; blockdev --flushbufs /dev/sdb /dev/ubdd'
	on 1 "$(blocks deploy/docs/volumes.md "$section" 2)" >>"$dir/use.log"
	soon 20 on 2 "$(blocks deploy/docs/volumes.md "$section" 3) | grep 'spare rebuilding *\/dev\/dm-'"
	on 2 'blkid -c /dev/null -o device -t UUID_SUB=$(blkid -p -o value -s UUID_SUB /dev/mapper/west) | head -n 1 | grep -v mapper' >>"$dir/use.log" ||
		die "mdadm's own udev rule would have found the multipath device too"
	each "1 2" 'until grep -qF "[UU]" /proc/mdstat; do pause 1; done; stop; echo system >/sys/block/md0/md/sync_speed_max'
	legs_agree || die "the new disk lacks writes"
	each "1 2" 'resume md'
	next_failures 1 2

	step "both nodes start the array on the new disk alone"
	finish 1 2
	on 1 'md_open; mdadm -q /dev/md0 --fail /dev/mapper/east; md_close' >>"$dir/use.log"
	use 1 2
	stop_and_read 1 2
	check "legs of node2" '[_U]' "$(legs_of 2)"
}
