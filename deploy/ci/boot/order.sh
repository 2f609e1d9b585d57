# What must not wait for its turn in systemd's order: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2016 # machines.sh sets them; commands are expanded in the machines

alone() {
	step "alone: root logs in to a machine whose node daemon cannot start"
	on fs1 'cp /etc/gulm/gulm_noded.toml /root/ && echo [ >>/etc/gulm/gulm_noded.toml'
	everywhere on 'systemctl poweroff'
	everywhere is_off
	power_on fs1
	root_logs_in fs1
	on fs1 'cp /root/gulm_noded.toml /etc/gulm/ && systemctl poweroff'
	is_off fs1

	step "alone: root logs in without quorum, and restarts the node daemon"
	power_on fs1
	root_logs_in fs1
	on fs1 'systemctl restart --no-block gulm_noded'
	sleep 100 # longer than systemd's default timeouts
	check "units that need the cluster" "inactive inactive inactive" "$(on fs1 'systemctl is-active data.mount writer remote-fs.target' | xargs)"

	step "alone: the others boot"
	power_on fs2 fs3 "${dedicated[@]}"
	each writes
	fenced
}

# root_logs_in MACHINE: at the console and by ssh.
root_logs_in() {
	answer "$1" 'login:' root
	answer "$1" 'Password:' "$password"
	answer "$1" "root@$1" 'echo "console of $(whoami)"; exit'
	soon 120 grep -aq 'console of root' "$dir/$1.screen"
	check "user of an ssh session" root "$(on "$1" "systemctl start ssh && ssh -n -o BatchMode=yes $1 whoami")"
	on "$1" '[[ ! -e /run/nologin ]]' || die "other users cannot log in"
}

answer() { # MACHINE PROMPT LINE
	soon 300 grep -aq "$2" "$dir/$1.screen"
	sleep 2 # getty discards early input
	echo "$3" >"$dir/$1.keyboard"
}

crash() {
	local signal server=${servers[1]}
	step "crash: the node daemon crashes twice and hangs, while a service that is ordered after it stops"
	slow_service fs2 gulm_noded
	on fs2 'systemctl stop --no-block slow'
	for signal in KILL KILL STOP; do comes_back fs2 gulm_noded $signal; done
	on fs2 'touch /run/finish; while [[ -e /run/systemd/transient/slow.service ]]; do sleep 1; done'
	each writes

	step "crash: so does a lock server, twice"
	slow_service "$server" lock_gulmd
	on "$server" 'systemctl stop --no-block slow'
	for signal in KILL KILL; do comes_back "$server" lock_gulmd $signal; done
	on "$server" 'touch /run/finish; while [[ -e /run/systemd/transient/slow.service ]]; do sleep 1; done'
	each writes

	step "crash: the node daemon crashes twice during a shutdown, before the unmount"
	: >"$dir/fs2.log"
	on fs2 "echo 'for i in 1 2; do kill -KILL \$(cat /run/gulm/pid); sleep $EXPIRY; done' >/run/crash &&
		systemd-run -q -p After=writer.service -p TimeoutStopSec=infinity -p 'ExecStop=/bin/sh /run/crash' sleep infinity && systemctl poweroff"
	is_off fs2
	in_order fs2
	grep -aq 'gulm_noded.*node logged out' "$dir/fs2.log" || die "the node has not logged out"
	power_on fs2
	each writes
	fenced
}

# slow_service MACHINE DAEMON starts a service after the daemon. Its stop lasts until /run/finish exists.
slow_service() {
	on "$1" "rm -f /run/finish && systemd-run -q --unit slow -p After=$2.service -p TimeoutStopSec=infinity \
		-p 'ExecStop=/bin/sh -c \"until test -e /run/finish; do sleep 3; done\"' sleep infinity"
}

comes_back() { # MACHINE DAEMON SIGNAL
	limit=120 on "$1" "old=\$(systemctl show -P MainPID $2) && systemctl kill --kill-who=main -s $3 $2 &&
		until [[ ! -e /proc/\$old ]] && systemctl -q is-active $2; do sleep 1; done"
}
