# The stories of deploy/docs/maintenance.md. Planned work fences no machine, and lets no watchdog fire.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir

# watched_cluster starts four machines. The watchdog of fs4 is a named pipe, whose bytes are kept in /power/fed.
watched_cluster() {
	four_machines 192.0.2.3
	mkfifo "$dir/power/watchdog"
	cat <>"$dir/power/watchdog" >"$dir/power/fed" &
	echo 'watchdog = "/power/watchdog"' | ssh fs4 'cat >/etc/gulm/gulm_noded.toml'
	join lk1 lk2 lk3 fs4
	healthy lk1 lk2 lk3 fs4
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
	healthy lk2
	follow maintenance.md 'Maintain a node' 4
	holder_undisturbed
	nothing_was_reset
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
