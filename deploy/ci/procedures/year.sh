# One cluster through the changes of an ordinary year, each made as the manual or status says.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir

story_year() { # five servers and back, a new witness, a longer expiry time, a typo, a new CA, a moved directory and a restore
	first_day_with_witness
	start_holder
	grow_and_shrink
	replace_witness
	outlast_a_stall
	correct_typos
	rotate_ca

	ssh lk1 'mkdir /fast && mount -t tmpfs -o mode=755 none /fast'
	follow servers.md 'Move the data directory' 1
	healthy lk1 lk2 fs4
	holder_undisturbed
	check "fenced machines" "" "$(fenced)"
	stop_holder

	follow disaster-recovery.md 'Back up' 1
	disaster reinstall lk1 lk2 witness2
	follow disaster-recovery.md 'Restore from a backup' 1
	follow disaster-recovery.md 'Restore from a backup' 2
	gulm_tool recover --from-file ../farm.state --off lk1 --off lk2 --off witness2
	join lk2 witness2
	eventually restored
	holder_was_fenced
	healthy lk1 lk2 fs4
	grep -E '^(!|\.\.)' "$dir/advice" | sort -u
	check "misleading advice" "" "$(grep -E 'cannot be fenced|gulm_tool ack [a-z]|holds no locks|without proof of a reboot|mount the right disk|start the missing nodes' "$dir/advice" | sort -u)"
}

story_lostwitness() { # one machine survives, and continues without the other and without the witness
	first_day_with_witness
	disaster destroy lk2 witness
	eventually shows 'Quorum needs' gulm_tool status
	eventually gulm_tool recover --from lk1 --off lk2 --off witness
	gulm_tool server remove lk2 witness --yes
	eventually grep -x 'off fs4' "$dir/power/switched"
	eventually shows 'lk1 failed.*reboot it' gulm_tool status
	power off lk1
	power on lk1
	eventually acknowledge_if_advised lk1
	holder_was_fenced
}

acknowledge_if_advised() { [[ -e $dir/rival-done ]] || { shows "gulm_tool ack $1" gulm_tool status && gulm_tool ack "$1" --yes; }; }

first_day_with_witness() {
	new_machine lk1 1
	new_machine lk2 2
	new_machine witness 99
	new_machine fs4 4
	first_day --server-only witness lk1 192.0.2.1 --fence rackpdu port=1 lk2 192.0.2.2 --fence rackpdu port=2 witness 192.0.2.99 \
		fs4 192.0.2.4 --fence rackpdu port=4
	join lk1 lk2 witness fs4
	healthy lk1 lk2 fs4
}

grow_and_shrink() {
	local name
	step "from three lock servers to five, and back"
	new_machine lk4 14
	new_machine lk5 15
	follow servers.md 'Add or remove a server' 1
	gulm_tool server add lk5 192.0.2.15 --fence rackpdu port=15 --yes
	eventually shows 'ssh root@lk5 gulm_tool join - <lk5.bundle' gulm_tool status
	join lk5
	eventually shows 'Quorum survives 2' gulm_tool status
	gulm_tool server remove lk4 lk5 --yes
	for name in lk4 lk5; do
		eventually ssh $name '! systemctl is-active lock_gulmd'
		ssh $name systemctl disable --now gulm_noded lock_gulmd
	done
	gulm_tool node remove lk4 lk5 --yes
	healthy lk1 lk2 fs4
}

# The job's node, and an application that has logged in before the change, are cut off for twice the former expiry time.
outlast_a_stall() {
	step "a longer expiry time"
	ssh fs4 '(until [ -e /run/stalled ]; do sleep 0.2; done; echo check) | gulm_tool run --coprocess --lock app' >"$dir/answers" &
	eventually grep locked "$dir/answers"
	sed -i '/allowed_misses/d; s/lock_gulm *{/& allowed_misses = 14/' cluster.ccs
	gulm_tool config apply . --yes
	eventually grep 'expiry time is raised' "$dir/power/fs4-gulm_noded.log"
	healthy fs4
	ip link set fs4 down
	sleep 12
	ssh fs4 touch /run/stalled
	eventually grep valid "$dir/answers"
	ip link set fs4 up
	check "the application's lock" valid "$(tail -n 1 "$dir/answers")"
	healthy fs4
}

correct_typos() {
	step "typos in the settings of running daemons"
	echo 'log_levl = "debug"' | ssh lk2 tee -a /etc/gulm/lock_gulmd.toml
	echo 'watchdog = "/dev/wachdog"' | ssh fs4 tee -a /etc/gulm/gulm_noded.toml
	eventually shows log_levl gulm_tool status
	eventually shows wachdog gulm_tool status
	ssh lk2 sed -i /log_levl/d /etc/gulm/lock_gulmd.toml
	ssh fs4 sed -i /wachdog/d /etc/gulm/gulm_noded.toml
	healthy fs4
}

rotate_ca() {
	local block
	for block in 1 2 3; do
		follow certificates.md 'Replace the CA' $block
		join lk1 lk2 witness2 fs4
		healthy fs4
	done
}

restored() { shows . gulm_tool status >>"$dir/advice" && [[ -e $dir/rival-done ]]; }
