# The stories of deploy/docs/maintenance.md. Planned work fences no machine, and lets no watchdog fire.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir and source
# shellcheck disable=SC2029 # the commands for ssh are built here

# watched_cluster starts four machines. The watchdog of fs4 is a named pipe, whose bytes are kept in /power/fed.
watched_cluster() {
	four_machines 192.0.2.3
	add_watchdog
	join lk1 lk2 lk3 fs4
	healthy lk1 lk2 lk3 fs4
}

add_watchdog() {
	mkfifo "$dir/power/watchdog"
	cat <>"$dir/power/watchdog" >"$dir/power/fed" &
	echo 'watchdog = "/power/watchdog"' | ssh fs4 'cat >/etc/gulm/gulm_noded.toml'
}

watchdog_is_disarmed() { [[ $(tail -c 1 "$dir/power/fed") == V ]]; }

watchdog_has_starved() { grep -q 'watchdog is not fed' "$dir/power/fs4-gulm_noded.log"; }

nothing_was_reset() {
	check "fenced machines" "" "$(fenced)"
	! watchdog_has_starved || die "the watchdog of fs4 was not fed"
}

# cables up|down NAME...
cables() {
	local name
	for name in "${@:2}"; do ip link set dev "$name" "$1"; done
}

# outlast_expiry takes long enough for a silent machine to be fenced.
outlast_expiry() { sleep 15; }

await_servers() {
	local name
	for name; do eventually shows "^$name .*(master|standby)" gulm_tool server list; done
}

await_nodes() {
	local name
	for name; do eventually ssh "$name" gulm_tool run --wait 3s --lock "back-$name" -- true; done
}

# switch_outage disconnects all machines. lk3 returns last, so that a master misses it.
switch_outage() {
	cables down lk1 lk2 lk3 fs4
	outlast_expiry
	cables up lk1 lk2 fs4
	await_servers lk1 lk2
	outlast_expiry
	cables up lk3
	await_servers lk1 lk2 lk3
}

story_node() { # a machine is logged out, stays off for a while, and returns
	watched_cluster
	start_holder
	follow maintenance.md 'Maintain a node' 1
	follow maintenance.md 'Maintain a node' 2
	shows 'logged out' gulm_tool nodeinfo lk2
	power off lk2
	outlast_expiry
	power on lk2
	follow maintenance.md 'Maintain a node' 3
	eventually follow maintenance.md 'Maintain a node' 4
	healthy lk2
	holder_undisturbed
	nothing_was_reset
}

# two_systemd_machines starts the lock server lk1 and the node fs4, which have not joined yet.
two_systemd_machines() {
	new_systemd_machine lk1 1
	new_systemd_machine fs4 4
	first_day --lock-servers lk1 lk1 192.0.2.1 --fence rackpdu port=1 fs4 192.0.2.4 --fence rackpdu port=4
}

# next_machine_may_follow runs the check between two reboots for fs4.
next_machine_may_follow() { eval "$(blocks "$source/deploy/docs/maintenance.md" 'Maintain a node' 4 | sed s/lk2/fs4/g)"; }

story_reboot() { # the check between two reboots waits for a node that is no lock server
	local waiting
	two_systemd_machines
	join lk1 fs4
	healthy lk1 fs4
	next_machine_may_follow

	step "fs4 shuts down, and an application delays that"
	ssh fs4 "systemd-run --unit slow -p After=gulm_noded.service -p 'ExecStop=sh -c \"until [ -e /power/stopped ]; do sleep 0.2; done\"' sleep infinity"
	ssh fs4 systemctl start --no-block --job-mode replace-irreversibly poweroff.target
	! next_machine_may_follow || die "the check passes while fs4 shuts down"
	touch "$dir/power/stopped"
	soon 45 has_shut_down fs4
	eventually gulm_tool status --check
	! next_machine_may_follow || die "the check passes while fs4 is down"

	step "fs4 boots without its network"
	power off fs4
	cables down fs4
	power on fs4
	eventually prints activating property fs4 gulm_noded ActiveState
	next_machine_may_follow && touch "$dir/passed" &
	waiting=$!
	sleep 10
	[[ ! -e $dir/passed ]] || die "the check passes before fs4 has logged in"
	cables up fs4
	wait "$waiting" || eventually next_machine_may_follow
	ssh fs4 gulm_tool run --wait 0 --lock back -- true
	check "fenced machines" "" "$(fenced)"
}

# maintain HOST N runs a block of the maintenance of a node.
maintain() { eval "$(blocks "$source/deploy/docs/maintenance.md" 'Maintain a node' "$2" | sed "s/lk2/$1/g")"; }

# one_period HOST... makes cron due on these hosts, of which exactly one must run the job.
one_period() {
	local host before runs=()
	before=$(wc -l <"$dir/power/periods")
	for host; do
		run_cron "$host" &
		runs+=($!)
	done
	for host in "${runs[@]}"; do wait "$host"; done
	check "runs in this period" $((before + 1)) "$(wc -l <"$dir/power/periods")"
	check "mail from cron" "" "$(cat "$dir"/power/*.mail)"
	eventually gulm_tool end-hold report
}

