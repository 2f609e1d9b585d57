# What only one user of the DLM has.
# shellcheck shell=bash disable=SC2034,SC2154 # other parts read $users, and set the rest

# fail_disk makes GFS2 withdraw on node 2. A failed read is not enough. The change of a cached file needs no read, and a write to the journal.
fail_disk() {
	on 2 'exec 3>/gfs2/cached; disk error; chmod 600 /dev/fd/3 || true; sync -f /dev/fd/3 || true
		until grep 1 /sys/fs/gfs2/e2e:data/withdraw; do sleep 0.1; done' >"$dir/withdraw.log"
}

withdraw() { # story: a GFS2 gives up on one node, whose disk fails; the others replay its journal without a fence, and it mounts again
	local users=(gfs2)
	use 1 2 3
	goes_on 1 2 3
	if on 2 'test -e /sys/fs/gfs2/e2e:data/tune/withdraw_helper_timeout'; then withdraw_by_dlm; else withdraw_by_gfs2; fi
	use 2
	next_failures 2 1 3
	finish 1 2 3
}

# Up to Linux 6.18, GFS2 itself asks the other nodes for the replay.
withdraw_by_gfs2() {
	fail_disk
	others_continue
	# Not unmounted: Linux 6.1 then waits ten minutes for locks that it does not have any more.
	power_off 2
	boot 2
}

# Later kernels leave the lockspace. The other nodes are idle until then: Linux 7.3 fails an assertion if a node that
# withdraws has to demote an exclusive lock to a shared one.
withdraw_by_dlm() {
	each "1 3" 'stop; dmesg --clear'
	fail_disk
	on 2 'while [[ -e /sys/kernel/dlm/data ]]; do pause 0.5; done'
	each "1 3" 'rm /run/stop; touch /run/writing.gfs2; keep_writing gfs2 &'
	others_continue
	each "1 3" replayed_journals | grep . || die "no node has replayed the journal"
	on 2 'stop || true; close gfs2'
}

others_continue() {
	on 1 "has gfs2 2 $(synced gfs2 2)"
	goes_on 1 3
	not_fenced
}

programs() { # story: ping_pong, sqlite3, git and stress-ng use files on two nodes
	local users=(gfs2)
	use 1 2
	each "1 2" 'timeout 30 ping_pong -rw /gfs2/ping 3 >/run/ping || true; grep -q "data increment = 2" /run/ping'

	on 1 'sqlite3 /gfs2/table "create table t(n)"'
	each "1 2" 'for n in {1..10}; do sqlite3 -cmd ".timeout 100000" /gfs2/table "insert into t values($n)"; done' >>"$dir/use.log"
	check "rows of two nodes" "ok 110" "$(on 2 'sqlite3 /gfs2/table "pragma integrity_check; select sum(n) from t"' | xargs)"

	# Both push to the same branch. Git refuses the second of two at the same time, which repeats.
	on 1 'git init -q --bare -b main /gfs2/git'
	limit=600 each "1 2" 'export GIT_{AUTHOR,COMMITTER}_{NAME,EMAIL}=node$NODE
		git clone -q /gfs2/git /run/git && cd /run/git && git checkout -q -B main
		for n in {1..5}; do
			echo $n >$NODE.$n && git add $NODE.$n && git commit -q -m $NODE.$n
			until git push -q origin main; do git pull -q --rebase origin main; done
		done' >>"$dir/use.log" 2>&1
	check "commits of two nodes" 10 "$(on 2 'git -C /gfs2/git fsck --strict >&2 && git -C /gfs2/git rev-list --count main 2>/dev/null' | tail -n 1)"

	# Linux lets only SIGKILL interrupt a process that waits for a lock of fcntl on GFS2, and stress-ng sends another signal.
	# By default it allocates the size of the host's largest CPU cache, which can exceed a node's memory.
	limit=600 each "1 2" 'mkdir /gfs2/stress$NODE && stress-ng --verify --cache-level 1 --flock 1 --lockf 1 --lockf-nonblock --lockofd 1 --timeout 20 --temp-path /gfs2/stress$NODE' >>"$dir/use.log"
	finish 1 2
}

freeze() { # story: a GFS2 is frozen for a copy of the disk, also by a node that fails then
	local users=(gfs2) before
	use 1 2 3
	on 1 'fsfreeze -f /gfs2'
	sleep 2
	before=$(synced gfs2 2)
	sleep 3
	check "items of node2 while the file system is frozen" "$before" "$(synced gfs2 2)"
	on 1 'fsfreeze -u /gfs2'
	goes_on 1 2 3
	next_failures 1 2 3

	on 1 'fsfreeze -f /gfs2'
	signal STOP 1
	recovered 2 1
	goes_on 2 3
	boot 1
	use 1
	finish 1 2 3
}

