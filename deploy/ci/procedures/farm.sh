# The cluster of procedures.sh: its machines, its history, and what every story checks.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir, bin and source

declare -A number

# ssh [root@]MACHINE COMMAND...
ssh() (
	init=$(<"$dir/power/${1#root@}")
	# Like a real login, it is in a cgroup of the machine. The node daemon rejects a job whose cgroup it cannot see.
	[[ -z $cgroups ]] || echo "$BASHPID" >"${cgroups%/*}$(sed -n 's/^0:://p' "/proc/$init/cgroup")/cgroup.procs" || exit
	exec nsenter --target "$init" --mount --uts --net --pid --cgroup --root env -i -C /root PATH="$system_path" bash -c "${*:2}"
)

# new_disk NAME gives a machine this one's root with the packages' files, and keeps all changes apart. Its hardware is new too.
new_disk() {
	local root=$dir/$1/root layers
	layers=$(mktemp -d "$dir/layers.XXXXXX")
	mkdir -p "$root" "$layers"/{upper,work}
	mount -t overlay overlay -o "lowerdir=/,upperdir=$layers/upper,workdir=$layers/work" "$root"
	rm -rf "$root"/etc/{gulm,resolv.conf} "$root"/var/lib/gulm*
	mkdir -p "$root/etc/gulm" "$root/sys/class/dmi/id"
	cat /proc/sys/kernel/random/uuid >"$root/sys/class/dmi/id/product_uuid"
	ln -sf /power/bin/{lock_gulmd,gulm_noded,gulm_tool} "$root/usr/sbin/"
	cp "$source/deploy/ci/procedures/systemctl" "$root/usr/local/sbin/"
	cp "$source/deploy/ci/procedures/fence_rack" "$root/usr/sbin/"
	cp "$source"/deploy/package/systemd/{lock_gulmd,gulm_noded}.service "$root/etc/"
	chroot "$root" sh <"$source/deploy/package/scripts/account.sh"
}

# wire NAME PORT connects a machine to an outlet.
wire() { echo "${number[$1]} $1" >"$dir/power/outlet-$2"; }

# new_machine NAME N has the address 192.0.2.N and the outlet N.
new_machine() {
	number[$1]=$2
	new_disk "$1"
	plug_in "$1" "$2"
	wire "$1" "$2"
}

# power on|off NAME... switches all of them at once.
power() {
	local name
	for name in "${@:2}"; do echo "$1" >"$dir/power/${number[$name]}"; done
	for name in "${@:2}"; do soon 30 grep -x "$1" "$dir/power/${number[$name]}.is"; done
}

# destroy NAME... powers machines off and wipes their disks: their outlets still switch, but start nothing.
destroy() {
	local name
	power off "$@"
	for name; do
		umount --lazy "$dir/$name/root"
		new_disk "$name"
	done
}

reinstall() {
	destroy "$@"
	power on "$@"
}

# readdress NAME ADDRESS
readdress() {
	ip -n "$1" address flush dev eth0
	ip -n "$1" address add "$2/24" dev eth0
}

join() {
	local name
	for name; do ssh "$name" gulm_tool join - <"$name.bundle"; done
}

# eventually COMMAND... is like soon, but leaves the CPUs to the cluster.
eventually() {
	local end=$((SECONDS + 180))
	until "$@" >"$dir/last" 2>&1; do
		((SECONDS < end)) || die "not in time: $*: $(<"$dir/last")"
		sleep 1
	done
}

# shows PATTERN COMMAND...
shows() { { COLUMNS=100000 "${@:2}" 2>&1 || true; } | grep -E "$1"; }

# healthy NODE... waits until these nodes get locks, the cluster has no problem, and every fence device accepts its password.
healthy() {
	local name
	for name; do eventually ssh "$name" gulm_tool run --wait 3s --lock "probe-$name" -- true; done
	eventually gulm_tool fence rehearse
	eventually gulm_tool status --check
}

# fenced prints the machines whose outlets were switched off since the history ended.
fenced() { sed -n 's/^off //p' "$dir/power/switched" | sort -u | xargs; }

