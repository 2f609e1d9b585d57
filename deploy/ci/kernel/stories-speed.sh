# Benchmarks of file systems. They print figures and assert none; deploy/docs/performance.md has the results.
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; the nodes expand commands

build_files() { [[ -e $dir/bin/files ]] || cc -O1 -Wall -o "$dir/bin/files" deploy/ci/kernel/files.c; }

# use_idle lets two nodes mount the file systems without writing.
use_idle() {
	build_files
	use 1 2
	each "1 2" stop
}

# set_master nodes|servers changes dlm_master while nothing is mounted.
set_master() {
	mkdir -p "$dir/other"
	cp "$dir"/conf/*.ccs "$dir/other/"
	sed -i "s/dlm_master = \"[a-z]*\"/dlm_master = \"$1\"/" "$dir/other/cluster.ccs"
	gulm config apply --yes "$dir/other" >>"$dir/apply.log"
	sleep 5 # a mount fails until its node has learnt that, with a heartbeat
}

# daemon_kb prints the resident memory of node 1's daemon, without its program.
daemon_kb() { on 1 'awk "/^RssAnon/ { print \$2 }" /proc/$(</run/gulm/pid)/status'; }

relearn() { # story: the daemon of a node with FILES cached inodes (2000) of GFS2 starts again
	local users=(gfs2) count=${FILES:-2000} before index
	use_idle
	before=$(daemon_kb)
	limit=3000 on 1 "/share/bin/files make /gfs2/relearn $count; sync" >/dev/null
	step "$(on 1 'awk "/^gfs2_inode / { print \$2 }" /proc/slabinfo 2>/dev/null || true') cached inodes; the daemon has grown by $(($(daemon_kb) - before)) kB"
	index=$(commit_index)
	step "a new file $(limit=3000 on 1 'TIMEFORMAT=%R; kill_daemon; time : >/gfs2/after') s after the kill, $(($(commit_index) - index)) log entries"
	step "CPU time of the new daemon: $(on 1 'awk "{ print \$14 / 100, \"s user,\", \$15 / 100, \"s system\" }" /proc/$(</run/gulm/pid)/stat')"
	limit=3000 on 2 "[[ -e /gfs2/relearn/0/0 ]]"
	not_fenced
	finish 1 2
}