grow() { # story: a GFS2 on a shared volume grows
	local users=(lvm shared)
	use 1 2 3
	on 1 'lvextend --lockopt norefresh -L 192M vg/data'
	each "2 3" 'lvchange --refresh vg/data'
	on 1 'gfs2_grow /shared'
	# The others' first use of the new space is the replay of this journal.
	on 1 'dd if=/dev/zero of=/shared/large bs=1M count=100 && sync /shared/large'
	users=(shared lvm) # the order of a shutdown
	next_failures 1 2 3
	check "size of the file in the new space" $((100 << 20)) "$(on 3 'wc -c </shared/large')"
	finish 1 2 3
	rm "$dir"/made.shared "$dir"/written/shared.?
}

mirror() { # story: a half of a Cluster MD fails, is written past, and comes back
	local users=(md)
	use 1 2 3
	fail_leg
	goes_on 1 2 3
	stays_without legs_differ
	each "1 2 3" stop
	readd_leg
	check "mismatches after a re-add without writers" 0 "$(mismatches)"
	stays_without legs_differ
	finish 1 2 3

	use 1 2 3
	fail_leg
	goes_on 1 2 3
	readd_leg
	each "1 2 3" stop
	if (($(mismatches))); then # Linux 6.1 can miss writes during a re-add; this is the manual's remedy
		step "the legs differ"
		fail_leg
		each "2 3" md_close
		on 1 'mdadm /dev/md0 --remove /dev/ubdd; mdadm --zero-superblock /dev/ubdd'
		copy_in_full /dev/ubdd /dev/ubd{c,d}
	fi
	array_survives '[UU]' 1 2 3
	finish 1 2 3
}

fail_leg() {
	on 1 'mdadm /dev/md0 --fail /dev/ubdd'
	each "2 3" 'until grep -q U_ /proc/mdstat; do sleep 0.1; done'
}

# readd_leg follows "Replace a failed leg" in volumes.md. Only the node that re-adds the leg gathers the bitmaps of all, so it must
# be the one that copies. After a --remove it would gather none.
readd_leg() {
	local copied='until grep -q UU /proc/mdstat; do sleep 0.1; done; mdadm --wait /dev/md0 || true'
	each "2 3" 'echo frozen >/sys/block/md0/md/sync_action'
	on 1 "mdadm /dev/md0 --re-add /dev/ubdd; $copied"
	each "2 3" 'echo idle >/sys/block/md0/md/sync_action'
	each "1 2 3" "$copied"
}

# copy_in_full NEW EAST WEST follows "Copy a leg in full" in volumes.md from the addition of the disk until the array is stopped.
copy_in_full() {
	on 1 "mdadm /dev/md0 --add $1" >>"$dir/use.log"
	soon 120 on 1 'grep -F "[UU]" /proc/mdstat'
	check "mismatches after a full copy" 0 "$(mismatches)"
	on 1 "md_close; $(blocks deploy/docs/volumes.md 'Copy a leg in full' |
		sed "s/--nodes=4/--nodes=3/; s|/dev/mapper/east|$2|; s|/dev/mapper/west|$3|")" >>"$dir/use.log"
}

# mismatches prints in how many sectors the legs differ.
mismatches() {
	on 1 'cd /sys/block/md0/md; until echo check 2>/dev/null >sync_action; do pause 0.5; done
		while pause 0.5; [[ $(<sync_action) != idle ]]; do :; done; cat mismatch_cnt'
}

volumes() { # story: an active volume and a used group of Cluster LVM are refused to other nodes, and the last node removes it
	local users=(lvm)
	use 1 2 3
	goes_on 1 2 3
	! on 1 'lvchange -aey vg/n2' || die "a volume is active on two nodes"
	on 1 stop # vgremove would deactivate its volume
	! on 1 'vgremove -f vg' || die "a group was removed while other nodes use it"
	goes_on 2 3
	finish 1 2 3
	last_host
}

retune() { # story: an OCFS2 with two slots is checked and gets more, on a node that has never mounted one, and that node mounts it
	local users=(ocfs2) section='Repair or tune OCFS2'
	rm -f "$dir"/written/ocfs2.?
	on 1 'dd if=/dev/zero of=/dev/ubdb bs=1M count=1 conv=fsync status=none; journals=2 ocfs2_make' >>"$dir/make.log"
	touch "$dir/made.ocfs2"
	use 1 2
	goes_on 1 2
	finish 1 2
	on 3 "$(blocks deploy/docs/filesystems.md "$section" | sed s/sdb/ubdb/)" >>"$dir/use.log"
	use 1 2
	use 3
	next_failures 3 1 2
	finish 1 2 3
}

