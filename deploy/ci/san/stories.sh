# What san.sh does with its hosts. Each story begins and ends with three healthy hosts, and the guest on fs2.
# shellcheck shell=bash disable=SC2154,SC2034 # san.sh and its other parts share the variables

story_planted() { # the checks notice a second writer, a lost write, a damaged image and a kernel error
	local image=/srv/store2/load.qcow2 last
	load_on
	notices 'image 2 has two writers' on fs1 'images intrude 2'
	rm "$load/open/2.fs1"
	load_off

	last=$(($(<"$load/flushed/2") - 1))
	on fs1 "cp $image /root/intact && qemu-io -c 'write -q -z $((last * 16))k 512' $image"
	notices "image 2 has lost record $last" verify_images fs1
	on fs1 "dd if=/dev/zero of=$image bs=64k seek=2 count=1 conv=notrunc status=none" # the reference counts
	notices 'image 2 is damaged' verify_images fs1
	on fs1 "cp /root/intact $image && sync $image"
	verify_images fs1

	on fs1 'echo "<3>gfs2: planted: lm_lock ret -22" >/dev/kmsg'
	soon 60 grep -aq planted "$dir/fs1.log"
	notices 'a kernel has logged an error' no_errors
	# In place, since the host has the log open.
	sed '/gfs2: planted/d' "$dir/fs1.log" >"$dir/kept"
	cat "$dir/kept" >"$dir/fs1.log"
}

# notices TEXT COMMAND... wants the command to fail with this text.
notices() {
	local output
	! output=$("${@:2}" 2>&1) || die "${*:2} has not noticed: $1"
	[[ $output == *"$1"* ]] || die "${*:2}: want $1, got $output"
}

story_path() { # each of the two paths fails in turn
	local network began
	load_on
	for network in "${storage_networks[@]}"; do
		began=$SECONDS
		pull "$network.9"
		all_write
		step "path: all images are written again after $((SECONDS - began)) s"
		each has_paths 1
		plug_all
		each has_paths 2
	done
	load_off
}

story_paths() { # one host loses both paths, and gets them back
	load_on
	pull "${storage_networks[@]/%/.3}"
	outage_of fs3
	no_storage_on fs3
	plug_all
	has_paths fs3 2
	all_refused
	load_off
}

story_array() { # the array crashes, and starts again
	local ring
	ring=$(corosync_ring)
	load_on
	pull "${storage_networks[@]/%/.9}"
	array_off
	outage_of "${machines[@]}"
	no_storage_on 'all nodes'
	array_on
	plug_all
	each has_paths 2
	all_refused
	load_off
	check "corosync's membership" "$ring" "$(corosync_ring)"
}

# outage_of HOST... lets them be without storage for longer than it would take to fence them.
outage_of() {
	local m before
	for m in "$@"; do has_paths "$m" 0; done
	before=$(flushed_by "$@")
	sleep $((EXPIRY + 10))
	check "records flushed without a path" "$before" "$(flushed_by "$@")"
	fenced
}

# no_storage_on WHO waits until status reports that, with a device, and blames no one else.
no_storage_on() {
	soon 300 status_blames "$1"
	printed "/dev/mapper/($(wwid 1)|$(wwid 2)|store[0-9]+)"
	! on_desk 'gulm_tool status --check' || die "status --check passes without storage"
}

status_blames() {
	sleep 2
	on_desk 'gulm_tool status' || true
	[[ $(grep -oP 'Shared storage does not answer on \K(fs.|all nodes)' "$dir/desk.out" | sort -u) == "$1" ]]
}

story_crash() { # the guest's host crashes; afterwards the guest migrates back under load
	load_on
	power_off fs2
	taken_over fs2
	kvm 'When a host fails' 1
	guest_host=fs1 guest_boots=$((guest_boots + 1))
	guest_writes
	rejoins fs2
	kvm 'Migrate the guest' 1
	guest_host=fs2
	guest_is_locked
	load_off fs2
}

story_partition() { # a host loses the cluster network, but can still write to the array
	load_on
	pull "$subnet.1"
	taken_over fs1
	plug_all
	rejoins fs1
	load_off fs1
}

story_expire() { # the operator fences a host that has lost both paths
	load_on
	pull "${storage_networks[@]/%/.3}"
	no_storage_on fs3
	kvm 'When storage fails' 1
	taken_over fs3
	plug_all
	rejoins fs3
	load_off fs3
}

story_reboots() { # a host without the guest crashes; then it reboots in order, and so does the guest's host
	load_on
	power_off fs3
	taken_over fs3
	rejoins fs3
	load_off fs3

	reboots fs3
	unmounted_first fs3
	has_mounts fs3
	guest_writes
	guest_is_locked

	reboots fs2
	unmounted_first fs2
	has_mounts fs2
	check "the guest after its host's reboot" "shut off" "$(on fs2 'virsh domstate vm1')"
	on fs2 'virsh -q start vm1'
	guest_boots=$((guest_boots + 1))
	load_on
	load_off
}

story_volumes() { # a guest on a logical volume: interrupted migrations, crashes and reboots
	page_volumes
	volume_migrations
	volume_crashes
	volume_reboots
}

# reboots HOST has it reboot in order, which must fence nobody. Its log of the shutdown is then in shutdown.log.
reboots() {
	local start
	start=$(($(stat -c %s "$dir/$1.log") + 1))
	: >"$dir/switch.log"
	on "$1" 'systemctl reboot'
	soon 600 has_booted "$1" "$start"
	tail -c "+$start" "$dir/$1.log" | sed '/Linux version/,$d' >"$dir/shutdown.log"
	has_paths "$1" 2
	healthy
	fenced
	step "$1 has rebooted"
}
has_booted() { grep -aq 'Linux version' < <(tail -c "+$2" "$dir/$1.log"); } # HOST OFFSET

# unmounted_first HOST: the stop of LVM's blk-availability makes multipath fail I/O, so the file systems must be gone by then.
unmounted_first() {
	check "order in which $1 has stopped" "Unmounted srv-store1.mount Stopping blk-availability" \
		"$(grep -ao 'Unmounted srv-store1.mount\|Stopping blk-availability' "$dir/shutdown.log" | xargs)"
}

# taken_over HOST waits until it is fenced, and the others write to its images.
taken_over() {
	eventually grep -q "off $1: OFF" "$dir/switch.log"
	step "$1 is fenced"
	all_write
	step "the others write to all images"
}

# rejoins HOST boots it. It must find its paths and mount without an operator.
rejoins() {
	power_on "$1"
	has_mounts "$1"
	has_paths "$1" 2
	corosync_ring >/dev/null
	step "$1 is back"
}
