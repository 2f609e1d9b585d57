# How the unit of Cluster MD starts an array whose legs are late, failed or dead.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

# sees N DISK...: mdadm on the node finds only these disks, as if the others were late.
sees() { on "$1" "sed -i '/^DEVICE/d' /etc/mdadm/mdadm.conf; echo 'DEVICE ${*:2}' >>/etc/mdadm/mdadm.conf"; }

# waits_for N TEXT starts the unit's command on the node. It says what it waits for, and does not start the array.
waits_for() {
	rm -f "$dir/open$1.log"
	on "$1" 'rm -f /run/opened; (md_open >/share/open$NODE.log 2>&1 && touch /run/opened) &'
	soon 30 grep -qF "$2" "$dir/open$1.log"
	on "$1" '! grep -sw active /proc/mdstat' || die "node$1 has started the array"
}

# has_opened N LEGS: the command of waits_for succeeds by itself, with these legs.
has_opened() {
	soon 60 on "$1" 'test -e /run/opened'
	check "legs of node$1" "$2" "$(legs_of "$1")"
}

legs_of() { on "$1" "grep -o '\[[U_]*\]' /proc/mdstat"; }

# forget_array closes the array and erases its disks, for the next part or story.
forget_array() {
	each "1 2" 'close md; sed -i /^DEVICE/d /etc/mdadm/mdadm.conf' >>"$dir/use.log"
	on 1 'for d in /dev/ubd{c,d,e}; do dd if=/dev/zero of=$d bs=1M count=130 conv=fsync status=none; done'
	rm -f "$dir"/made.{md,lvm} "$dir"/written/{md,lvm}.?
}

legs() { # story: the unit of Cluster MD waits for each leg that the superblock expects, and for no other
	# Debian starts arrays read-only until their first write. With the kernel's default, a start writes the superblock at once.
	each "1 2" 'modprobe md_mod; echo 0 >/sys/module/md_mod/parameters/start_ro'
	late_leg
	dropped_leg
	failed_leg
	dead_leg
	stale_leg_for_late_one
	step "an array that mdadm.conf lacks"
	! on 2 'md_open md7' >"$dir/open2.log" || die "the unit starts an array that is not configured"
	grep -q 'mdadm.conf has no ARRAY line' "$dir/open2.log" || die "no clear error: $(<"$dir/open2.log")"
}

late_leg() {
	step "both legs are late, and then one"
	on 1 'md_make; md_open; block_write /dev/md0 1 old' >>"$dir/use.log"
	sees 2 /dev/none
	waits_for 2 'waiting for the disks of /dev/md0'
	sees 2 /dev/ubdc
	soon 30 grep -qF 'waiting for leg 1 of /dev/md0' "$dir/open2.log"
	on 2 '! grep -sw active /proc/mdstat' || die "node2 has started the array with one leg"
	sees 2 /dev/ubdc /dev/ubdd
	has_opened 2 '[UU]'
	on 2 'block_write /dev/md0 1 new; md_close' >>"$dir/use.log"
	on 1 'blockdev --flushbufs /dev/ubdc /dev/ubdd; md_check' || die "the legs differ"
}

# The wrapper stands for a kernel that drops a leg while the array starts.
dropped_leg() {
	step "a start that loses a leg is undone, and changes no superblock"
	cat >"$dir/mdadm" <<-'WRAPPER'
		#!/bin/bash
		[[ $1 != --assemble ]] || set -- --assemble --run $(printf '%s\n' "${@:2}" | grep -v /dev/ubdd)
		exec -a mdadm /run/mdadm.real "$@"
	WRAPPER
	chmod +x "$dir/mdadm"
	on 2 'echo 0 >/sys/module/md_mod/parameters/start_ro; cp /usr/sbin/mdadm /run/mdadm.real; mount --bind /share/mdadm /usr/sbin/mdadm
		rm -f /run/opened; (md_open >/share/dropped.log 2>&1 && touch /run/opened) &'
	soon 60 grep -qF 'its legs were A., and its superblock expects AA' "$dir/dropped.log"
	on 2 'umount --lazy /usr/sbin/mdadm'
	has_opened 2 '[UU]'
	on 2 md_close >>"$dir/use.log"
}