newmaster() { # story: dlm_master is changed while nothing is mounted
	local other=servers
	[[ $MASTER == nodes ]] || other=nodes
	use 1 2
	finish 1 2
	cp -rT "$dir/conf" "$dir/other"
	sed -i "s/dlm_master = \"$MASTER\"/dlm_master = \"$other\"/" "$dir/other/cluster.ccs"
	gulm config apply --yes "$dir/other" >"$dir/apply.log"
	sleep 6 # three heartbeats, as the manual says
	use 1 2
	MASTER=$other verify_master
	next_failures 1 2
	finish 1 2
	gulm config apply --yes "$dir/conf" >>"$dir/apply.log"
	sleep 6
}

# names_network I: status says that the lock servers do not answer on this network, which nodes try every minute, or other nodes.
names_network() {
	local silent="on 10.9.$1.[123]"
	[[ $MASTER == nodes ]] || silent="server at 10.9.$1.10[123]:40040 does not answer node1, node2, node3"
	gulm status 2>&1 | grep "$silent, but on another address" >/dev/null
}

networks() { # story: each machine gets a second address, and each of the two networks fails once
	local i n s users=(gfs2) two=$dir/two
	use 1 2 3
	rm -rf "$two"
	cp -r "$dir/conf" "$two"
	sed -i 's/eth0 = "10.9.0\.\([0-9]*\)"/& eth1 = "10.9.1.\1"/' "$two/nodes.ccs"
	if [[ $MASTER == nodes ]]; then # whose kernels use one address with TCP, and all with SCTP
		! gulm config apply --yes "$two" >"$dir/refused.log" 2>&1 || die "another protocol for a mounted file system"
		grep -q 'kernels use the current one for dlm:data' "$dir/refused.log" || die "see refused.log"
		finish 1 2 3
	fi

	gulm config apply --yes "$two" >"$dir/apply.log"
	for s in "${servers[@]}"; do soon 60 eval "((\$(grep -c 'listening on a further address' $dir/$s.log) == 2))"; done
	sleep 6 # three heartbeats, whose replies tell the nodes the new addresses
	if [[ $MASTER == nodes ]]; then
		for n in 1 2 3; do soon 60 grep -q 'protocol=SCTP' "$dir/noded$n.log"; done
		use 1 2 3
		on 1 'grep " 21064 " /proc/net/sctp/assocs' >>"$dir/use.log"
	fi
	for i in 0 1; do
		link $i down
		sleep $((2 * EXPIRY))
		goes_on 1 2 3
		soon 120 names_network $i
		not_fenced
		link $i up
		[[ $MASTER == servers ]] || each "1 2 3" 'while grep -q "^10.*[^2]$" /proc/net/sctp/remaddr; do sleep 0.1; done' # 2: in use
	done
	finish 1 2 3

	gulm config apply --yes "$dir/conf" >>"$dir/apply.log"
	[[ $MASTER == servers ]] || for n in 1 2 3; do soon 60 grep -q 'protocol=TCP' "$dir/noded$n.log"; done
	use 1 2 3
	finish 1 2 3
}

# dlm_tool_on N ARGUMENTS prints what the stock tool says on a node, without the spaces at the ends of its lines.
dlm_tool_on() {
	on "$1" "LD_LIBRARY_PATH=/share/dlm-tool/usr/lib/x86_64-linux-gnu /share/dlm-tool/usr/sbin/dlm_tool $2" | sed 's/ *$//'
}

# dlm_tool_sees_all N: for that node, the GFS2 runs with three members, and all are logged in. The output stays in dlm_tool.log.
dlm_tool_sees_all() {
	local log=$dir/dlm_tool.log
	dlm_tool_on "$1" 'ls data' >"$log" && dlm_tool_on "$1" status >>"$log" || return
	grep -qx 'flags  *0x00000000' "$log" && grep -qx 'members  *1 2 3' "$log" && ! grep -q '^new ' "$log" &&
		grep -q "^cluster nodeid $1 quorate 1 " "$log" && [[ $(grep -c '^node [123] M ' "$log") == 3 ]]
}