story_drain() { # the maintenance of three hosts moves a service at most twice, and no cron run fails or is missed
	local host others
	job_cluster fencing
	: >"$dir/power/periods"
	for host in "${hosts[@]}"; do
		# shellcheck disable=SC2016 # for the job
		printf '#!/bin/bash\necho "$HOSTNAME" >>/power/periods\n' | ssh "$host" 'cat >/usr/local/bin/report'
		ssh "$host" "sed -i 's|gulm_tool run .*|& \|\| echo failed|' /etc/cron.d/report"
	done
	start_worker

	for host in "${hosts[@]}"; do
		step "$host is maintained"
		read -ra others <<<"${hosts[*]/$host/}"
		maintain "$host" 1
		shows "drained.*$host" gulm_tool status
		one_period "${hosts[@]}"
		maintain "$host" 2
		one_period "${hosts[@]}"
		shut_down "$host"
		power on "$host"
		eventually maintain "$host" 3
		one_period "${hosts[@]}"
		writes_on worker "${others[0]}|${others[1]}"
		check "runs on the drained host" 0 "$(count "$host" tail -n 3 "$dir/power/periods")"
		eventually maintain "$host" 4
		one_worker
	done
	(($(runs worker) <= 3)) || die "the service has run $(runs worker) times"

	step "the service moves to the last host in the queue"
	host=$(gulm_tool locks worker | awk '$1 == "waiting" { host = $2 } END { print host }')
	gulm_tool end-job --lockspace services --to "$host" worker
	eventually writes_on worker "$host"
	no_overlap
	check "fenced machines" "" "$(fenced)"
}

# sleeps HOST prints the kinds of sleep that systemd carries out. logind starts the same targets.
sleeps() {
	local kind
	: >"$dir/power/slept"
	for kind in suspend hibernate hybrid-sleep suspend-then-hibernate; do
		ssh "$1" "systemctl reset-failed; systemctl start $kind.target" 2>/dev/null || true
		eventually prints inactive property "$1" sleep.target ActiveState
	done
	xargs <"$dir/power/slept"
}

story_sleep() { # a machine cannot sleep while its watchdog is armed
	local all="suspend hibernate hybrid-sleep suspend-then-hibernate" run_dir
	two_systemd_machines
	add_watchdog
	join lk1 fs4
	healthy lk1 fs4
	check "sleep without a watchdog" "$all" "$(sleeps lk1)"

	for run_dir in /run/gulm /run/other; do
		step "the run directory is $run_dir"
		ssh fs4 "systemctl stop gulm_noded; echo 'run_dir = \"$run_dir\"' >>/etc/gulm/gulm_noded.toml; systemctl start gulm_noded"
		check "sleep with an armed watchdog" "" "$(sleeps fs4)"

		# ExecStartPre= runs after the old process has exited, and before the next one takes over.
		ssh fs4 "mkdir -p /run/systemd/system/gulm_noded.service.d; cd /run/systemd/system/gulm_noded.service.d
			printf '[Service]\nExecStartPre=-systemctl start suspend.target\n' >gap.conf; systemctl daemon-reload; systemctl restart gulm_noded
			rm gap.conf; systemctl daemon-reload"
		check "sleep during a restart" "" "$(<"$dir/power/slept")"
		check "sleep after a restart" "" "$(sleeps fs4)"

		ssh fs4 "systemctl stop gulm_noded; sed -i /^run_dir/d /etc/gulm/gulm_noded.toml"
		soon 10 watchdog_is_disarmed
		check "sleep after the logout" "$all" "$(sleeps fs4)"
	done
	check "rejections in the journal" 18 "$(count 'must not sleep' journal fs4 --identifier sh)"
	check "fenced machines" "" "$(fenced)"
}

story_switch() { # the only switch is replaced while the nodes stay logged in
	watched_cluster
	start_holder
	follow maintenance.md 'Maintain a switch' 1
	shows 'suspended for a pause' gulm_tool nodeinfo fs4
	switch_outage
	follow maintenance.md 'Maintain a switch' 2
	await_nodes lk1 lk2 lk3 fs4
	follow maintenance.md 'Maintain a switch' 3
	follow maintenance.md 'Maintain a switch' 4
	healthy lk1 lk2 lk3 fs4
	holder_undisturbed
	nothing_was_reset

	step "after the resume an outage starves the watchdog again"
	cables down lk1 lk2 lk3 fs4 # without quorum, no fence comes first
	soon 60 watchdog_has_starved
}

story_poweroff() { # the whole cluster is stopped, and its last server returns late
	watched_cluster
	follow maintenance.md 'Stop the whole cluster' 1
	soon 10 watchdog_is_disarmed
	follow maintenance.md 'Stop the whole cluster' 2
	power off lk1 lk2 lk3 fs4
	power on fs4 lk1 lk2
	await_servers lk1 lk2
	outlast_expiry
	power on lk3
	await_servers lk1 lk2 lk3
	await_nodes lk1 lk2 lk3 fs4
	follow maintenance.md 'Start the whole cluster' 1
	follow maintenance.md 'Start the whole cluster' 2
	healthy lk1 lk2 lk3 fs4
	nothing_was_reset
}
