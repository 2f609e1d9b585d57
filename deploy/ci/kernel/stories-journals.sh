# Journals that gfs2_jadd adds to a mounted GFS2.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

addjournal() { # story: a GFS2 with two journals gets a third node as the manual says, while the other nodes write
	local users=(gfs2) n section='Add a journal'
	with_two_journals
	use 1 2
	on 1 "$(blocks deploy/docs/filesystems.md "$section" 1 | sed 's|-j 1 /data|-j 1 -J 32 /gfs2|')" >>"$dir/use.log"
	for n in 1 2; do
		on $n "stop; echo '/dev/mapper/disk /gfs2 gfs2 statfs_quantum=900' >>/etc/fstab
			$(blocks deploy/docs/filesystems.md "$section" 2 | sed s/data/gfs2/); resume gfs2"
	done
	use 3
	next_failures 3 1 2
	finish 1 2 3
	new_gfs2
}

newjournal_setup() { nodes=(1 2 3); } # a run of its own, since it ends with two nodes fenced

# One crash hits three file systems. They differ in who has mounted again after gfs2_jadd: on /data both nodes, as the manual says, on
# /partly only node 2, and on /never none.
newjournal() { # story: a node crashes whose journals were added by gfs2_jadd, with and without the manual's further steps
	add_journals
	step "node3 uses the new journals, and status warns of those that node1 does not know"
	on 3 'for d in data partly never; do mount /$d; echo synced >/$d/file; sync /$d/file; done'
	soon 60 problems "$(places journal_unknown)"' == ["node1 never", "node1 partly"]'

	step "node3 crashes, and only the file system that follows the manual recovers on all nodes"
	signal STOP 3
	soon $((EXPIRY + 60)) is 3 fenced
	each "1 2" 'for d in data partly never; do cat /$d/file >/share/read.$d.$NODE 2>/dev/null & done'
	has_read data 1
	has_read data 2
	# Node 1 is blocked on /partly too, unless node 2 has finished the replay before node 1 was asked for it.
	soon 60 problems "$(places node_cannot_replay)"' - ["node1 partly"] == ["node1 never", "node2 never"]'
	{ gulm status || true; } | grep 'cannot replay'

	step "where one member knows the journal, the next mount unblocks the other"
	boot 3
	journal_fstab 3
	on 3 'mount /data; mount /partly'
	has_read partly 1
	has_read partly 2
	soon 60 problems "$(places node_cannot_replay)"' == ["node1 never", "node2 never"]'
	on 3 'umount /data /partly'
	[[ ! -s $dir/read.never.1 && ! -s $dir/read.never.2 ]] || die "a node has read a file system that status calls blocked"
	expire_blocked
}

journal_fstab() { on "$1" 'mkdir -p /data /partly /never; printf "/dev/ubd%s /%s gfs2 noatime 0 0\n" a data b partly c never >>/etc/fstab'; }

add_journals() {
	local n section='Add a journal'
	for n in 1 2 3; do journal_fstab $n; done
	on 1 'for d in a:data b:partly c:never; do mkfs.gfs2 -q -O -p lock_dlm -t e2e:${d#*:} -j 2 -J 8 /dev/ubd${d%:*}; done' >>"$dir/make.log"
	for n in 1 2; do on $n 'for d in data partly never; do mount /$d; done'; done
	! on 3 'mount /data' || die "a third node has mounted with two journals"
	on 1 "$(blocks deploy/docs/filesystems.md "$section" 1 | sed 's/-j 1/& -J 32/')
		for d in partly never; do gfs2_jadd -j 1 -J 32 /\$d; done" >>"$dir/use.log"
	for n in 1 2; do on $n "$(blocks deploy/docs/filesystems.md "$section" 2)"; done
	on 2 'umount /partly; mount /partly'
	stays_without journal_unknown
}

expire_blocked() {
	local n
	step "where none knows it, a first mount replays it after their fences"
	for n in 1 2; do
		gulm expire --reason journal node$n --yes >/dev/null
		soon 60 is $n fenced
	done
	check "what node3 had synced" synced "$(on 3 'mount /never; cat /never/file')"
	stays_without node_cannot_replay
}

# places KIND prints a filter of jq for the problems of a kind, each as "NODE LOCKSPACE".
places() { printf 'map(select(.kind == "%s") | .node + " " + (.title | capture("dlm:(?<name>[a-z]+)").name)) | sort | .' "$1"; }

has_read() { soon 90 grep -x synced "$dir/read.$1.$2"; } # FILE-SYSTEM N
