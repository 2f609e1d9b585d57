# The stories of deploy/docs/disaster-recovery.md. In each, fs4 holds a lock, is cut off, and keeps writing.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir

# disaster COMMAND... strikes the lock servers, so that they cannot fence fs4 when it is cut off.
disaster() {
	start_holder
	"$@"
	ip link set fs4 down
	start_rival
}

# holder_was_fenced ends a story.
holder_was_fenced() {
	rival_took_over
	token_has_risen
	grep -x 'off fs4' "$dir/power/switched" || die "fs4 was not fenced"
	ip link set fs4 up
}

story_power() { # the lock servers lose power, and the outlet of the missing node does not answer
	live_history
	start_holder
	power off lk1 lk2 lk3
	ip link set fs4 down
	rm "$dir/power/outlet-6"
	power on lk1 lk2 lk3
	eventually shows 'fs4 has not come back' gulm_tool status
	follow disaster-recovery.md 'Recover from a power failure' 1 <<<fs4
	start_rival
	eventually shows 'fs4 failed and cannot be fenced' gulm_tool status
	holder_writes
	power off fs4
	follow disaster-recovery.md 'Recover from a power failure' 2 <<<fs4
	rival_took_over
	token_has_risen
	check "fenced machines" "" "$(fenced)"
}

story_survivor() { # two of three lock servers are reinstalled
	live_history
	disaster reinstall lk2 lk3
	eventually shows 'no master' gulm_tool status
	follow disaster-recovery.md 'Recover from permanent quorum loss' 1
	follow disaster-recovery.md 'Recover from permanent quorum loss' 2
	holder_writes
	follow disaster-recovery.md 'Recover from permanent quorum loss' 3
	holder_was_fenced
	healthy lk1 lk2 lk3 fs4
	follow disaster-recovery.md 'Recover from permanent quorum loss' 4
}

story_alone() { # two of three lock servers are lost, and not replaced
	live_history
	disaster destroy lk2 lk3
	eventually shows 'no master' gulm_tool status
	follow disaster-recovery.md 'Recover from permanent quorum loss' 2
	holder_writes
	follow disaster-recovery.md 'Recover from permanent quorum loss' 3
	follow disaster-recovery.md 'Continue with one server' 1
	power off lk1
	power on lk1
	eventually shows 'master lk1' gulm_tool status
	follow disaster-recovery.md 'Continue with one server' 2 <<<lk1
	holder_was_fenced
	eventually ssh fs4 gulm_tool run --wait 3s --lock db -- true
}

restore_on_new_machines() {
	! grep -qa -e first-password -e second-password ../farm.state || die "the backup has a password"
	disaster reinstall lk1 lk2 lk3
	follow disaster-recovery.md 'Restore from a backup' 1
	follow disaster-recovery.md 'Restore from a backup' 2
	holder_writes
	follow disaster-recovery.md 'Restore from a backup' 3
	follow disaster-recovery.md 'Restore from a backup' 4
	holder_was_fenced
	healthy lk1 lk2 lk3 fs4
	follow disaster-recovery.md 'Restore from a backup' 5
}

story_restore() { # all lock servers are reinstalled; the surviving copy of the directory has the former outlet and password
	live_history
	follow disaster-recovery.md 'Back up' 1
	cd "$dir/outdated" || exit
	rm -r "$dir/farm"
	restore_on_new_machines
}

story_oldbackup() { # the same, but it is the backup that has them
	live_history
	mv "$dir/outdated.state" ../farm.state
	restore_on_new_machines
}

story_reinitialize() { # a new cluster keeps the configuration of the old one, and can fence by it
	live_history
	follow disaster-recovery.md 'Reinitialize the cluster' 1
	follow disaster-recovery.md 'Reinitialize the cluster' 2
	follow disaster-recovery.md 'Reinitialize the cluster' 3
	follow disaster-recovery.md 'Reinitialize the cluster' 4
	follow disaster-recovery.md 'Reinitialize the cluster' 5
	healthy lk1 lk2 lk3 fs4
	disaster true
	holder_was_fenced
	check "fenced machines" fs4 "$(fenced)"
}