prepare_first_day() {
	cp -r "$bin" "$dir/power/bin"
	echo first-password >"$dir/power/password"
	install -m 666 /dev/null "$dir/power/switched"
	cd "$dir" || exit
}

# first_day ARGUMENT... creates the cluster, and enters the operator's directory.
first_day() {
	prepare_first_day
	gulm_tool init farm --device rackpdu agent=fence_rack proves=power password_file="$dir/power/password" "$@"
	cd farm || exit
}

# live_history leaves the quick start's three machines and the node fs4. Nothing of the first day's fence configuration fits fs4 any
# more: its first outlet powers the machine "other", which is not in the cluster.
live_history() {
	local n
	step "history"
	for n in 1 2 3; do new_machine "lk$n" "$n"; done
	first_day lk1 192.0.2.1 --fence rackpdu port=1 lk2 192.0.2.2 --fence rackpdu port=2 lk3 192.0.2.3 --fence rackpdu port=3
	join lk1 lk2 lk3
	healthy lk1 lk2 lk3

	new_machine fs4 4
	gulm_tool node add fs4 192.0.2.4 --fence rackpdu port=4 --yes
	join fs4

	destroy lk3
	eventually grep -x on "$dir/power/3.is" # the end of its fence
	gulm_tool cert issue --replace server/lk3 node/lk3
	join lk3
	eventually gulm_tool server replace lk3 --yes

	gulm_tool cert renew --all
	join lk1 lk2 lk3 fs4
	healthy lk1 lk2 lk3 fs4
	gulm_tool state save "$dir/outdated.state"
	cp -a . "$dir/outdated"

	new_machine other 9
	wire other 4
	wire fs4 6
	echo second-password >"$dir/power/password"
	sed -i -E 's/(port *= *"?)4\b/\16/' nodes.ccs
	sed -i -E 's/(password *= *)"[^"]*"/\1"second-password"/' fence.ccs
	gulm_tool config apply . --yes
	healthy fs4
	: >"$dir/power/switched"
}

# start_holder runs a job on fs4 that writes to the shared disk until its machine loses power, whatever it is told.
start_holder() {
	: >"$dir/power/disk"
	ssh fs4 "setsid --fork gulm_tool run --lock db -- sh -c 'trap \"\" TERM; until [ -e /run/enough ]; do echo old \$GULM_TOKEN >>/power/disk; sleep 0.1; done' &>/dev/null"
	eventually grep old "$dir/power/disk"
}

stop_holder() {
	ssh fs4 touch /run/enough
	eventually ssh fs4 gulm_tool run --wait 3s --lock db -- true
	ssh fs4 rm /run/enough
}

wrote_since() { (($(wc -l <"$dir/power/disk") > $1)); }

holder_writes() { soon 20 wrote_since "$(wc -l <"$dir/power/disk")"; }

# holder_undisturbed checks that it still writes under its lock.
holder_undisturbed() {
	holder_writes
	check "exit status of a second job" 124 "$(ssh fs4 'gulm_tool run --wait 0 --lock db -- true; echo $?')"
}

# start_rival asks for the holder's lock on lk1 at every moment of a procedure, also across reboots.
start_rival() {
	until ssh lk1 "gulm_tool run --wait 5s --lock db -- sh -c 'for i in \$(seq 20); do echo new \$GULM_TOKEN >>/power/disk; sleep 0.1; done'"; do
		sleep 1
	done &>/dev/null && touch "$dir/rival-done" &
}

# rival_took_over checks that the two never wrote at once.
rival_took_over() {
	eventually rm "$dir/rival-done"
	check "writes of the old holder after the first of the new one" 0 "$(sed -n '/new/,$p' "$dir/power/disk" | grep -c old)"
	[[ $(fenced) != *other* ]] || die "a machine outside the cluster was fenced"
}

token_has_risen() {
	local old new
	old=$(sed -n '1s/^old //p' "$dir/power/disk") new=$(sed -n '$s/^new //p' "$dir/power/disk")
	((new > old)) || die "the fencing token went from $old to $new"
}