failed_leg() {
	step "a leg that the superblock has as failed delays nothing, and never stands in for the good one"
	on 1 'mdadm -q /dev/md0 --fail /dev/ubdc; block_write /dev/md0 1 newest'
	sees 2 /dev/ubdd
	on 2 md_open >>"$dir/use.log"
	check "legs of node2" '[_U]' "$(legs_of 2)"
	on 2 md_close >>"$dir/use.log"
	sees 2 /dev/ubdc
	waits_for 2 'waiting for leg 1 of /dev/md0'
	sees 2 /dev/ubdc /dev/ubdd
	has_opened 2 '[_U]'
	check "what node2 reads" newest "$(on 2 'block_read /dev/md0 0 1')"
	forget_array
}

dead_leg() {
	local n
	step "a leg dies while all nodes are down: the manual's commands start the array everywhere"
	on 1 'md_make; md_open; block_write /dev/md0 1 old; md_close' >>"$dir/use.log"
	for n in 1 2; do
		sees $n /dev/ubdd
		waits_for $n 'waiting for leg 0 of /dev/md0'
	done
	on 1 'mdadm --assemble --run --readonly /dev/md0' >>"$dir/use.log"
	soon 30 grep -qF 'is running with other legs than its superblock' "$dir/open1.log"
	on 1 'mdadm --stop /dev/md0; echo 1 >/sys/module/md_mod/parameters/start_ro' >>"$dir/use.log"
	on 1 "$(blocks deploy/docs/volumes.md 'Start an array whose leg has died')" >>"$dir/use.log"
	for n in 1 2; do has_opened $n '[_U]'; done
	on 1 'block_write /dev/md0 1 new'
	step "that leg returns, and is not used"
	on 2 md_close >>"$dir/use.log"
	sees 2 /dev/ubdc /dev/ubdd
	on 2 md_open >>"$dir/use.log"
	check "legs of node2" '[_U]' "$(legs_of 2)"
	check "what node2 reads" new "$(on 2 'block_read /dev/md0 0 1')"
	array_survives '[_U]' 1 2
	forget_array
}

# mdadm compares only the number of legs, and counts one that has just failed.
stale_leg_for_late_one() {
	step "three legs: one has failed, and another is late"
	on 1 'md_make /dev/ubd{c,d,e}; md_open; block_write /dev/md0 1 old; mdadm -q /dev/md0 --fail /dev/ubde' >>"$dir/use.log"
	sees 2 /dev/ubdc /dev/ubde
	waits_for 2 'waiting for leg 1 of /dev/md0'
	sees 2 /dev/ubdc /dev/ubdd /dev/ubde
	has_opened 2 '[UU_]'
	forget_array
}

newleg() { # story: a leg of a mirror, and one of a RAID10, dies while all nodes are down; a blank disk replaces it as the manual says
	replace_dead_leg 1
	replace_dead_leg 10
}

replace_dead_leg() { # LEVEL
	local n
	step "RAID$1"
	on 1 "level=$1 md_make /dev/ubd{e,d}; md_open; block_write /dev/md0 1 old; md_close" >>"$dir/use.log"
	for n in 1 2; do sees $n /dev/ubdc /dev/ubdd; done
	waits_for 1 'waiting for leg 0 of /dev/md0'
	on 1 "$(blocks deploy/docs/volumes.md 'Start an array whose leg has died')" >>"$dir/use.log"
	has_opened 1 '[_U]'
	copy_in_full /dev/ubdc /dev/ubd{c,d}
	array_survives '[UU]' 1 2 # after their boots the nodes see the old disk too
	on 2 md_close >>"$dir/use.log"
	on 1 'mdadm -q /dev/md0 --fail /dev/ubdd'
	on 2 md_open >>"$dir/use.log"
	check "what the new leg has" old "$(on 2 'block_read /dev/md0 0 1')"
	forget_array
}
