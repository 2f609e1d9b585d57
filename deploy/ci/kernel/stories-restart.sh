# The node daemon as the master of the kernel's locks: restarts at any instant, the order of releases, and who may talk to it.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # kernel.sh and its other parts set and use them; the nodes expand commands

debs+=(nftables libnftables1 libnftnl11 libmnl0 libxtables12 libjansson4 libgmp10 libedit2)

# test_devices TESTS [FLAG] runs tests of the package central against the DLM of nodes 1 and 2.
test_devices() {
	local n priority=''
	# dlm_user_request uses a freed lock if the rejection of a try arrives before it returns. Newer kernels can preempt it even on one CPU.
	[[ $KERNEL =~ ^6\.(1|12)$ ]] || priority='chrt --reset-on-fork --fifo 1'
	serve_device >"$dir/device.pl"
	[[ -e $dir/bin/agree ]] || CGO_ENABLED=0 go test -tags e2e -trimpath -c -o "$dir/bin/agree" ./client/kernel/internal/central
	rm -f "$dir"/begins?
	each "1 2" 'mountpoint -q /sys/kernel/debug || mount -t debugfs debug /sys/kernel/debug 2>/dev/null || true
		'"$priority"' perl /share/device.pl >/share/device$NODE.log 2>&1 & echo $! >/run/device'
	for n in 1 2; do soon 60 test -e "$dir/begins$n"; done
	within "$dir/bin/agree" -test.short -test.run "$1" "${@:2}" -devices 10.9.0.1:4000,10.9.0.2:4000 -tables "$dir" -test.v 2>&1 | tee "$dir/agree.log" | grep -v '^ *=' || die "see agree.log"
	each "1 2" 'kill $(</run/device); while [[ -e /sys/kernel/dlm/agree ]]; do pause 0.1; done'
}

