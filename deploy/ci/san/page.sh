# The commands of deploy/docs/kvm.md, taken from the page: san.sh reads this file.
# shellcheck shell=bash disable=SC2154 # san.sh and its other parts share the variables

# kvm_block HEADING N prints a code block, with its placeholders filled in. The guest is small because User-Mode Linux needs a mapping for
# each page that a migration reads, and would exceed vm.max_map_count.
kvm_block() { blocks deploy/docs/kvm.md "$@" | sed "s/YOUR-WWID/$(wwid 1)/; s|YOUR-IMAGE|/root/guest.img|; s/--memory 2048/--memory 16/; s/-L 20G/-L 32M/"; }

# kvm HEADING N runs it on the workstation.
kvm() {
	local code
	code=$(kvm_block "$@") || die "kvm.md has no block $2 in \"$1\""
	on_desk "$code" || die "$code"$'\n'"$(tail -n 40 "$dir/desk.out")"
}

printed() { grep -qE "$1" "$dir/desk.out" || die "want $1, got: $(<"$dir/desk.out")"; }

healthy() { soon 600 eval 'is_well || { sleep 3; false; }'; }

page_storage() {
	step "page: packages, iSCSI and multipath"
	kvm 'Install the packages' 1
	kvm 'Connect the storage' 1
	each has_paths 2
	kvm 'Connect the storage' 2
	printed "^$(wwid 1) "
	check "LUNs that queue" 3 "$(grep -c queue_if_no_path "$dir/desk.out")"
	check "paths" 6 "$(grep -c 'active ready running' "$dir/desk.out")"
	check "timeouts of the iSCSI sessions" "5 5" "$(on fs1 'cat /sys/class/iscsi_session/*/recovery_tmo' | xargs)"
}

page_cluster() {
	step "page: the cluster"
	kvm 'Beside corosync' 1
	kvm 'Create the cluster' 1 <<<private
	healthy
	kvm 'Create the cluster' 2
	printed 'All is well'
	on_desk 'gulm_tool config show'
	printed "dlm_master = .$MASTER."
}

page_guest() {
	step "page: a file system and a guest"
	kvm 'Create the file system' 1
	kvm 'Start a guest' 1
	guest_host=fs1 guest_boots=1
	guest_writes
	kvm 'Start a guest' 2
	guest_is_locked
	step "page: live migration"
	kvm 'Migrate the guest' 1
	printed '^running'
	guest_host=fs2
	guest_writes
	guest_is_locked
	check "the guest on fs1" "shut off" "$(on fs1 'virsh domstate vm1')"
}

guest_is_locked() {
	! on_desk "$(kvm_block 'Start a guest' 3)" || die "the guest runs twice"
	printed 'Failed to get "write" lock'
}

# guest_reader is the dd that reads the guest's disk while it runs.
guest_reader='qemu-img dd -U if=/srv/store1/vm1.qcow2'

# guest_writes checks that the guest goes on writing, has lost no write that was seen before, and has booted $guest_boots times.
guest_writes() {
	local boots writes first='' end=$((SECONDS + 300))
	while :; do
		read -r boots writes < <(on "$guest_host" "$guest_reader of=/run/counters count=2 && od -An -tu4 -j512 -N8 /run/counters")
		[[ $boots$writes =~ ^[0-9]+$ ]] || die "cannot read the guest's disk: $boots $writes"
		((writes >= ${guest_seen:-0})) || die "the guest had written $guest_seen times, but its disk says $writes"
		guest_seen=$writes
		((writes == ${first:=$writes})) || break
		((SECONDS < end)) || die "the guest does not write"
		sleep 2
	done
	check "boots of the guest" "$guest_boots" "$boots"
}
