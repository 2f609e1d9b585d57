# A node of Cluster MD loses power when its write has reached only one leg.
# shellcheck shell=bash disable=SC2016,SC2154 # kernel.sh and its other parts set them; the nodes expand commands

# Blocks of 4 KB in the first and the second chunk of the bitmap. A chunk has 64 MB.
first_chunk=4000 second_chunk=20000

torn() { # story: a write reaches one leg of a mirror, and a node that has never written to the array repairs it
	torn_beside_idle_node
	torn_beside_running_array
	torn_in_first_chunk
}

torn_beside_idle_node() {
	step "the unit has started the survivor's array, and leaves start_ro as it was"
	on 1 'md_make; echo 0 >/sys/module/md_mod/parameters/start_ro; md_open' >>"$dir/use.log"
	check "start_ro" 0 "$(on 1 'cat /sys/module/md_mod/parameters/start_ro')"
	tear "$second_chunk"
	soon $((60 + EXPIRY)) legs_agree
	after_tear
}

torn_beside_running_array() {
	step "the survivor's array is auto-read-only, and repairs nothing until the unit starts"
	on 1 'md_make; echo 1 >/sys/module/md_mod/parameters/start_ro; mdadm --assemble /dev/md0' >>"$dir/use.log"
	tear "$second_chunk"
	soon $((60 + EXPIRY)) on 1 'grep resync=PENDING /proc/mdstat'
	! legs_agree || die "the legs agree without a resync"
	on 1 md_open >>"$dir/use.log"
	soon 60 legs_agree
	check "start_ro" 1 "$(on 1 'cat /sys/module/md_mod/parameters/start_ro')"

	step "the unit accepts an array that is read-write, and ends the state read-only too"
	on 1 'md_open; md_close; mdadm --assemble --readonly /dev/md0; md_open' >>"$dir/use.log"
	on 1 '! grep read-only /proc/mdstat' || die "the array is still read-only"
	after_tear
}

# The story passes whether or not a kernel has this fault, and prints which it is.
torn_in_first_chunk() {
	step "only the first chunk is dirty: the manual's commands repair it"
	on 1 'md_make; md_open' >>"$dir/use.log"
	tear "$first_chunk"
	soon $((60 + EXPIRY)) is 2 fenced
	boot 2
	on 2 md_open >>"$dir/use.log"
	sleep 10
	if legs_agree; then step "this kernel has repaired the first chunk"; else step "this kernel has left the first chunk torn"; fi
	on 1 "$(blocks deploy/docs/volumes.md 'Repair a mirror after a node failure')"
	on 2 'block_write /dev/md0 1 meanwhile'
	soon 60 legs_agree
	check "what node1 reads of a write during the repair" meanwhile "$(on 1 'block_read /dev/md0 0 1')"
	forget_array
}

# tear BLOCK: node 2 starts the array, and loses power while its second leg holds a write back.
tear() {
	sees 2 /dev/ubdc /dev/mapper/leg
	# The first write marks the chunk in the bitmaps of both legs, and time_base keeps that mark.
	on 2 'dmsetup create leg --table "0 $(blockdev --getsz /dev/ubdd) linear /dev/ubdd 0"; md_open
		[[ $(</sys/block/md0/md/bitmap/chunksize) == $((64 << 20)) ]]
		echo 600 >/sys/block/md0/md/bitmap/time_base'"
		block_write /dev/md0 $1 old
		dmsetup suspend --noflush --nolockfs leg
		block_write /dev/md0 $1 new >/dev/null 2>&1 &" >>"$dir/use.log"
	soon 30 legs_differ
	power_off 2
}

legs_agree() { cmp -s -i 8M -n 120M "$dir/disk/c" "$dir/disk/d"; }
legs_differ() { ! legs_agree; }

after_tear() {
	soon 60 is 2 fenced
	boot 2
	on 2 md_open >>"$dir/use.log"
	forget_array
}
