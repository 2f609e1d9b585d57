# What happens to all users of the DLM alike: one function for each story.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

restart() { # story: the node daemons are killed, and started again
	local n before
	use 1 2 3
	for n in 1 2 3; do
		before=$(starts "$n")
		on "$n" kill_daemon
		soon 60 started "$n" $((before + 1))
	done
	goes_on 1 2 3
	not_fenced
	finish 1 2 3
}

quorum() { # story: two of three lock servers are away for a minute
	use 1 2 3
	unplug lk1 lk2
	sleep $((EXPIRY > 30 ? EXPIRY * 2 : 60))
	[[ -z $(master) ]] || die "there is still a master"
	[[ $MASTER == servers ]] || goes_on 1 2 3 # else new files wait for their locks
	server lk1 lk2
	sleep $((EXPIRY + 5))
	not_fenced
	goes_on 1 2 3
	finish 1 2 3
}

crash() { # story: two of three nodes freeze at once, and then the master of the lock servers ends
	local lost
	use 1 2 3
	goes_on 1 2 3
	lost=$(master)
	signal STOP 2 3
	sleep 2
	unplug "$lost"
	recovered 1 2 3
	goes_on 1
	server "$lost"
	boot 2 3
	use 2 3
	finish 1 2 3
}

pair() { # story: the first of two nodes freezes
	use 1 2
	goes_on 1 2
	signal STOP 1
	recovered 2 1
	goes_on 2
	boot 1
	use 1
	finish 1 2
}

wake() { # story: a node stands still and wakes, at first in time, then before its fence device works
	use 1 2 3
	signal STOP 2
	sleep $((EXPIRY / 2 - 1))
	signal CONT 2
	goes_on 1 2 3
	not_fenced

	touch "$dir/no-power"
	signal STOP 2
	soon $((EXPIRY + 30)) is 2 expired
	signal CONT 2
	sleep 10
	rm "$dir/no-power"
	recovered 1 2
	goes_on 1 3
	boot 2
	use 2
	finish 1 2 3
}

cut() { # story: the network between two nodes is cut, then that between all
	local u
	use 1 2 3
	goes_on 1 2 3
	if [[ $MASTER == servers ]]; then # nodes need not reach each other
		isolated on 1 2 3
		sleep $((EXPIRY * 3))
		goes_on 1 2 3
		isolated off 1 2 3
		not_fenced
		finish 1 2 3
		return
	fi
	isolated on 2 3
	soon $((EXPIRY * 3 + 30)) is 3 fenced
	recovered 1 3
	goes_on 1 2
	boot 3
	for u in "${users[@]}"; do
		! limit=$((EXPIRY * 6 + 120)) on 3 "${u}_open" >>"$dir/refused.log" || die "$u: node3 has joined nodes that it does not reach"
	done
	isolated off 2 3
	use 3
	goes_on 1 2 3

	isolated on 1 2 3
	sleep $((EXPIRY * 3))
	isolated off 1 2 3
	goes_on 1 2 3
	not_fenced
	finish 1 2 3
}

outage() { # story: all machines lose their power, and the second node stays off
	use 1 2 3
	goes_on 1 2 3
	unplug "${servers[@]}"
	power_off 1 2 3
	server "${servers[@]}"
	boot 1 3
	use 1 3
	finish 1 3
	boot 2
}
