#!/usr/bin/env bash
# Holds a cluster lock around part of a bash script. The argument is the number of steps to work.

# gulm_lock NAME [FLAG...] waits for the lock, and sets GULM_TOKEN and GULM_SLOT. The flags are those of gulm_tool run.
# These functions hold one lock at a time, and do not work in a subshell or a pipeline.
gulm_lock() {
	[[ ! -v GULM[1] ]] || return
	gulm_answer=''
	coproc GULM { exec gulm_tool run --coprocess --lock "$@"; }
	gulm_process=$!
	export GULM_TOKEN GULM_SLOT
	read -r -u "${GULM[0]-}" gulm_answer GULM_TOKEN GULM_SLOT || wait "$gulm_process"
}

# gulm_check fails unless the lock is valid. After a missed answer it always fails, since it would read an old one.
gulm_check() {
	[[ -v GULM[1] && -n $gulm_answer ]] || return
	gulm_answer=''
	echo check >&"${GULM[1]}" && read -r -t 5 -u "${GULM[0]-}" gulm_answer
	[[ $gulm_answer == valid ]]
}

# gulm_unlock fails if the lock was not valid any more.
gulm_unlock() {
	[[ -v GULM[1] ]] && echo release >&"${GULM[1]}"
	wait "$gulm_process"
}

gulm_lock report || exit
for ((step = 1; step <= ${1-3}; step++)); do
	gulm_check || exit
	echo "step $step with token $GULM_TOKEN"
	sleep 0.2
done
gulm_unlock
