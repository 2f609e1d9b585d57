# The stories of deploy/docs/servers.md, and the upgrade in maintenance.md. Planned work fences no machine and interrupts no lock.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir

story_replace() { # a dead server is replaced at another address; a server is added and removed
	live_history
	start_holder
	rm "$dir/power/outlet-2" # it dies with its outlet, so its fence fails
	destroy lk2
	eventually shows 'lk2 failed and cannot be fenced' gulm_tool status
	follow servers.md 'Replace a dead server' 1
	follow servers.md 'Replace a dead server' 2
	readdress lk2 192.0.2.42
	wire lk2 2
	power on lk2
	follow servers.md 'Replace a dead server' 3
	eventually shows 'server replace lk2' gulm_tool status
	follow servers.md 'Replace a dead server' 4
	eventually shows '^lk2 .*standby' gulm_tool status
	follow servers.md 'Replace a dead server' 5
	healthy lk1 lk2 lk3 fs4

	new_machine lk4 14
	follow servers.md 'Add or remove a server' 1
	eventually shows '^lk4 .*standby' gulm_tool status
	follow servers.md 'Add or remove a server' 2
	eventually ssh lk4 '! systemctl is-active lock_gulmd'
	healthy lk1 lk2 lk3 fs4
	holder_undisturbed
	check "fenced machines" "" "$(fenced)"
}

story_upgrade() { # a cluster and a directory of the last release are upgraded, and later restored
	local name
	bin=$GULM_RELEASE_BIN PATH=$GULM_RELEASE_BIN:$PATH live_history
	start_holder
	cp "$bin/gulm_tool" .
	ssh fs4 'cat >/root/gulm_noded && chmod +x /root/gulm_noded' <"$bin/gulm_noded"
	follow maintenance.md 'Upgrade the lock servers' 1
	rm gulm_tool
	cp --remove-destination "$bin"/* "$dir/power/bin/"
	for name in lk1 lk2 lk3 fs4; do ssh $name systemctl restart gulm_noded; done # as the package does
	for name in lk1 lk2 lk3; do
		follow maintenance.md 'Upgrade the lock servers' 2 $name
		eventually gulm_tool status --check
	done
	follow maintenance.md 'Upgrade the lock servers' 3 <<<yes
	healthy lk1 lk2 lk3 fs4
	holder_undisturbed
	check "fenced machines" "" "$(fenced)"

	stop_holder
	follow disaster-recovery.md 'Back up' 1
	restore_on_new_machines
}

story_maintain() { # a server switches its log store, moves its data directory, and is stopped and started
	local name
	live_history
	start_holder
	follow servers.md 'Choose a log store' 1
	eventually grep 'log store switched' "$dir/power/lk1-lock_gulmd.log"
	healthy lk1

	for name in lk1 lk2; do ssh $name 'mkdir /fast && mount -t tmpfs -o mode=755 none /fast'; done
	follow servers.md 'Move the data directory' 1
	eventually shows '^lk1 .*(master|standby)' gulm_tool status
	healthy lk1
	check "files in the old directory" "" "$(ssh lk1 ls -A /var/lib/gulm)"
	follow servers.md 'Move the data directory' 2 lk2
	eventually shows '^lk2 .*(master|standby)' gulm_tool status
	healthy lk2

	follow servers.md 'Stop and start' 1
	eventually ssh lk1 '! systemctl is-active lock_gulmd'
	follow servers.md 'Stop and start' 2
	healthy lk1 lk2 lk3 fs4
	holder_undisturbed
	check "fenced machines" "" "$(fenced)"
}

story_move() { # a server, a node, and then the whole cluster get new addresses
	local place
	live_history
	start_holder
	follow servers.md 'Move one server' 1
	follow servers.md 'Move one server' 2
	readdress lk2 192.0.2.52
	follow servers.md 'Move one server' 3
	healthy lk2
	holder_undisturbed
	stop_holder

	follow servers.md 'Move a node' 1
	readdress fs4 192.0.2.44
	follow servers.md 'Move a node' 2
	healthy fs4

	follow servers.md 'Move the whole cluster' 1
	ip address add 198.51.100.100/24 dev br0
	for place in lk1:1 lk2:52 lk3:3 fs4:44; do readdress "${place%:*}" "198.51.100.${place#*:}"; done
	follow servers.md 'Move the whole cluster' 2
	for place in lk1 lk2 lk3; do eventually shows "^$place .*(master|standby)" gulm_tool status; done
	follow servers.md 'Move the whole cluster' 3
	healthy lk1 lk2 lk3 fs4

	power off lk1 lk2 lk3 fs4
	power on lk1 lk2 lk3 fs4
	healthy lk1 lk2 lk3 fs4
	check "fenced machines" "" "$(fenced)"
}

# four_machines ADDRESS-OF-LK3 sets up a new cluster, up to its bundles.
four_machines() {
	local name
	for name in lk1 lk2 lk3 fs4; do new_machine $name "${name:2}"; done
	first_day lk1 192.0.2.1 --fence rackpdu port=1 lk2 192.0.2.2 --fence rackpdu port=2 lk3 "$1" --fence rackpdu port=3 \
		fs4 192.0.2.4 --fence rackpdu port=4
}

story_typo() { # a mistyped address is corrected before the bootstrap
	four_machines 192.0.2.33
	join lk1 lk2 lk3 fs4
	eventually shows '^lk2 .*pending' gulm_tool status
	follow servers.md 'Correct a mistake before the bootstrap' 1
	healthy lk1 lk2 lk3 fs4
	check "fenced machines" "" "$(fenced)"
}

story_bootstrap() { # two of three servers bootstrap, and the third is admitted later
	four_machines 192.0.2.3
	join lk1 lk2 fs4
	eventually shows 'without lk3' gulm_tool status
	follow servers.md 'Bootstrap' 1 <<<farm
	eventually ssh fs4 gulm_tool run --wait 3s --lock early -- true
	join lk3
	healthy lk1 lk2 lk3 fs4
	check "fenced machines" "" "$(fenced)"
}

# replace_witness is a part of story_year.
replace_witness() {
	destroy witness
	new_machine witness2 101
	follow servers.md 'Replace a witness' 1
	healthy lk1 lk2 fs4
}
