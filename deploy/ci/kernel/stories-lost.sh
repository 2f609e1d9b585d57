# Messages between a kernel and its node daemon are lost. There are such messages only with MASTER=servers.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # kernel.sh and its other parts set and use them; the nodes expand commands

# drop_conversion N FROM TO keeps the kernel's next conversion between two modes (0 is NL, 5 is EX) in its socket. The offsets are those of the
# command, the type and the modes in the first message of a TCP segment.
drop_conversion() {
	on "$1" "modprobe -a sch_ingress cls_u32 act_gact; tc qdisc add dev lo ingress
		tc filter add dev lo ingress protocol ip u32 match ip dport 21064 0xffff match u8 1 0xff at 66 match u8 2 0xff at 68 \
			match u8 $2 0xff at 120 match u8 $3 0xff at 124 action drop"
}

# lose_conversion N waits for that conversion, and kills the daemon before it has got it.
lose_conversion() {
	local before
	before=$(starts "$1")
	limit=$((EXPIRY + 60)) on "$1" 'until tc -s filter show dev lo ingress | grep -q "dropped [1-9]"; do pause 0.2; done
		kill_daemon; tc qdisc del dev lo ingress'
	soon 60 started "$1" $((before + 1))
}

values() { # story: programs write value blocks while the daemon restarts or its connection is reset (MASTER=servers only)
	test_devices Device_Values
	not_fenced
}

control() { # story: a daemon is killed as GFS2 records that a crashed node's journal needs a replay (MASTER=servers only)
	local users=(gfs2)
	new_gfs2
	use 1 2
	each "1 2" stop
	on 2 'mkdir /gfs2/d; sync'
	on 1 'ls /gfs2/d; echo "before the crash" >/dev/kmsg'
	on 2 'cd /gfs2/d; for i in {1..30}; do echo $i >$i; done; sync {1..30}'
	signal STOP 2
	on 1 'rm -f /share/seen; (files=(/gfs2/d/*); echo ${#files[@]} >/share/seen) &'
	drop_conversion 1 5 0
	lose_conversion 1
	soon 60 test -s "$dir/seen"
	check "synced files that a waiting reader sees" 30 "$(<"$dir/seen")"
	on 1 'dmesg | tac | sed "/before the crash/q" | grep -E "gfs2: .*(generation [0-9]+ done|Replayed)" | tail -n 1 | grep Replayed' ||
		die "GFS2 has resumed before the replay"
	boot 2
	finish 1
	clean_fsck
}

message() { # story: a daemon is killed as Cluster MD tells the other node that a leg has failed, or is removed (MASTER=servers only)
	local users=(md)
	use 1 2
	goes_on 1 2
	each "1 2" stop
	drop_conversion 1 5 2
	on 1 'mdadm -q /dev/md0 --fail /dev/ubdc &'
	lose_conversion 1
	on 1 'block_write /dev/md0 1 new'
	soon 30 on 2 'grep -F "[_U]" /proc/mdstat'
	check "what node2 reads" new "$(on 2 'block_read /dev/md0 0 1')"
	# Any later message about the metadata also makes a failure known. A removal is sent only once.
	on 2 'grep -q ubdc /proc/mdstat; pause 2'
	drop_conversion 1 5 2
	on 1 'mdadm -q /dev/md0 --remove /dev/ubdc &'
	lose_conversion 1
	soon 30 on 2 '! grep ubdc /proc/mdstat'
	each "1 2" 'close md' >>"$dir/use.log"
	on 1 'mdadm --zero-superblock /dev/ubdc /dev/ubdd; dd if=/dev/ubdd of=/dev/ubdc bs=1M count=130 conv=fsync status=none'
	rm "$dir/made.md" "$dir"/written/md.?
}

resets() { # story: GFS2 and Cluster MD through 20 resets of each connection, 10 daemon kills and a crash (MASTER=servers only)
	local users=(gfs2 md) start round before n records
	new_gfs2
	use 1 2
	verify_master
	start=$(commit_index)
	rm -f "$dir/written/records.1"
	for ((round = 0; round < 20; round++)); do
		n=$((1 + round % 2))
		# A check of the mirror makes Cluster MD send messages, which plain writes do not.
		((round % 5)) || on "$n" '(echo check >/sys/block/md0/md/sync_action) 2>/dev/null &'
		before=$(starts "$n")
		case $((round / 2 % 4)) in # the later faults of a round fall into the recovery from the first
		0) on "$n" 'reset_connections kernel; reset_connections servers; kill_daemon' ;;
		1) on "$n" 'reset_connections servers; reset_connections kernel' ;;
		2) on "$n" 'kill_daemon; reset_connections kernel; reset_connections servers' ;;
		3) on "$n" 'reset_connections kernel; pause 1; reset_connections servers' ;;
		esac
		((round / 2 % 2)) || soon 60 started "$n" $((before + 1))
		goes_on 1 2
	done
	check "failures before the crash" "" "$(failures "$start")"
	step "$(cat "$dir"/noded[12].log | grep -c 'connection of the dlm lost') recoveries of a lockspace after a reset"

	# As in replay, the node creates no file at the moment of its crash.
	on 1 'stop; rm /run/stop; touch /run/writing.md; keep_writing md & append_records &'
	soon 120 has_written records 1 20
	signal STOP 1
	soon $((EXPIRY + 60)) is 1 fenced
	recovered 2 1
	records=$(synced records 1)
	on 2 "has records 1 $records"
	goes_on 2
	boot 1
	use 1
	goes_on 1 2
	finish 1 2
	check "failures that the lock servers recorded" "node_expired node1, node_fenced node1" "$(failures "$start")"
	clean_fsck
	step "all $(($(synced gfs2 1) + $(synced gfs2 2))) files, $records records and $(($(synced md 1) + $(synced md 2))) blocks that were synced are there"
}
