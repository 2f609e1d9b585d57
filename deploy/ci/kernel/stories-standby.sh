# Nodes that stand by: for a journal, or as spectators.
# shellcheck shell=bash disable=SC2034,SC2154 # kernel.sh and its other parts set and read them

# with_two_journals makes a GFS2 that the story has to discard with new_gfs2.
with_two_journals() {
	new_gfs2
	on 1 'disk linear && mkfs.gfs2 -q -O -p lock_dlm -t e2e:data -j 2 -J 8 /dev/mapper/disk' >>"$dir/make.log"
	touch "$dir/made.gfs2"
}

standby() { # story: GFS2 has two journals, and a third node mounts it while a failed one is not fenced yet
	local users=(gfs2)
	with_two_journals
	on 1 gfs2_open
	on 2 'gfs2_open; gfs2_write 1; gfs2_write 2'
	signal STOP 2
	limit=$((EXPIRY + 120)) on 3 'gfs2_open; has gfs2 2 2; gfs2_write 1'
	is 2 fenced || die "the standby has mounted before the fence"
	check "journal of the standby" e2e:data.1 "$(on 3 'cat /sys/fs/gfs2/*:data/fsname')"
	each "1 3" 'has gfs2 3 1; resume gfs2'
	boot 2
	next_failures 3 1
	finish 1 3
	new_gfs2
}

spectators() { # story: the only writer of a GFS2 fails: status asks for a read-write mount, which unblocks the spectators
	local users=(gfs2)
	use 1
	on 1 stop
	spectate 2 3
	on 1 'gfs2_write 1'
	signal STOP 1
	gulm expire node1 --yes --reason frozen >/dev/null
	soon 60 status_shows only_spectators
	gulm status >"$dir/spectators.log" || true
	step "$(sed -n 2p "$dir/spectators.log")"
	! grep -E ': wait\b|journal [0-9]' "$dir/spectators.log" || die "status advises waiting, or lists a spectator's journal"
	boot 1
	on 1 gfs2_open
	each "2 3" 'has gfs2 1 1'
	! status_shows only_spectators >/dev/null || die "status still asks for a mount"
	spectators_fail
	each "2 3" gfs2_close
	finish 1
}

spectate() { each "$*" 'options=spectator gfs2_open'; } # N...

# spectators_fail is next_failures for nodes that cannot write.
spectators_fail() {
	on 1 'resume gfs2'
	loses_power 2
	goes_on 1
	boot 2
	spectate 2
	shuts_down 3
	goes_on 1
	boot 3
	spectate 3
	reboots 1
	goes_on 1
	each "2 3" "has gfs2 1 $(synced gfs2 1)"
}
