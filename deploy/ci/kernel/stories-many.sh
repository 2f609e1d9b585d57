# GFS2 and OCFS2 on more than three nodes, which write files and read those of the others.
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; the nodes expand commands

many_setup() {
	[[ ${NODES:=8} =~ ^([4-9]|[12][0-9]|3[0-2])$ ]] || die "NODES=$NODES: want 4 to 32"
	mapfile -t nodes < <(seq "$NODES")
	disk_size=2G node_settings="journals=$NODES options=noatime"
}

many() { # story: NODES nodes (8) mount at once, lose three, reboot in turn and lose power together
	local victims=(1 3 "$NODES") index n u
	file_systems_only || return 0
	index=$(commit_index)
	mingle "${nodes[@]}"
	step "$NODES nodes have mounted"

	only_append "${victims[@]}"
	signal STOP "${victims[@]}"
	for n in "${victims[@]}"; do soon $((EXPIRY + 90)) is "$n" fenced; done
	recovered 2 "${victims[@]}"
	boot "${victims[@]}"
	mingle "${victims[@]}"
	step "nodes ${victims[*]} were fenced, and have mounted again"

	for n in "${nodes[@]}"; do
		shut_down "$n"
		boot "$n"
		mingle "$n"
		step "node $n has rebooted"
	done
	check "failed nodes" "${victims[*]}" "$(failures "$index" | grep -o '[0-9]*' | sort -nu | xargs)"

	only_append "${nodes[@]}"
	unplug "${servers[@]}"
	signal STOP "${nodes[@]}"
	power_off "${nodes[@]}"
	server "${servers[@]}"
	boot "${nodes[@]}"
	mingle "${nodes[@]}"
	step "all have mounted after the power failure"

	finish_mingling
	check "nodes that were powered off by a fence" "${victims[*]}" "$(sort -n "$dir/switched-off" | xargs)"
}

# mingle N...: the nodes mount at once, write files, and run mingle.pl.
mingle() {
	local u
	limit=600 use "$@"
	for u in "${users[@]}"; do
		each "$*" "touch /run/writing.mingle-$u
			(perl /share/mingle.pl write $u ${#nodes[@]} $PAUSE 2>>/share/mingle.log || touch /run/failed; rm /run/writing.mingle-$u) &"
	done
	mingles "$@"
}

# mingles N...: the nodes write further files and records, and no node has read wrong data.
mingles() {
	local users=("${users[@]}" "${users[@]/%/-records}")
	[[ ! -s $dir/mingle.log ]] || die "$(<"$dir/mingle.log")"
	goes_on "$@"
}

# only_append N...: the nodes stop creating files, but still append and read. fsck then has to find nothing after their crash.
only_append() {
	mingles "$@"
	each "$*" 'touch /run/stop; while [[ -e /run/writing.gfs2 || -e /run/writing.ocfs2 ]]; do pause 0.1; done; [[ ! -e /run/failed ]]'
	# A replay adds the failed node's counts for df without a lock, so two nodes that replay at once can lose those of one.
	each "$*" 'for d in /sys/fs/gfs2/*:*/statfs_sync; do [[ ! -e $d ]] || echo 1 >"$d"; done; sync'
}

shut_down() { # N
	on "$1" "touch /run/enough /run/hold; stop; close ${users[*]}; kill \$(</run/gulm/pid)"
	soon 60 is "$1" "logged out"
	power_off "$1"
}

# finish_mingling: all nodes still run, everything that was synced is there, and fsck finds no fault.
finish_mingling() {
	local u
	not_fenced
	each "${nodes[*]}" 'touch /run/enough; stop' || die "a writer has failed: $(<"$dir/mingle.log")"
	for u in "${users[@]}"; do on 2 "perl /share/mingle.pl verify $u ${#nodes[@]}"; done
	limit=600 finish "${nodes[@]}"
	for u in "${users[@]}"; do
		[[ $u != gfs2 ]] || clean_fsck
		step "$u: $(cat "$dir/written/$u".* | wc -l) synced files and $(cat "$dir/written/$u"-records.* | wc -l) records verified"
	done
}
