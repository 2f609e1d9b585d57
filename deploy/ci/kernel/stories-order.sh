# Stories of the order and the errors of fcntl locks. The nodes run fcntl.c.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

build_fcntl() { cc -O1 -Wall -pthread -o "$dir/bin/fcntl" deploy/ci/kernel/fcntl.c; }

# use_file_systems builds the program, and lets two nodes mount GFS2 and OCFS2, or the one that the command line names.
use_file_systems() {
	mapfile -t users < <(printf '%s\n' "${users[@]}" | grep -x 'gfs2\|ocfs2' || printf '%s\n' gfs2 ocfs2)
	build_fcntl
	use 1 2
	each "1 2" stop
}

# none_refused WHAT N ARGUMENTS: the program finds every lock free that was released. It prints the counts.
none_refused() {
	local counts
	counts=$(limit=600 on "$2" "/share/bin/fcntl $3") || die "$1: $counts"
	step "$1: $counts"
}

closed() { # story: an fcntl lock is free after a close, an exit or an unlock, on the same node and on another
	local u before rounds=${ROUNDS:-30}
	use_file_systems
	for u in "${users[@]}"; do
		none_refused "$u, a file of one node" 1 "local /$u/alone $rounds"

		on 2 "/share/bin/fcntl serve /$u/both 4001 >/share/fcntl.log 2>&1 &"
		none_refused "$u, two nodes" 1 "ask /$u/both 4001 10.9.0.2 $rounds"

		# The other node's lock on a distant byte keeps the file with the lock servers. A node sees no removal of an open file.
		rm -f "$dir/held"
		on 2 "perl -MFcntl -e 'open my \$f, \"+<\", \"/$u/both\" or die; my \$lock = pack \"s s x4 q q i x4\", F_RDLCK, 0, 99, 1, 0;
			fcntl \$f, F_SETLKW, \$lock or die; open my \$held, \">\", \"/share/held\"; close \$held;
			sleep 1 while -e \"/share/held\"' &"
		soon 60 test -e "$dir/held"
		before=$(starts 1)
		on 1 '(pause 1; kill_daemon) &'
		none_refused "$u, a shared file and a killed daemon" 1 "local /$u/both $rounds"
		soon 60 started 1 $((before + 1))
		rm "$dir/held"
		soon 30 on 2 "! pgrep -f /$u/both"
	done
	not_fenced
	finish 1 2
}

errors() { # story: F_SETLKW fails with EDEADLK and EINTR only where Linux does on a local file system
	local u signaled=EINTR
	use_file_systems
	[[ $KERNEL != 6.1 ]] || signaled=granted # whose DLM lets only a fatal signal end the wait
	on 1 '/share/bin/fcntl errors /run/errors'
	for u in "${users[@]}"; do
		on 1 "/share/bin/fcntl errors /$u/errors"
		check "$u: a wait that gets SIGALRM" "$signaled" "$(on 1 "/share/bin/fcntl signal /$u/errors")"
	done
	finish 1 2
}