# serve_device prints a program that passes requests from TCP on to the DLM's device. Those from 200 on are for itself.
serve_device() {
	cat <<'PERL'
use Fcntl; use IO::Select; use IO::Socket::INET; use Socket qw(MSG_WAITALL IPPROTO_TCP TCP_NODELAY);
use Errno qw(EAGAIN ENOENT); use constant { LOCK => 1, CONVERT => 4 };
sub nap { select undef, undef, undef, shift }
sub slurp { open my $file, "<", shift or die $!; local $/; <$file> }
sub ask { my $result = syswrite $_[0], $_[1]; defined $result ? $result : -$! }
sub lockspace { ask($_[0], pack "a184", pack "L3 C2 x2 L2 a*", 6, 0, 0, $_[1], 1, $_[3] // 0, $_[2], "agree") }
sub starts { scalar(() = slurp("/share/noded$ENV{NODE}.log") =~ /can be mounted/g) }
my $killed = 0; # the number of the newest daemon that was killed. If none ever logs in, the node expires.
sub daemon { nap 0.05 until starts() > $killed; 0 + slurp "/run/gulm/pid" }
my %own = (
  200 => sub { kill "STOP", daemon },
  201 => sub { my $pid = daemon; $killed = starts; kill "KILL", $pid; nap 0.01 while kill 0, $pid; nap 0.05 },
  202 => sub { open my $table, ">", "/share/table$ENV{NODE}" or die $!; print $table eval { slurp "/sys/kernel/debug/dlm/agree_locks" }; close $table or die $! },
  203 => sub { system("perl", "/share/reset.pl", "kernel") == 0 or die "no reset"; kill "CONT", daemon },
  204 => sub { open my $hold, ">", "/run/hold" or die $! },
  205 => sub { unlink "/run/hold" or die $! },
);
sysopen my $control, "/dev/misc/dlm-control", O_RDWR or die $!;
my $number = lockspace($control, 4, 0);
$SIG{TERM} = sub { lockspace($control, 5, $number, 2); exit }; # by force: unlocks may be under way
nap 0.1 until -e "/dev/misc/dlm_agree";
my $listener = IO::Socket::INET->new(Listen => 1, LocalPort => 4000, ReuseAddr => 1) or die $!;
open my $begins, ">", "/share/begins$ENV{NODE}" or die $!;
while (my $peer = $listener->accept) {
  setsockopt $peer, IPPROTO_TCP, TCP_NODELAY, 1;
  sysopen my $dlm, "/dev/misc/dlm_agree", O_RDWR or die $!;
  my ($both, $results) = (IO::Select->new($peer, $dlm), IO::Select->new($dlm));
  my (%is_new, %is_rejected); # of each user's newest lock request
  while (1) {
    my $has_request = grep { $_ == $peer } $both->can_read;
    while ($results->can_read(0)) {
      sysread $dlm, my $result, 104 or die $!;
      my ($user, $status) = unpack "x32 Q l", $result;
      $is_rejected{$user} = $status == -EAGAIN();
      syswrite $peer, pack "a104", $result;
    }
    next if !$has_request;
    recv $peer, my $request, 184, MSG_WAITALL;
    last if !$request;
    my ($what, $flags, $user) = unpack "x12 C x7 L x56 Q", $request;
    ($is_new{$user}, $is_rejected{$user}) = (!($flags & CONVERT), 0) if $what == LOCK;
    my $answer = 0;
    if ($own{$what}) { $own{$what}->() }
    # The ID of a rejected lock is free. If a lock of another node has it by now, a cancel crashes Linux.
    # A rejection that arrives after the loop above can still do so.
    elsif ($is_new{$user} && $is_rejected{$user}) { $answer = -ENOENT() }
    else { $answer = ask($dlm, $request) }
    syswrite $peer, pack "l x100", $answer;
  }
}
PERL
}

agree() { # story: random requests of two nodes have the results of the lock engine; with daemons killed, no grants conflict (6.12: in the kernels' tables)
	test_devices 'Device_(Agrees|Restarts)'
	[[ $MASTER != servers ]] || test_devices 'Device_(Agrees|Restarts)' -inodes
	not_fenced
}

granted() { # story: between two node daemons, a try from PR to CW is refused while another node has PR, and locks survive a cancel
	test_devices 'Device_(Try|Cancel|CancelWithoutMode)BetweenDaemons'
}

# mixed_io prints a program that reads and writes one file with and without O_DIRECT, until /run/stop exists. Each node counts in a block
# of its own: it reads there what it has written, and never an older number than before in that of the other one. OCFS2 makes other
# nodes drop their caches before a direct write, not after it, so there a cached read is compared only with the cached reads before it.
mixed_io() {
	cat <<'PERL'
use Fcntl qw(:DEFAULT O_DIRECT);
my ($user, $own, $in_cache, @seen) = (shift, $ENV{NODE} - 1, 0, 0, 0);
sysopen my $cached, "/$user/image", O_RDWR or die $!;
sysopen my $direct, "/$user/image", O_RDWR | O_DIRECT or die $!;
open my $noted, ">", "/share/mixed.$user.$ENV{NODE}" or die $!;
my $buffer = "x" x 16384;
vec($buffer, 0, 8) = 0; # from here on it stays at its address
my $at = -unpack("Q", pack "p", $buffer) % 4096;
for (my $i = 1; !-e "/run/stop"; $i++) {
  my $file = rand() < 0.5 ? $cached : $direct;
  if (rand() < 0.2) {
    substr $buffer, $at, 4, pack "N", ++$seen[$own];
    sysseek $file, 4096 * $own, 0;
    syswrite($file, $buffer, 4096, $at) == 4096 or die "write: $!";
  } else {
    sysseek $file, 0, 0;
    sysread($file, $buffer, 8192, $at) == 8192 or die "read: $!";
    my @now = unpack "x$at N x4092 N", $buffer;
    my ($other, $may_lag) = ($now[1 - $own], $user eq "ocfs2" && $file == $cached);
    $now[$own] == $seen[$own] && $other >= ($may_lag ? $in_cache : $seen[1 - $own]) or die "$user: read @now after @seen";
    $in_cache = $other if $may_lag;
    $seen[1 - $own] = $other if $other > $seen[1 - $own];
  }
  syswrite $noted, ".";
  select undef, undef, undef, 0.01;
}
PERL
}

mixed_count() { stat -c %s "$dir/mixed.$1.$2" 2>/dev/null || echo 0; } # USER N
has_mixed() { (($(mixed_count "$1" "$2") >= $3)); }

# convert_between_daemons FILE: both nodes have read a file through the cache, and then read it with O_DIRECT. On GFS2 these conversions
# wait for each other, and that of node 1 has no reply when its daemon is killed.
convert_between_daemons() {
	local read="dd if=$1 of=/dev/null bs=4k iflag=direct status=none" before n
	before=$(starts 1)
	for n in 1 2 1 2; do on "$n" "cat $1 >/dev/null"; done
	on 1 "kill -STOP \$(</run/gulm/pid); rm -f /run/read; ($read; echo \$? >/run/read) & pause 1"
	on 2 "rm -f /run/read; ($read; echo \$? >/run/read) & pause 1"
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	each "1 2" 'until [[ -s /run/read ]]; do pause 0.1; done; exit $(</run/read)'
}

direct() { # story: two nodes use one file with and without O_DIRECT, while their daemons are killed 20 times
	local index kill victims before n u
	file_systems_only || return 0
	index=$(commit_index)
	mixed_io >"$dir/mixed.pl"
	rm -f "$dir"/mixed.*.*
	use 1 2
	for u in "${users[@]}"; do
		on 1 "head -c 8192 /dev/zero >/$u/image && sync /$u/image"
		convert_between_daemons "/$u/image"
		each "1 2" "touch /run/writing.mixed$u
			(perl /share/mixed.pl $u >>/share/mixed\$NODE.log 2>&1 || touch /run/failed; rm /run/writing.mixed$u) &"
	done
	for ((kill = 0; kill < 20; kill += ${#victims[@]})); do
		victims=($((1 + kill % 2)))
		((kill % 5 != 3)) || victims=(1 2)
		before=(0 "$(starts 1)" "$(starts 2)")
		each "${victims[*]}" kill_daemon
		for n in "${victims[@]}"; do soon 60 started "$n" $((before[n] + 1)); done
		for u in "${users[@]}"; do
			for n in 1 2; do soon 60 has_mixed "$u" "$n" $(($(mixed_count "$u" "$n") + 3)); done
		done
	done
	step "$(cat "$dir"/noded[12].log | grep -c 'waiting in a weaker mode' || true) conversions have met a deadlock after a restart"
	check "failed nodes" "" "$(failures "$index")"
	finish 1 2
}

turns() { # story: two nodes call flock without waiting, each after the other one has unlocked
	local refused u
	file_systems_only || return 0
	cat >"$dir/turns.pl" <<'PERL'
use Fcntl ":flock"; use IO::Socket::INET;
open my $file, ">>", shift or die $!;
my ($peer, $refused) = (undef, 0);
if ($ENV{NODE} == 1) { $peer = IO::Socket::INET->new(Listen => 1, LocalPort => 4001, ReuseAddr => 1)->accept }
else { select undef, undef, undef, 0.1 until $peer = IO::Socket::INET->new("10.9.0.1:4001"); syswrite $peer, "." }
for (1 .. 100) {
  sysread $peer, my $token, 1 or die "the other node has ended";
  if (flock $file, LOCK_EX | LOCK_NB) { flock $file, LOCK_UN } else { $refused++ }
  syswrite $peer, ".";
}
print "$refused\n";
PERL
	use 1 2
	for u in "${users[@]}"; do
		on 1 "touch /$u/turns" # on OCFS2, open fails with EEXIST if another node creates the file at the same time
		refused=$(limit=300 each "1 2" "perl /share/turns.pl /$u/turns" | awk '{ sum += $1 } END { print sum }')
		step "$u: $refused of 200 refused"
		[[ $MASTER != servers ]] || check "$u: refused calls" 0 "$refused" # else it is up to Linux
		on 1 "flock /$u/turns -c 'touch /share/held.$u; until [ -e /share/tried.$u ]; do sleep 0.2; done' >/dev/null 2>&1 &"
		soon 60 test -e "$dir/held.$u"
		! on 2 "flock -n /$u/turns true" || die "$u: both nodes hold the lock"
		touch "$dir/tried.$u"
		on 2 "flock /$u/turns true"
	done
	finish 1 2
}

# other_user prints a program that does as an ordinary user what only the kernel or the daemon may do. It fails if it succeeds.
other_user() {
	cat <<'PERL'
use IO::Select; use IO::Socket::INET;
my ($what, $space) = @ARGV;
my %master = (LocalAddr => "127.71.0.9", PeerAddr => "127.71.0.1:21064", Timeout => 2);
if ($what eq "connect") { # to the master, and as the master to the kernel
  die "connected to the master" if IO::Socket::INET->new(%master);
  die "connected to the kernel" if IO::Socket::INET->new(%master, LocalAddr => "127.71.0.1", PeerAddr => "127.71.0.2:21064");
} elsif ($what eq "port") { # to these addresses of nodes
  for my $address (@ARGV[1 .. $#ARGV]) {
    for my $protocol (6, 132) { # TCP and SCTP
      my ($error, $to) = Socket::getaddrinfo($address, 21064, { flags => Socket::AI_NUMERICHOST });
      socket my $socket, $to->{family}, SOCK_STREAM, $protocol or die "protocol $protocol: $!";
      $socket->blocking(0);
      connect $socket, $to->{addr} or $!{EINPROGRESS} or die "protocol $protocol has reached $address: $!";
      die "protocol $protocol has reached $address" if IO::Select->new($socket)->can_write(2); # also by a rejection
    }
  }
} elsif ($what eq "listen") {
  my $port = IO::Socket::INET->new(LocalAddr => "127.71.0.99:21064", Listen => 1) or die $!;
  print "listening\n"; close STDOUT;
  die "got a connection" if IO::Select->new($port)->can_read(5);
} elsif ($what eq "visit") { # root plays the kernel for that listener
  <STDIN> or die "nobody listens";
  die "connected to a user" if IO::Socket::INET->new(%master, PeerAddr => "127.71.0.99:21064");
} else {
  my $port = IO::Socket::INET->new(%master) or die "connect: $!";
  my $body = pack("l<18", 1, 0, 0, 900000, (0) x 9, -1, 5, 0, 0, 0) . "hello";
  syswrite $port, pack("V3 v C2", 0x30001, $space, 0, 16 + length $body, 1, 0) . $body;
  die "got an answer" if $what eq "request" && sysread $port, my $answer, 4096;
}
PERL
}

# unfiltered_are NODES: status says that exactly these have no packet filter.
unfiltered_are() {
	[[ $({ gulm status --json || true; } | jq -er '[.problems[] | select(.kind == "node_dlm_filter").node] | sort | join(" ")') == "$1" ]]
}

anyuser() { # story: an ordinary user reaches no DLM port, and faults of the packet filter stop no mount
	local as='setpriv --reuid=65534 --regid=65534 --clear-groups' run='perl /run/user.pl' unfiltered='node1 node2'
	local ports='port 10.9.0.1 10.9.0.2 10.9.1.1 10.9.1.2 127.0.0.1 ::1'
	other_user >"$dir/user.pl"
	on 1 'install -m 644 /share/user.pl /run/'
	soon 60 unfiltered_are ''
	use 1 2
	if on 1 'nft add table inet probe && nft delete table inet probe' >/dev/null; then
		unfiltered=''
		on 1 "modprobe sctp; until nft list table inet gulm_dlm; do sleep 0.5; done; $as $run $ports; ! $run port 10.9.1.2" >>"$dir/use.log"
		[[ $MASTER == nodes ]] || on 1 "$as $run connect; set -o pipefail; $as $run listen | $run visit"
		step "a firewall removes the rules"
		on 1 "nft flush ruleset; until nft list table inet gulm_dlm; do sleep 0.5; done; $as $run $ports" >>"$dir/use.log"
	else
		step "this kernel has no nftables for IP: only the faults of the packet filter are tested"
	fi
	soon 90 unfiltered_are "$unfiltered"

	step "a restart and a mount while nft hangs"
	on 1 'cp /usr/sbin/nft /run/nft; printf "#!/bin/sh\nsleep 25\n" >/run/hanging; chmod +x /run/hanging
		mount --bind /run/hanging /usr/sbin/nft; /run/nft flush ruleset; kill_daemon'
	goes_on 1 2
	finish 1 2
	on 1 kill_daemon
	use 1 2
	goes_on 1 2
	soon 90 unfiltered_are "${unfiltered:-node1}"
	! gulm status --check >/dev/null || die "status --check passes without the packet filter"
	[[ $MASTER == nodes ]] || poses_as_kernel

	on 1 'umount --lazy /usr/sbin/nft'
	soon 150 unfiltered_are "$unfiltered"
	goes_on 1 2
	not_fenced
	finish 1 2
}

# poses_as_kernel is the part of anyuser in which the master has to protect itself.
poses_as_kernel() {
	local space
	space=$(on 1 'cat /sys/kernel/dlm/*/id' | sed -n 1p)
	step "without the packet filter"
	on 1 "$as $run request $space
		$as unshare --user --map-root-user $run request $space
		kill -STOP \$(</run/gulm/pid); $as $run close $space; kill -CONT \$(</run/gulm/pid)"
	soon 30 grep 'only the kernel may use it.*user 65534' "$dir/noded1.log"
	goes_on 1 2
	check "locks of the user" "" "$(gulm locks | grep kernel/dbba0 || true)"
}
