#!/usr/bin/env bash
# Holds a cluster lock around part of a bash script. Source it, or run it with the number of steps to work.

# gulm_lock NAME [FLAG...] waits for the lock, and sets GULM_TOKEN and GULM_SLOT. The flags are those of gulm_tool run.
# These functions hold one lock at a time, and do not work in a subshell or a pipeline.
gulm_lock() {
	[[ ! -v GULM[1] ]] || return
	local relay=(gulm_tool run) process
	! command -v gulm_run >/dev/null || relay=(gulm_run) # it starts faster
	gulm_answer=''
	coproc GULM { exec "${relay[@]}" --coprocess --lock "$@"; } # bash cannot open the node daemon's socket
	process=$!
	export GULM_TOKEN GULM_SLOT
	IFS=' ' read -r -u "${GULM[0]-}" gulm_answer GULM_TOKEN GULM_SLOT 2>/dev/null || wait "$process" || return
	disown "$process" # a plain wait must not wait for it
}

# gulm_check fails unless the lock is valid. After a missed answer it always fails, since it would read an old one.
gulm_check() {
	[[ -v GULM[1] && -n ${gulm_answer-} ]] || return
	gulm_answer=''
	echo check >&"${GULM[1]}" && IFS='' read -r -t 5 -u "${GULM[0]-}" gulm_answer || return
	[[ $gulm_answer == valid ]]
}

# gulm_unlock [STATUS] fails if the lock was not valid any more. STATUS is the job's result, by default that of the last command.
gulm_unlock() {
	local result=${1-$?}
	[[ -v GULM[1] ]] || return
	local status=0 answers=${GULM[0]} requests=${GULM[1]}
	gulm_check || status=125
	echo "release $result" >&"$requests" || return
	while read -r -u "$answers" _ 2>/dev/null; do :; done # until it has exited
	exec {answers}<&- {requests}>&-
	unset GULM
	return "$status"
}

[[ ${BASH_SOURCE[0]} == "$0" ]] || return 0
gulm_lock report || exit
for ((step = 1; step <= ${1-3}; step++)); do
	gulm_check || exit
	echo "step $step with token $GULM_TOKEN"
	sleep 0.2
done
gulm_unlock 0