locks() { # story: fcntl locks on GFS2 hold on all nodes, and dlm_tool shows its members, also when a node daemon starts again
	local users=(gfs2) before
	download 'dlm-controld libdlmcontrol3'
	unpack "$dir/dlm-tool" dlm-controld libdlmcontrol3
	use 1 2 3
	soon 60 dlm_tool_sees_all 2
	cat "$dir/dlm_tool.log"
	cat >"$dir/fcntl.pl" <<'PERL'
use Fcntl; use Time::HiRes "time";
my ($how, $start) = @ARGV;
open my $f, "+>>", "/gfs2/locks" or die $!;
sub set { fcntl($f, F_SETLK, pack "s s x4 q q i x4", shift, 0, $start, 10, 0) }
if ($how eq "hold") { set(F_WRLCK) or die $!; open my $held, ">", "/share/held"; select undef, undef, undef, 0.1 until -e "/share/release" }
elsif ($how eq "try") { exit !set(F_WRLCK) }
else { my ($n, $end) = (0, time + 3); for (; time < $end; $n++) { set(F_WRLCK) && set(F_UNLCK) or die $! } printf "%d\n", $n / 3 }
PERL
	step "one node locks and unlocks $(on 1 'perl /share/fcntl.pl count 0') times a second"
	on 1 'perl /share/fcntl.pl hold 0 >/dev/null 2>&1 &'
	soon 30 test -e "$dir/held"
	on 2 '! perl /share/fcntl.pl try 5 && perl /share/fcntl.pl try 20'
	on 1 'perl /share/fcntl.pl count 40 >/dev/null'
	before=$(starts 1)
	on 1 kill_daemon
	on 2 'perl /share/fcntl.pl try 30 && ! perl /share/fcntl.pl try 5'
	soon 60 started 1 $((before + 1))
	touch "$dir/release"
	soon 30 on 2 'perl /share/fcntl.pl try 5'
	soon 60 dlm_tool_sees_all 1
	not_fenced
	finish 1 2 3
	check "lockspaces in dlm_tool ls" "$(on 1 'ls /sys/kernel/dlm' | sort)" "$(dlm_tool_on 1 ls | sed -n 's/^name  *//p' | sort)"
}

# in_turn SECONDS lets two nodes lock a file with flock and change it, in the background. Each then writes its count to changesN.
in_turn() {
	cat >"$dir/in-turn.pl" <<'PERL'
use Fcntl qw(:DEFAULT :flock); use Time::HiRes "time";
my ($node, $seconds) = @ARGV;
open my $begins, ">", "/share/begins$node" or die $!;
select undef, undef, undef, 0.01 until -e "/share/begins" . (3 - $node);
sysopen my $f, "/gfs2/takeover", O_RDWR | O_CREAT or die $!;
my ($changes, $end) = (0, time + $seconds);
while (time < $end) {
  flock $f, LOCK_EX or die $!;
  sysseek $f, 0, 0; sysread $f, my $count, 99;
  sysseek $f, 0, 0; syswrite $f, ($count || 0) + 1 . "\n";
  flock $f, LOCK_UN;
  $changes++;
}
print "$changes\n";
PERL
	rm -f "$dir"/{begins,changes}?
	on 1 "rm -f /gfs2/takeover"
	each "1 2" "perl /share/in-turn.pl \$NODE $1 >/share/changes\$NODE 2>&1 &"
}

takeover() { # story: all lock servers and node daemons are killed one after the other, while two nodes change a file in turn
	local users=(gfs2) i n s seconds=$((${TURNS:-4} * 10)) before
	use 1 2
	in_turn "$seconds"
	for ((i = 0; i < ${TURNS:-4}; i++)); do
		s=${servers[i % 3]}
		unplug "$s"
		for n in 1 2; do
			before=$(starts $n)
			on $n kill_daemon
			soon 60 started $n $((before + 1))
		done
		server "$s"
	done
	for n in 1 2; do soon $((seconds + 60)) test -s "$dir/changes$n"; done
	step "changes: $(cat "$dir"/changes? | xargs)"
	check "changes in the file" "$(awk '{ n += $1 } END { print n }' "$dir"/changes?)" "$(on 1 'cat /gfs2/takeover')"
	not_fenced
	finish 1 2
}

waiter() { # story: a node waits for the locks of one that fails, which boots again
	local users=(gfs2) turn n
	use 1 2 3
	each "1 2 3" stop
	for ((turn = 1; turn <= ${TURNS:-4}; turn++)); do
		n=$((2 + turn % 2))
		on $n "mkdir /gfs2/$turn; for i in {1..20}; do echo \$i >/gfs2/$turn/\$i && sync /gfs2/$turn/\$i; done"
		signal STOP $n
		gulm expire "node$n" --yes --reason "it is frozen" >>"$dir/expire.log"
		on 1 "for i in {1..20}; do [[ \$(</gfs2/$turn/\$i) == \$i ]]; done; rm -r /gfs2/$turn"
		boot $n
		on $n gfs2_open # before the next one fails: see "Known kernel problems" in deploy/docs/kernel.md
	done
	finish 1 2 3
}
