# Stories of GFS2 on two nodes. They accept no finding of fsck, and verify that the failure which they are about took place.
# shellcheck shell=bash disable=SC2034,SC2154 # other parts read $users, and set the rest

replay() { # story: one of two nodes crashes while it writes to GFS2 and is fenced; the other replays its journal
	local users=(gfs2) start replays files records
	new_gfs2
	use 1 2 # both have mounted when this returns: Linux 6.1 hangs if a node fails during the mount of another
	verify_master
	start=$(commit_index)
	replays=$(on 2 replayed_journals | wc -l)
	files=$(synced gfs2 1)
	rm -f "$dir/written/records.1"
	on 1 'append_records &'
	soon 120 has_written gfs2 1 $((files + 20))
	soon 120 has_written records 1 20
	goes_on 2

	# A crash in the middle of a file's creation leaks a block (see only_leaks), so the node only appends at that moment.
	on 1 'touch /run/stop; while [[ -e /run/writing.gfs2 ]]; do pause 0.02; done; [[ ! -e /run/failed ]]'
	soon 60 has_written records 1 $(($(synced records 1) + 1))
	signal STOP 1
	soon $((EXPIRY + 60)) is 1 fenced
	! find_machine node1 || die "node1 counts as fenced, but still runs"
	recovered 2 1
	records=$(synced records 1)
	on 2 "has records 1 $records"
	step "node2 has read all $(synced gfs2 1) files and $records appended records that node1 had synced"
	check "journals that node2 has replayed" $((replays + 1)) "$(on 2 replayed_journals | wc -l)"
	step "$(on 2 replayed_journals | tail -n 1)"
	goes_on 2

	boot 1
	use 1
	goes_on 1 2
	finish 1 2
	check "failures that the lock servers recorded" "node_expired node1, node_fenced node1" "$(failures "$start")"
	clean_fsck
}

snapshots() { # story: under load on GFS2 each lock server in turn is down until it needs a snapshot (MASTER=servers only)
	local users=(gfs2) start n s
	new_gfs2
	use 1 2
	verify_master
	start=$(commit_index)
	rm -f "$dir"/written/churn.?
	each "1 2" 'churn &'
	for s in "${servers[@]}"; do fall_behind "$s"; done

	# Each outage needed the votes of the servers that had returned before it. This one needs the vote of the last.
	unplug "${servers[0]}"
	load_continues
	server "${servers[0]}"
	soon 120 votes "${servers[0]}" "$(commit_index)"
	soon 60 gulm status
	not_fenced

	limit=600 finish 1 2
	for n in 1 2; do step "$(<"$dir/churn$n.log")"; done
	check "failures that the lock servers recorded" "" "$(failures "$start")"
	# Without the DLM, since a lock for each file would take minutes.
	check "rounds of both nodes on the disk" "$(synced churn 1) $(synced churn 2)" \
		"$(limit=600 on 1 'mount -t gfs2 -o ro,lockproto=lock_nolock /dev/mapper/disk /gfs2; perl /share/churn.pl verify; umount /gfs2')"
	step "$(($(synced churn 1) + $(synced churn 2))) files verified, as many removed; $(($(commit_index) - start)) log entries"
	clean_fsck
}

# fall_behind SERVER kills a lock server, and starts it again when the others have compacted away the entries that it needs next.
fall_behind() {
	local s=$1 role=standby began=$SECONDS installed last now
	installed=$(installed_snapshots "$s")
	[[ $(master) != "$s" ]] || role=master
	unplug "$s"
	load_continues
	last=$(commit_index) # the server has no committed entry after this one
	until others_compacted "$s" "$last"; do
		((SECONDS - began < 1200)) || die "$s has been down for 1200 s, and the others have not compacted their logs beyond entry $last"
		load_continues
		sleep 1
	done
	now=$(commit_index)
	((now - last > 10240)) || die "$s has missed only $((now - last)) entries: the default is to keep 10240"
	step "$s ($role) was down for $((SECONDS - began)) s and missed at least $((now - last)) entries"

	began=$SECONDS
	server "$s"
	soon 120 votes "$s" "$now"
	(($(installed_snapshots "$s") > installed)) || die "$s has caught up without a snapshot"
	step "$s has installed a snapshot and votes again after $((SECONDS - began)) s"
	load_continues
}

# load_continues: both nodes complete further rounds of churn.pl, and sync further files.
load_continues() {
	local n
	for n in 1 2; do
		(soon 60 has_written churn "$n" $(($(synced churn "$n") + 3))) || die "the load of node$n has stopped: $(<"$dir/churn$n.log")"
	done
	goes_on 1 2
}

# others_compacted SERVER INDEX: no other lock server has the entry after this one any more, so neither can send it as master.
others_compacted() {
	local s to
	for s in "${servers[@]}"; do
		to=$(sed -n 's/.*msg="raft: compacting logs".* to=\([0-9]*\).*/\1/p' "$dir/$s.log" | tail -n 1)
		[[ $s == "$1" ]] || ((${to:-0} > $2)) || return 1
	done
}

installed_snapshots() { grep -c 'msg="raft: Installed remote snapshot"' "$dir/$1.log" || true; }

# votes SERVER INDEX: the server has applied this entry and has a vote; without one its role is pending.
votes() {
	{ gulm status --json || true; } | jq -e --arg name "$1" --argjson index "$2" \
		'any(.servers[]; .name == $name and (.role == "standby" or .role == "master") and .quorate and .applied_index >= $index)'
}

# verify_master: the DLM of each kernel talks to the other node, or only to its own gulm_noded, as MASTER says.
verify_master() {
	local n want
	for n in 1 2; do
		want=10.9.0.$((3 - n))
		[[ $MASTER == nodes ]] || want=gulm_noded
		check "peers of the DLM on node$n with dlm_master = $MASTER" "$want" "$(on "$n" dlm_peers)"
	done
	step "dlm_master = $MASTER is in effect"
}

# new_gfs2 makes the next `use` format the disk: the crashes of earlier stories may have leaked a block.
new_gfs2() { rm -f "$dir"/made.gfs2 "$dir"/written/gfs2.*; }

clean_fsck() {
	on 1 'fsck.gfs2 -n /dev/mapper/disk' >"$dir/check.log" || die "fsck.gfs2 finds faults, see check.log"
	step "fsck.gfs2 finds no fault"
}
