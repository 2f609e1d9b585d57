# A broken path between two nodes while the members change, and the tools above the DLM.
# shellcheck shell=bash disable=SC2016,SC2034,SC2153,SC2154 # nodes expand the commands; other parts read $users and $limit, and set the rest

# expired_since INDEX prints the numbers of the nodes that have expired after this log entry.
expired_since() { failures "$1" | tr , '\n' | sed -n 's/.*node_expired node//p' | sort | xargs; }

# costs_node3 INDEX N...: since this log entry the path between nodes 1 and 3 has cost node 3, and only the nodes N have failed beside
# it. With MASTER=servers it costs nothing. Node 1 has all that the failed nodes had synced. It sets lost to them.
costs_node3() {
	local n since=$1
	shift
	lost=("$@")
	[[ $MASTER == servers ]] || lost+=(3)
	for n in "${lost[@]}"; do soon $((EXPIRY * 5 + 30)) is "$n" fenced; done
	((${#lost[@]} == 0)) || recovered 1 "${lost[@]}"
	goes_on 1
	! grep 'has to be fenced, too' "$dir"/noded?.log || die "a healthy node has asked for its fence"
	check "expired nodes" "${lost[*]}" "$(expired_since "$since")"
	isolated off 1 3
}

# finish_without_lost N...: finish for those of the nodes that still run. The others boot.
finish_without_lost() {
	local n left=()
	for n in "$@"; do [[ " ${lost[*]} " == *" $n "* ]] || left+=("$n"); done
	finish "${left[@]}"
	boot "${lost[@]}"
}

cutmount() { # story: the path between two nodes breaks, and a third one mounts
	local since limit=$((EXPIRY * 3 + 120))
	use 1 3
	goes_on 1 3
	since=$(commit_index)
	isolated on 1 3
	use 2
	costs_node3 "$since"
	goes_on 2
	finish_without_lost 1 2 3
}

# joins N prints how often the kernel of a node has begun to join a lockspace.
joins() { grep -ac 'joining the lockspace' "$dir/kernel$1.log" || true; }
has_joined() { (($(joins "$1") > $2)); }

blip() { # story: two nodes do not reach each other for most of the expiry time, while one of them mounts
	local since before mounting
	use 1
	since=$(commit_index) before=$(joins 2)
	isolated on 1 2
	use 2 &
	mounting=$!
	soon 60 has_joined 2 "$before"
	sleep $((EXPIRY * 3 / 5))
	isolated off 1 2
	wait "$mounting"
	goes_on 1 2
	check "failures" "" "$(failures "$since")"
	finish 1 2
}

together() { # story: two nodes mount and unmount again and again at the same time, while a third one writes
	local since
	use 1
	since=$(commit_index)
	limit=600 each "2 3" "for _ in {1..8}; do open ${users[*]} && close ${users[*]} || exit; done" >>"$dir/use.log"
	use 2 3
	goes_on 1 2 3
	check "failures" "" "$(failures "$since")"
	finish 1 2 3
}

cutumount() { # story: the path between two nodes breaks, a third one unmounts, and a node daemon is killed
	local since before limit=$((EXPIRY * 3 + 120))
	use 1 2 3
	on 2 stop
	since=$(commit_index) before=$(starts 1)
	isolated on 1 3
	on 2 "close ${users[*]}" >>"$dir/use.log" &
	sleep 3
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	wait $!
	costs_node3 "$since"
	lockspace_tool
	limit=30 on 2 'perl /share/space.pl create next; perl /share/space.pl remove next' # its kernel no longer waits for node 3
	touch "$dir/miscounted" # the unmount adds its files to the count during the replay, too early for init in machine.sh
	finish_without_lost 1 3
}

cutcrash() { # story: a node freezes, and then the path between the other two breaks
	local since
	use 1 2 3
	goes_on 1 2 3
	since=$(commit_index)
	signal STOP 2
	sleep $((EXPIRY / 2))
	isolated on 1 3
	costs_node3 "$since" 2
	finish_without_lost 1 2 3
}

slots() { # story: a node loses power while the kernels assign slots, which costs other nodes only with GFS2 and Cluster MD
	local user
	for user in "${users[@]}"; do fail_in_assignment "$user"; done
}

# stall_join N USER lets a node begin to use something, and prints the lockspace that it joins. Its daemon cannot start that lockspace
# until the file id is unmounted.
stall_join() {
	on "$1" "user=$2"'
		rm -f /run/opened
		kill -STOP "$(</run/gulm/pid)"
		(start "$user" && touch /run/opened) >>/share/use.log 2>&1 &
		until id=$(grep -slx 0 /sys/kernel/dlm/*/id); do pause 0.1; done
		mount --bind /dev/full "$id"
		kill -CONT "$(</run/gulm/pid)"
		basename "${id%/id}"'
}

# fail_in_assignment USER: node 2 fails while node 1 waits for the slot of node 3. With MASTER=servers the daemon of node 1 answers
# for node 3, so no user is left without slots.
fail_in_assignment() {
	local users=("$1") lost=(2) left=(1 3) limit=$((EXPIRY * 3 + 120)) before n since space
	if [[ $MASTER == nodes && $1 =~ gfs2|md ]]; then lost=(1 2) left=(3); fi
	use 1 2
	goes_on 1 2
	since=$(commit_index) before=$(starts 1)
	space=$(stall_join 3 "$1")
	soon 60 grep -q "$space/id: no space left" "$dir/noded3.log"
	[[ $MASTER == servers ]] || on 1 "until [[ \$(</sys/kernel/dlm/$space/recover_status) == 1 ]]; do pause 0.1; done"
	power_off 2
	on 3 "umount /sys/kernel/dlm/$space/id"
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	for n in "${lost[@]}"; do soon $((EXPIRY * 5 + 30)) is "$n" fenced; done
	on 3 'until [[ -e /run/opened ]]; do pause 0.1; done'
	recovered "${left[0]}" "${lost[@]}"
	goes_on "${left[@]}"
	check "$1: expired nodes" "${lost[*]}" "$(expired_since "$since")"
	((${#lost[@]} == 1)) || grep -q 'has to be fenced, too' "$dir/noded1.log" || die "node1 has not asked for its fence"
	boot "${lost[@]}"
	use "${lost[@]}" # a new member needs a slot
	finish 1 2 3
}

# has_group "NAME LOCKTYPE": node 1 sees this volume group.
has_group() { check "volume group" "$1" "$(on 1 'vgs --noheadings -o vg_name,vg_lock_type 2>/dev/null' | xargs)"; }

# last_host is the end of the story volumes: what needs the group for itself is rejected while node 2 has its lockspace, and works after.
last_host() {
	local command before
	on 1 lvm_open >>"$dir/use.log"
	on 2 lvm_open >>"$dir/use.log"
	for command in 'vgrename vg other' 'vgchange -y --locktype none vg' 'vgremove -f vg'; do
		on 1 "$command" >"$dir/refused.log" || true # vgrename exits with 0 even then
		grep -q 'not stopped on other hosts' "$dir/refused.log" || die "$command: $(<"$dir/refused.log")"
	done
	has_group "vg dlm"
	on 2 lvm_close
	has_group "vg dlm" # needs a lock, and so waits for the recovery
	on 1 'vgrename vg other && vgchange --lock-start other'
	has_group "other dlm"
	before=$(starts 1)
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	has_group "other dlm"
	on 1 'vgchange -y --locktype none other'
	on 1 'vgchange -y --locktype dlm other && vgchange --lock-start other && vgremove -f other'
	has_group ""
	on 1 'lvmlockctl --stop-lockspaces; while [[ -e /sys/kernel/dlm/lvm_global ]]; do pause 0.1; done' # vgremove has left the global one
	rm -f "$dir"/made.lvm "$dir"/written/lvm.*
}

# lockspace_tool writes space.pl, which creates a lockspace, removes it, tries to take a lock in it that outlasts the process (by default
# with the name x), or purges such locks of the node with a given number.
lockspace_tool() {
	cat >"$dir/space.pl" <<'PERL'
use Fcntl;
my ($how, $name, $what) = (@ARGV, "x");
my %command = (lock => 1, create => 4, remove => 5, purge => 6);
sysopen my $device, $how =~ /lock|purge/ ? "/dev/dlm_$name" : "/dev/dlm-control", O_RDWR or die "$name: $!";
my ($exclusive, $noqueue_persistent, $force) = (5, 0x81, 2);
my $parameters = $how eq "lock" ? pack "C2 x2 L3 Q7 x32 a*", $exclusive, length $what, $noqueue_persistent, 0, 0, 0, 0, 1, 1, 0, 0, 1, $what
  : $how eq "purge" ? pack "L2", $what, 0
  : $how eq "create" ? pack "L2 Z*", 0, 0, $name
  : pack "L2", $force, do { my $number = (stat "/dev/dlm_$name")[6]; $number & 0xff | $number >> 12 & 0xfff00 };
defined syswrite $device, pack "a184", pack("L3 C2 x2", 6, 0, 0, $command{$how}, 1) . $parameters or die "$how $name: $!";
if ($how eq "lock") { sysread $device, my $result, 200 or die $!; print unpack("x40 l", $result), "\n" }
PERL
}

names() { # story: two lockspaces with names of 64 bytes differ in the last one
	local long before
	long=$(printf 'n%.0s' {1..63})
	lockspace_tool
	each "1 2" "perl /share/space.pl create ${long}a; perl /share/space.pl create ${long}b"
	check "lock of node1" 0 "$(on 1 "perl /share/space.pl lock ${long}a")"
	before=$(starts 1)
	on 1 kill_daemon
	soon 60 started 1 $((before + 1))
	check "the same lock of node2" -11 "$(on 2 "perl /share/space.pl lock ${long}a")"
	check "lock of node2 in the other lockspace" 0 "$(on 2 "perl /share/space.pl lock ${long}b")"
	each "1 2" "perl /share/space.pl remove ${long}a; perl /share/space.pl remove ${long}b"
}

purge() { # story: a node purges the orphans of another one, among them a lock with an empty name
	local number name
	lockspace_tool
	each "1 2" "perl /share/space.pl create orphans"
	number=$(on 1 'cat "$(dirname "$(grep -lx 1 /sys/kernel/config/dlm/cluster/comms/*/local)")/nodeid"')
	for name in x "''"; do
		check "lock $name of node1" 0 "$(on 1 "perl /share/space.pl lock orphans $name")"
		check "lock $name of node2" -11 "$(on 2 "perl /share/space.pl lock orphans $name")"
	done
	on 2 "perl /share/space.pl purge orphans $number"
	for name in x "''"; do on 2 "until [[ \$(perl /share/space.pl lock orphans $name) == 0 ]]; do pause 0.5; done"; done
	each "1 2" "perl /share/space.pl remove orphans"
}

udev() { # story: udev has the rules of dlm_controld, and is late for a lockspace that is removed and created again
	local p debs=(udev dlm-controld libkmod2)
	rm -rf "$dir/download"
	download "${debs[*]}"
	for p in "${debs[@]}"; do dpkg -x "$DEBS/$p"_*.deb "$dir/udev"; done
	mkdir -p "$dir/udev/rules"
	cp deploy/package/udev/70-gulm-dlm.rules "$(find "$dir/udev" -name 51-dlm.rules -not -path '*/rules/*')" "$dir/udev/rules/"
	lockspace_tool
	on 1 "mv /dev/misc /dev/misc.before; $(sed -n 's|^ExecStartPre=-\(.* /dev/misc\)$|\1|p' deploy/package/systemd/gulm_noded.service)"
	on 1 'export PATH=$PATH:/share/udev/bin LD_LIBRARY_PATH=/share/udev/usr/lib/x86_64-linux-gnu
		mkdir -p /run/udev/rules.d && cp /share/udev/rules/* /run/udev/rules.d/
		(exec -a systemd-udevd udevadm --daemon) >/share/udev.log 2>&1
		trap "udevadm control --exit; rm -r /dev/misc /run/udev; mv /dev/misc.before /dev/misc" EXIT
		udevadm trigger --action=add --sysname-match="dlm*"
		perl /share/space.pl create late && udevadm settle
		pkill -STOP -f ^systemd-udevd
		perl /share/space.pl remove late && perl /share/space.pl create late
		pkill -CONT -f ^systemd-udevd && udevadm settle
		stat -c "%F %a" /dev/misc/dlm_late /dev/misc/dlm-monitor >/share/udev/devices
		perl /share/space.pl remove late'
	check "devices" "character special file 660 character special file 600" "$(xargs <"$dir/udev/devices")"
}
