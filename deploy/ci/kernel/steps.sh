# Steps that the stories have in common. $users are those of gfs2, ocfs2, md and lvm that take part.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

# use N...: the nodes open everything, and write to it until finish.
use() {
	local u
	for u in "${users[@]}"; do
		if [[ ! -e $dir/made.$u ]]; then
			on "$1" "${u}_make" >>"$dir/make.log"
			touch "$dir/made.$u"
		fi
	done
	each "$*" "start ${users[*]}" >>"$dir/use.log"
}

# synced USER N: how many items the node has written.
synced() { if [[ -s $dir/written/$1.$2 ]]; then tail -n 1 "$dir/written/$1.$2"; else echo 0; fi; }

# goes_on N...: nothing keeps the nodes from writing.
goes_on() {
	local before=() i=0 n u
	for n in "$@"; do for u in "${users[@]}"; do before+=("$(synced "$u" "$n")"); done; done
	for n in "$@"; do
		for u in "${users[@]}"; do
			soon 60 has_written "$u" "$n" $((before[i++] + 3))
		done
	done
}
has_written() { (($(synced "$1" "$2") >= $3)); }

# not_fenced: all nodes are logged in, and answer.
not_fenced() {
	local n
	for n in "${nodes[@]}"; do soon 60 is "$n" "logged in"; done
	each "${nodes[*]}" true
}

# problems FILTER: the list of problems in the status satisfies a filter of jq.
problems() { [[ $({ gulm status --json || true; } | jq ".problems | $1") == true ]]; } # jq -e would accept no input

# stays_without KIND: the status has no such problem, when the nodes have had the time for their reports.
stays_without() {
	sleep 10
	soon 20 problems "all(.kind != \"$1\")"
}

# recovered M N...: node M waits until it can read what the failed nodes N have written, and finds all that was synced.
# It is printed how long after the latest fence the kernels had recovered each user. Clocks of their logs are up to 1 s early.
recovered() {
	local by=$1 command survivors=() ended n u
	shift
	for u in "${users[@]}"; do # one by one: on a busy machine each takes 10 s, since these nodes are slow to start processes
		command=''
		for n in "$@"; do command+="has $u $n $(synced "$u" "$n"); "; done
		on "$by" "$command"
	done
	for n in "${nodes[@]}"; do [[ " $* " == *" $n "* ]] || survivors+=("$n"); done
	each "${survivors[*]}" "recoveries ${users[*]}" >"$dir/recoveries"
	for u in "${users[@]}"; do
		ended=$(sed -n "s/^$u //p" "$dir/recoveries" | sort | tail -n 1)
		if [[ -z $ended ]]; then
			step "$u: nothing to recover"
			continue
		fi
		step "$u: recovered $(awk "BEGIN { printf \"%.2f\", $ended - $(fenced_at) }") s after the fence"
	done
}

# finish N...: the nodes stop writing. What each has synced is there on another one, and the checks find no fault.
finish() {
	local u
	stop_and_read "$@"
	each "$*" "close ${users[*]}" >>"$dir/use.log"
	for u in "${users[@]}"; do on "$1" "${u}_check" >"$dir/check.log" || die "$u: the check finds faults, see check.log"; done
}

stop_and_read() { # N...
	local readers=("$@") commands=() jobs=() n reader u
	each "$*" stop
	for n in "${nodes[@]}"; do
		reader=${readers[n % $#]}
		for u in "${users[@]}"; do commands[reader]+="has $u $n $(synced "$u" "$n"); "; done
	done
	for n in "${!commands[@]}"; do
		limit=600 on "$n" "${commands[n]}" & # after a long story there are many items
		jobs+=($!)
	done
	all_succeed "${jobs[@]}"
}
