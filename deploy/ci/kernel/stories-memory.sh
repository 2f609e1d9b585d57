# Large inode caches and memory pressure, on GFS2 and OCFS2. With MASTER=nodes the limits of the lock servers do not apply to file systems.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

# few_locks is max_locks in these stories. A file system has at least two locks for each cached inode.
few_locks=600

# file_systems_only leaves GFS2 and OCFS2 in $users, for this story. It fails if neither takes part.
file_systems_only() {
	mapfile -t users < <(printf '%s\n' "${users[@]}" | grep -x 'gfs2\|ocfs2')
	((${#users[@]}))
}

# limit_locks [COUNT] lowers max_locks until the story ends, also if it fails.
limit_locks() {
	mkdir -p "$dir/limited"
	cp "$dir"/conf/*.ccs "$dir/limited/"
	sed -i "s/heartbeat_rate/max_locks = ${1:-$few_locks} lt_drop_req_rate = 2.0 &/" "$dir/limited/cluster.ccs"
	gulm config apply --yes "$dir/limited" >>"$dir/apply.log"
	trap 'gulm config apply --yes "$dir/conf" >>"$dir/apply.log"' EXIT
}

# make_files DIRECTORY COUNT prints a command that writes small files.
make_files() {
	echo "mkdir $1; perl -e 'for (1 .. $2) { open my \$f, q(>), qq($1/\$_) or die \$!; print \$f \$_; close \$f or die \$! }'"
}

# status_shows KIND: gulm_tool status reports a problem of this kind.
status_shows() { { gulm status --json || true; } | jq -e --arg kind "$1" '[del(.waits) | .. | objects | select(.kind == $kind)] | length > 0'; }

# table_locks prints how many locks the servers have.
table_locks() { { gulm status --json || true; } | jq -e '.locks'; }

scan() { # story: a node writes and reads ten times as many files as max_locks allows, while another one works and then changes them
	local count=$((10 * few_locks / 2)) began spent index u before
	file_systems_only || return 0
	index=$(commit_index)
	use 1 2
	limit_locks
	for u in "${users[@]}"; do
		began=$SECONDS before=$(synced "$u" 2)
		limit=600 on 1 "$(make_files "/$u/scan" $count)"
		step "$u: $count files written in $((SECONDS - began)) s"
		# Node 2 sleeps between its items. A fast machine repeats the reads until there was time for three.
		spent=$((SECONDS - began)) began=$SECONDS
		limit=600 on 1 "perl -e 'do {
			for (1 .. $count) { open my \$f, q(<), qq(/$u/scan/\$_) or die \$!; <\$f> == \$_ or die qq(file \$_) }
		} while ($spent + time - \$^T < 5 * $PAUSE)'"
		step "$u: read in $((SECONDS - began)) s; node 2 has written $(($(synced "$u" 2) - before)) items"
		has_written "$u" 2 $((before + 3)) || die "$u: node 2 has stood still"
		began=$SECONDS
		limit=600 on 2 "perl -e 'for (1 .. $((count / 100))) { utime undef, undef, qq(/$u/scan/) . 100 * \$_ or die \$! }'"
		step "$u: node 2 has recalled them in $((SECONDS - began)) s"
	done
	goes_on 1 2
	check "failed nodes" "" "$(failures "$index")"
	gulm config apply --yes "$dir/conf" >>"$dir/apply.log"
	finish 1 2
}

full() { # story: a node wants more open files of another than max_locks allows: status says so, and a journal is replayed with a full table (MASTER=servers only)
	local before u
	file_systems_only || return 0
	use 1 2
	u=${users[0]}
	# A writer of node 1 that waits for a lock would keep the root directory from node 2.
	on 1 "stop; $(make_files "/$u/open" $few_locks); sync; echo 3 >/proc/sys/vm/drop_caches"
	limit_locks
	before=$(starts 1)
	on 1 kill_daemon # it could still report all these files without asking, by the former limit
	soon 60 started 1 $((before + 1))
	on 1 "perl -e 'for (1 .. $few_locks) { open \$f[\$_], q(<), qq(/$u/open/\$_) or die } mkdir q(/run/opened); sleep' >/dev/null 2>&1 &
		echo \$! >/run/holder"
	soon 120 on 1 'rmdir /run/opened' # no limit binds locks that no other node wants
	sleep 15 # for so long after a mount, a recall may belong to a journal replay and passes the limit
	on 2 "perl -e 'utime undef, undef, qq(/$u/open/\$_) for $((few_locks / 2)) .. $few_locks' >/dev/null 2>&1 &"
	soon 60 status_shows node_limit
	gulm status >"$dir/full.log" || true
	grep -q 'raise the limit' "$dir/full.log" || die "status has no remedy, see full.log"
	gulm locks --contended >>"$dir/full.log"
	grep -q 'waits for room' "$dir/full.log" || die "locks does not name the wait, see full.log"
	(($(table_locks) <= few_locks + few_locks / 32)) || die "the servers have $(table_locks) locks"
	goes_on 2
	before=$(starts 1)
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	soon 60 status_shows node_limit
	limit_locks 8
	soon 60 status_shows max_locks
	signal STOP 2
	soon $((EXPIRY + 60)) is 2 fenced
	for u in "${users[@]}"; do soon 60 has_replayed "$u"; done
	on 1 'kill -9 "$(</run/holder)"'
	limit_locks
	recovered 1 2
	gulm config apply --yes "$dir/conf" >>"$dir/apply.log"
	on 1 "close ${users[*]}"
	boot 2
	use 1 2
	finish 1 2
}

# has_replayed USER: node 1 has replayed a journal since the limit was lowered.
has_replayed() {
	on 1 "recoveries $1" | awk -v "since=$(stat -c %Y "$dir/limited/cluster.ccs")" '$2 > since { found = 1 } END { exit !found }'
}

# reclaims prints how often node 1 had to free memory, in kswapd or in a process.
reclaims() { on 1 "awk '/^(allocstall|pageoutrun)/ { n += \$2 } END { print n }' /proc/vmstat"; }

# under_pressure WHAT COMMAND runs a command on node 1 that must make it short of memory. Afterwards both nodes still write.
under_pressure() {
	local before after
	before=$(reclaims)
	limit=600 on 1 "$2" >>"$dir/pressure.log"
	after=$(reclaims)
	step "$1: $((after - before)) reclaims"
	((after > before)) || die "the node was not short of memory"
	goes_on 1 2
}

# crowd prints a program in which eight processes create files in the given directories, while one uses the available memory for a minute.
crowd() {
	cat <<'PERL'
my @writers = map {
  my ($prefix, $pid) = ("$ARGV[$_ % @ARGV]/crowd$_", fork // die $!);
  if (!$pid) { mkdir $prefix or die $!; for (my $i = 1; ; $i++) { open my $file, ">", "$prefix/$i" or die $!; print $file $i; close $file or die $! } }
  $pid
} 1 .. 8;
sleep 20;
if (!(my $hog = fork // die $!)) {
  open my $score, ">", "/proc/self/oom_score_adj" or die $!; syswrite $score, 1000;
  open my $memory, "<", "/proc/meminfo" or die $!;
  my ($available) = map /^MemAvailable: *(\d+)/, <$memory>;
  alarm 180; # a node that thrashes may never get it all
  my @all; push @all, "x" x (1 << 20) for 1 .. $available >> 10;
  sleep 60; exit;
} else { waitpid $hog, 0 }
kill "TERM", @writers;
for (@writers) { waitpid $_, 0; $? == 15 or die "a writer has ended with $?" }
PERL
}

pressure() { # story: a process takes all memory of a node five times, then nearly all beside eight writers, and no node is fenced
	local index round u
	file_systems_only || return 0
	index=$(commit_index)
	use 1 2
	# The flag is PF_MEMALLOC_NOIO in the ninth field of stat. The OOM score is that of the unit.
	on 1 'pid=$(</run/gulm/pid); echo -1000 >/proc/$pid/oom_score_adj
		grep -q "^VmLck:[[:space:]]*[1-9]" /proc/$pid/status || { echo "no memory is locked"; exit 1; }
		for stat in /proc/$pid/task/*/stat; do read -ra fields <$stat; ((fields[8] & 0x80000)) || { echo "$stat: no I/O flusher"; exit 1; }; done'
	[[ $MASTER != servers ]] || on 1 '(($(</proc/sys/vm/min_free_kbytes) >= 16384))' || die "the kernel has no reserve of free memory"
	for round in 1 2 3 4 5; do
		for u in "${users[@]}"; do limit=900 on 1 "$(make_files "/$u/round$round" $((round == 1 ? 3000 : 600))); sync"; done
		under_pressure "round $round" "(echo 1000 >/proc/self/oom_score_adj; exec perl -e 'push @all, q(x) x (1 << 20) while 1') || echo \$? >/run/killed
			[[ \$(</run/killed) == 137 ]]"
	done
	crowd >"$dir/crowd.pl"
	under_pressure "eight writers" "perl /share/crowd.pl ${users[*]/#//}"
	check "failed nodes" "" "$(failures "$index")"
	finish 1 2
}
