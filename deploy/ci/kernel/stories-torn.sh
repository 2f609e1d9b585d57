# A node of Cluster MD loses power when its write has reached only one leg.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

# Blocks of 4 KB in the first and the second chunk of the bitmap. A chunk has 64 MB.
first_chunk=4000 second_chunk=20000

torn() { # story: a write reaches one leg of a mirror, and a node that has never written to the array repairs it
	torn_beside_idle_node
	torn_beside_running_array
	torn_in_power_failure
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

torn_in_power_failure() {
	step "all nodes lose power after an idle one has recorded the array as clean, and another node inherits the writer's bitmap"
	on 1 md_make >>"$dir/use.log"
	open_slow_leg "block_write /dev/md0 $second_chunk old"
	on 1 md_open >>"$dir/use.log"
	soon 60 on 1 'mdadm --examine /dev/ubdc | grep "State : clean"'
	hold_back "block_write /dev/md0 $second_chunk new"
	power_off 1 2
	soon $((60 + EXPIRY)) is 1 fenced
	boot 1
	on 1 md_open >>"$dir/use.log"
	soon 60 legs_agree
	after_tear
}

# The story passes whether or not a kernel has this fault, and prints which it is.
torn_in_first_chunk() {
	step "only the first chunk is dirty: the commands of the upgrade notes repair it"
	on 1 'md_make; md_open' >>"$dir/use.log"
	tear "$first_chunk"
	soon $((60 + EXPIRY)) is 2 fenced
	boot 2
	on 2 md_open >>"$dir/use.log"
	sleep 10
	if legs_agree; then step "this kernel has repaired the first chunk"; else step "this kernel has left the first chunk torn"; fi
	on 1 "$(blocks deploy/docs/upgrading.md 'Repair a mirror after a node failure' 1)"
	on 2 'block_write /dev/md0 1 meanwhile'
	soon 60 legs_agree
	check "what node1 reads of a write during the repair" meanwhile "$(on 1 'block_read /dev/md0 0 1')"
	forget_array
}

# tear BLOCK [DEVICE]: node 2 starts the array, and loses power while its second leg holds a write back.
tear() {
	open_slow_leg "block_write ${2:-/dev/md0} $1 old"
	hold_back "block_write ${2:-/dev/md0} $1 new"
	power_off 2
}

# open_slow_leg COMMAND starts the array on node 2. The command's write marks a chunk in the bitmaps of both legs, and time_base keeps that mark.
open_slow_leg() {
	sees 2 /dev/ubdc /dev/mapper/leg
	on 2 'dmsetup create leg --table "0 $(blockdev --getsz /dev/ubdd) linear /dev/ubdd 0"; md_open
		echo 600 >/sys/block/md0/md/bitmap/time_base'"
		[[ \$(</sys/block/md0/md/bitmap/chunksize) == $((${chunk_mb:-64} << 20)) ]]
		$1" >>"$dir/use.log"
	# A resync that is still running would repair the write by chance.
	each "1 2" 'while grep -qs "resync =" /proc/mdstat; do pause 0.5; done'
}

# hold_back COMMAND returns when the command's write has reached only the first leg.
hold_back() {
	legs_agree || die "the legs differ before the write"
	on 2 "dmsetup suspend --noflush --nolockfs leg; $1 >/dev/null 2>&1 &"
	soon 60 legs_differ
}

legs_agree() { cmp -s -i "${compared_from:-8M}" -n 120M "$dir/disk/c" "$dir/disk/d"; }
legs_differ() { ! legs_agree; }

after_tear() {
	soon 60 is 2 fenced
	boot 2
	on 2 md_open >>"$dir/use.log"
	forget_array
}

layout_setup() {
	nodes=(1 2) disk_size=4400M node_settings=md_first_mb=3072 # in the space that the array gains
	debs+=(fdisk libfdisk1 libncursesw6)
}

layout() { # story: on a mirror that is set up as the manual says, Linux repairs a torn write to the first block, to LVM's metadata, and after a grow
	local compared_from chunk_mb=256 lvm='--devices /dev/md0p1'
	step "the first block of the partition, with larger chunks"
	start_guide_array --bitmap-chunk=256M
	tear 0 /dev/md0p1
	is_repaired
	on 1 'md_close; mdadm --zero-superblock /dev/ubdc /dev/ubdd' >>"$dir/use.log"

	step "the first block of the partition"
	chunk_mb=64
	start_guide_array
	tear 0 /dev/md0p1
	is_repaired

	step "the metadata of a volume group"
	# LVM reads before it writes, and must not wait for the slow leg until then.
	open_slow_leg "echo writemostly >/sys/block/md0/md/rd1/state; lvm_lockd; vgcreate $lvm --shared vg /dev/md0p1"
	hold_back "vgchange $lvm --addtag torn vg"
	power_off 2
	is_repaired
	on 1 "lvm_lockd; vgchange $lvm --lock-start vg; vgck $lvm vg; vgchange $lvm --lock-stop vg" >>"$dir/use.log"

	on 1 'md_close; mdadm --zero-superblock /dev/ubdc /dev/ubdd' >>"$dir/use.log"

	# Linux enlarges the chunks when there are more than 2,048 of them.
	step "the first block, after the manual's commands have grown the array beyond its bitmap"
	start_guide_array --bitmap-chunk=2M
	on 1 "$(blocks deploy/docs/volumes.md 'Grow an array' | sed 's|mapper/east|ubdc|; s|mapper/west|ubdd|')" >>"$dir/use.log"
	on 1 '(($(blockdev --getsize64 /dev/md0p1) > 2 << 30))' || die "the partition has not grown"
	limit=600 on 1 'while grep -q resync /proc/mdstat; do pause 0.5; done'
	check "chunk sizes of the nodes' bitmaps" 1 "$(on 1 'mdadm --examine-bitmap /dev/ubdc' | grep Chunksize | sort -u | wc -l)"
	chunk_mb=$(($(on 1 'cat /sys/block/md0/md/bitmap/chunksize') >> 20))
	tear 0 /dev/md0p1
	is_repaired
	array_survives '[UU]' 1 2
}

start_guide_array() { # [OPTION]
	on 1 "$(guide_array /dev/ubdc /dev/ubdd "--size=2200M ${1-}"); md_close; md_open" >>"$dir/use.log"
	compared_from=$(on 1 'echo $((($(</sys/block/md0/md/rd0/offset) + $(</sys/block/md0/md0p1/start)) * 512))')
}

# guide_array DISK DISK OPTIONS prints the manual's commands for a new array, with the UUID of the nodes' mdadm.conf and without the first resync.
guide_array() {
	local uuid
	uuid=$(grep -o 'UUID=.*' "$dir/pkg/etc/mdadm/mdadm.conf")
	blocks deploy/docs/volumes.md 'Start an array' |
		sed "s|/dev/mapper/east /dev/mapper/west|--run --assume-clean --uuid=${uuid#*=} $3 $1 $2|"
}

is_repaired() {
	soon $((60 + EXPIRY)) legs_agree
	soon 60 is 2 fenced
	boot 2
}
