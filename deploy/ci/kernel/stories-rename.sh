# Stories that crash older kernels by a fault of their GFS2; see "Choose a kernel" in deploy/docs/filesystems.md.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # other parts read $users, and set the rest; the nodes expand commands

busy() { # story: one machine without a lock manager renames a file that a process is reading (needs a new kernel)
	local u marked
	file_systems_only || return 0
	mark_log 1
	cp deploy/ci/kernel/rename-busy.sh "$dir/"
	for u in "${users[@]}"; do
		rm -f "$dir/busy.status"
		on 1 "(status=0; TMPDIR=/run /share/rename-busy.sh $u || status=\$?; echo \$status >/share/busy.status) >/share/busy.log 2>&1 &"
		soon $((120 + EXPIRY)) busy_has_ended
		no_bug 1
		check "the end of rename-busy.sh $u" renamed "$(tail -n 1 "$dir/busy.log")"
		step "$u: renamed"
	done
}

busy_has_ended() { [[ -s $dir/busy.status ]] || bugs_of 1; }

# bugs_of N prints the BUGs in the node's log after the line of mark_log, and fails if there are none. The log also has earlier boots.
bugs_of() { tail -n "+$((marked + 1))" "$dir/kernel$1.log" | grep -aE 'kernel BUG|BUG: failure'; }
mark_log() { marked=$(wc -l <"$dir/kernel$1.log"); }
no_bug() { ! bugs_of "$1" || die "the kernel of node$1 has crashed"; }

renaming() { # story: a rename waits for a stalled node, while another process reads the directory (needs a new kernel)
	local u marked
	file_systems_only || return 0
	mark_log 1
	new_gfs2
	use 1 2
	for u in "${users[@]}"; do rename_beside_stall "/$u/d"; done
	not_fenced
	check "nodes whose GFS2 status takes for one that crashes" '' "$(with_old_gfs2)"
	finish 1 2
}

with_old_gfs2() { gulm status --json | jq -r '[.notices[] | select(.kind == "gfs2_rename_can_crash") | .nodes[]] | join(" ")'; }

rename_beside_stall() { # DIRECTORY
	# Both nodes then have the directory's lock in shared mode, which the rename has to convert.
	on 1 "mkdir $1; touch $1/old $1/new; sync"
	on 2 "stat $1 >/dev/null"
	# The paths are relative, because the stalled node may have the lock of the root directory.
	on 1 "cd $1"'; stat . old new >/dev/null; rm -f /run/rename.*
		(until [[ -e /run/rename.status ]]; do [[ -d . ]]; pause 0.05; done; cd /; touch /run/rename.read) &
		(until [[ -e /run/rename.begin ]]; do pause 0.05; done; mv old new; status=$?; cd /; echo $status >/run/rename.status) &'

	signal STOP 2
	on 1 'touch /run/rename.begin'
	sleep 5 # GFS2 cancels its request meanwhile
	no_bug 1
	on 1 '[[ ! -e /run/rename.status ]]' || die "the rename has not waited for node2"
	signal CONT 2

	soon 60 on 1 '[[ -e /run/rename.read ]]'
	check "exit status of mv" 0 "$(on 1 'cat /run/rename.status')"
	check "names that node2 sees" new "$(on 2 "ls $1")"
	step "$1: renamed"
}
