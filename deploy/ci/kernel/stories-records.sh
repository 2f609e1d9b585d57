# What the node daemon keeps in its run directory: a record that outlasts its mount, and a directory without room.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # kernel.sh and its other parts set and use them; the nodes expand commands

# start_service N starts a process that stays the owner of its fcntl locks. See service_locks.
start_service() {
	cp deploy/ci/kernel/service.pl "$dir/"
	on "$1" 'mkdir /story; mkfifo /story/ask /story/answer; perl /share/service.pl >/share/service$NODE.log 2>&1 &'
}

# service_locks N FILE prints "granted", or the name of the error.
service_locks() { on "$1" "echo $2 >/story/ask; cat /story/answer"; }

kill_and_restart() { # N
	local before
	before=$(starts "$1")
	on "$1" kill_daemon
	soon 60 started "$1" $((before + 1))
}

remount_setup() { nodes=(1 2); }

remount() { # story: after a withdrawal, a restart of the daemon and a new mount, the fcntl locks of the former mount are gone
	local name=/sys/kernel/config/dlm/cluster/cluster_name start
	start=$(commit_index)
	on 2 gfs2_make >>"$dir/make.log"
	# Linux 6.1 takes ten minutes to unmount a GFS2 that has withdrawn, although that has left its lockspace at once. So it stays
	# mounted. With another cluster name and device it is not in the way of the next mount, which has the same lockspace.
	on 2 'dmsetup create former --table "$(dmsetup table disk)"; mkdir /former'
	on 2 "printf former >$name; mount -t gfs2 -o locktable=former:data /dev/mapper/former /former"
	on 2 "printf e2e >$name; touch /former/{taken,free,new}; sync"
	start_service 1
	start_service 2
	check "a lock in the former mount" granted "$(service_locks 2 /former/taken)"
	check "another lock in the former mount" granted "$(service_locks 2 /former/free)"
	on 2 'echo 1 >/sys/fs/gfs2/former:data/withdraw; while [[ -e /sys/kernel/dlm/data ]]; do pause 0.1; done'

	on 1 gfs2_open
	check "the standby's lock" granted "$(service_locks 1 /gfs2/taken)"
	kill_and_restart 2
	on 2 gfs2_open
	check "the former holder's lock" EAGAIN "$(service_locks 2 /gfs2/taken)"
	check "its lock on another file" granted "$(service_locks 2 /gfs2/new)"
	kill_and_restart 2
	check "a lock that only the former mount had" granted "$(service_locks 1 /gfs2/free)"
	check "a lock that the new mount has" EAGAIN "$(service_locks 1 /gfs2/new)"
	check "failures that the lock servers recorded" "" "$(failures "$start")"
}

# use_up N size|nr_inodes leaves no bytes or no inodes in the file system of the run directory. What becomes free is taken too, until give_room.
use_up() {
	local -A column=([size]=used [nr_inodes]=iused)
	on "$1" "mount -o remount,$2=\$((\$(df -B1 --output=${column[$2]} /run/gulm | tail -n 1) + 16)) \$(df --output=target /run/gulm | tail -n 1)"
	on "$1" 'mkdir /run/gulm/filler
		perl -e '\''open my $bytes, ">", "/run/gulm/filler/bytes" or die $!;
			for (my $i = 0; ; select undef, undef, undef, 0.05) {
				if ($ARGV[0] eq "size") { 1 while syswrite $bytes, "x" x 4096 } else { $i++ while mkdir "/run/gulm/filler/$i" }
				mkdir "/story/full";
			}'\'" $2"' >/share/filler.log 2>&1 &
		echo $! >/story/filler
		until [[ -e /story/full ]]; do pause 0.1; done'
}

give_room() { # N
	on "$1" 'kill $(</story/filler); rmdir /story/full
		mount -o remount,size=100m,nr_inodes=10000 $(df --output=target /run/gulm | tail -n 1)
		until rm -r /run/gulm/filler; do pause 0.1; done'
}

fullrun_setup() { nodes=(1 2 3); }

fullrun() { # story: the daemon of a member restarts while its run directory has no bytes or no inodes; with room everything continues
	local users=(gfs2) start lack
	start=$(commit_index)
	on 1 gfs2_make >>"$dir/make.log"
	each "1 2" gfs2_open
	start_service 1
	start_service 2
	for lack in size nr_inodes; do
		check "a lock before" granted "$(service_locks 2 "/gfs2/before.$lack")"
		use_up 2 "$lack"
		on 3 'mkdir -p /story; rm -f /story/mounted; (until gfs2_open; do pause 1; done; touch /story/mounted) >>/share/mount.log 2>&1 &'
		soon 60 status_shows node_lockspace
		kill_and_restart 2
		soon 60 status_shows node_lockspace
		step "$lack is used up: the new daemon of node2 runs, and status says what waits"

		give_room 2
		on 3 'until [[ -e /story/mounted ]]; do pause 0.1; done'
		each "1 2 3" "echo \$NODE >/gfs2/$lack.\$NODE; sync /gfs2/$lack.\$NODE"
		check "files of all nodes" "1 2 3" "$(on 2 "cat /gfs2/$lack.?" | xargs)"
		check "the lock from before, on another node" EAGAIN "$(service_locks 1 "/gfs2/before.$lack")"
		check "a new lock" granted "$(service_locks 2 "/gfs2/after.$lack")"
		on 2 'until [[ -S /run/gulm/node.sock ]]; do pause 0.1; done; /share/bin/gulm_tool run --lock job -- true'
		soon 60 eval '! status_shows node_lockspace'
		on 3 gfs2_close
	done
	check "starts of the daemon of node2" 3 "$(starts 2)"
	check "failures that the lock servers recorded" "" "$(failures "$start")"
}
