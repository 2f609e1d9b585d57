# The stories of the examples in deploy/docs/scripts.md. They use the cluster of jobs.sh.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir and source
# shellcheck disable=SC2029 # the commands for ssh are built here

# cut_off_examples fencing|leases runs each example on two hosts, and cuts off the holder. A third host watches a leader there.
cut_off_examples() {
	local example run
	job_cluster "$1"
	cp "$source"/deploy/examples/gulm_lock.* "$dir/power"
	ssh vm3 systemd-run --property StandardOutput=append:/power/leaders gulm_tool leader --watch boss
	for example in 'python3 /power/gulm_lock.py' 'bash /power/gulm_lock.sh' 'node /power/gulm_lock.mjs'; do
		step "$example"
		run="systemd-run --property StandardOutput=append:/power/steps --property StandardError=journal $example"
		: >"$dir/power/steps"
		: >"$dir/power/switched"
		ssh vm1 "$run 10000; systemd-run gulm_tool run --lock boss --announce vm1:80 -- sleep infinity"
		eventually grep 'step 2 ' "$dir/power/steps"
		eventually shows '^leader [0-9]+ vm1 vm1:80$' tail -n 1 "$dir/power/leaders"
		ssh vm2 "$run 10"
		eventually shows '  waiting' gulm_tool locks report

		cables down vm1
		soon 90 prints 2 grep -c 'step 10 ' "$dir/power/steps"
		cut -d ' ' -f 5 "$dir/power/steps" | sort --check --numeric-sort || die "$example wrote after its lock had moved"
		eventually prints none tail -n 1 "$dir/power/leaders"
		[[ $1 == leases ]] || check "fenced machines" vm1 "$(fenced)"
		cables up vm1
		all_is_well
	done
	cat "$dir/power/leaders"
}

story_fencedscripts() { # the examples for Python, bash and Node.js with a holder that is cut off and fenced
	cut_off_examples fencing
}

story_leasedscripts() { # the same examples with a holder that is cut off in a leases-only cluster
	cut_off_examples leases
}
