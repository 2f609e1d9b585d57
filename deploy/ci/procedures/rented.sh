# The stories of machines whose names and addresses belong to a provider.
# shellcheck shell=bash disable=SC2016,SC2029,SC2154 # procedures.sh sets dir; the machines expand commands

# rent creates a leases-only cluster, and enters the operator's directory.
rent() {
	local n
	for n in 1 2 3; do new_machine "lk$n" "$n"; done
	cp -r "$bin" "$dir/power/bin"
	: >"$dir/power/switched"
	cd "$dir" || exit
	gulm_tool init farm --leases-only lk1 192.0.2.1 lk2 192.0.2.2 lk3 192.0.2.3
	cd farm || exit
}

runs_jobs() {
	local name
	for name; do eventually ssh "$name" gulm_tool run --wait 3s --lock "probe-$name" -- true; done
	eventually gulm_tool status --check
}

story_rented() { # the run directory of a node fills; a lock server gets other host names
	local name
	rent
	join lk1 lk2 lk3
	runs_jobs lk1 lk2 lk3

	step "no space, then no inodes"
	ssh lk3 'mount -o remount,size=1m,nr_inodes=200 /run; ! cat /dev/zero >/run/fill'
	frees_until_healthy 'is full' 'truncate -s -4096 /run/fill'
	ssh lk3 'rm /run/fill; while mktemp /run/fill.XXXX; do :; done >/dev/null'
	frees_until_healthy 'is out of inodes' 'set -- /run/fill.*; rm $1'
	ssh lk3 'rm /run/fill.*'

	for name in ip-192-0-2-2 lk1; do
		step "lk2 is renamed to $name"
		ssh lk2 "systemctl stop gulm_noded lock_gulmd; rm -r /run/lock_gulmd; hostname $name; hostname >/etc/hostname"
		ssh lk2 'lock_gulmd --check >/dev/null && systemctl start --no-block lock_gulmd gulm_noded'
		runs_jobs lk2
	done
}

# frees_until_healthy TEXT COMMAND repeats a command that frees a little. As long as jobs fail, they and status must name the cause.
frees_until_healthy() {
	local said="lk3 reports: run directory /run/gulm: its file system $1"
	eventually shows "$said" gulm_tool status
	! gulm_tool status --check || die "status --check passes"
	until ssh lk3 COLUMNS=1000 gulm_tool run --wait 10s --lock full -- true 2>"$dir/error"; do
		tail -n 1 "$dir/error" | grep 'is full: delete other files' || die "no remedy: $(<"$dir/error")"
		sleep 5 # for a new report
		eventually shows "$said" gulm_tool status
		ssh lk3 "$2"
	done
	eventually gulm_tool status --check
}

# behind_nat NAME N leaves a machine only a private address, in a network of its own. This host is the router.
behind_nat() {
	ip link set dev "$1" nomaster
	ip address add "10.0.$2.1/24" dev "$1"
	readdress "$1" "10.0.$2.2"
	ip -n "$1" route add default via "10.0.$2.1"
	nft -f - <<-RULES
		table ip $1 {
			chain inbound { type nat hook prerouting priority -100; iifname != "$1" ip daddr 192.0.2.$2 dnat to 10.0.$2.2; }
			chain operator { type nat hook output priority -100; ip daddr 192.0.2.$2 dnat to 10.0.$2.2; }
			chain outbound { type nat hook postrouting priority 100; ip saddr 10.0.$2.2 snat to 192.0.2.$2; }
		}
	RULES
}

story_nat() { # all machines are behind 1:1 NAT, and none reaches its own public address through the router
	local n
	rent
	echo 1 >/proc/sys/net/ipv4/ip_forward
	for n in 1 2 3; do behind_nat "lk$n" "$n"; done
	shows NAT join lk1 lk2 lk3
	eventually shows 'runs already' gulm_tool status
	eventually grep 'behind 1:1 NAT' "$dir/power/lk1-lock_gulmd.log"

	for n in 1 2 3; do ssh "lk$n" "$(blocks "$source/deploy/docs/networking.md" 'Lock servers behind NAT' 1 | sed "s/192.0.2.1/192.0.2.$n/")"; done
	runs_jobs lk1 lk2 lk3
	for n in 1 2 3; do
		eventually ssh "lk$n" gulm_tool status --check
		ssh "lk$n" systemctl stop lock_gulmd
		eventually ssh "lk$n" gulm_tool run --wait 3s --lock outage -- true
		ssh "lk$n" systemctl start lock_gulmd
		runs_jobs "lk$n"
	done
}
