# Random operations of three nodes on GFS2 and OCFS2, compared with a local directory; see coherence/compare.py. It needs the package python3.
#
#   DURATION=60   seconds for each file system. The story takes longer if a fault has not had its turn by then
#   SEED=1        for the operations and the victims; the timing still varies
#   FAULTS="kill master restart squeeze crash"
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; the nodes expand commands

# With this max_locks a node may report about 50 locks without admission.
coherence_locks=6000

comparison_setup() {
	: "${SEED:=1}"
	[[ $SEED =~ ^[1-9][0-9]{0,8}$ ]] || die "SEED=$SEED: want a positive number"
	[[ -x /usr/bin/python3 ]] || die "missing prerequisite: package python3"
	cp -r deploy/ci/kernel/coherence "$dir/"
	mkdir "$dir/built"
	binaries "$dir/built"
	GULM_BIN=$dir/built disk_size=2G default_memory=512 node_settings='journal_mb=16 options=noatime quotas=yes'
}

# build_wrapped PROGRAM PACKAGE TYPE METHOD WRAPPER builds a program of this tree in which the method is renamed to "wrapped". The file
# coherence/WRAPPER takes its place.
build_wrapped() {
	local pattern="^(func \(. \*$3\)) $4\(" file
	file=$(grep -lE "$pattern" "$PWD/$2"/*.go) || die "$2 has no method $3.$4: update $5"
	sed -E "s/$pattern/\1 wrapped(/" "$file" >"$dir/wrapped.go"
	printf '{"Replace": {"%s": "%s", "%s": "%s"}}\n' "$file" "$dir/wrapped.go" \
		"$PWD/$2/story_wrapper.go" "$PWD/deploy/ci/kernel/coherence/$5" >"$dir/overlay.json"
	CGO_ENABLED=0 go build -trimpath -buildvcs=false -overlay "$dir/overlay.json" -o "$dir/built/" "./cmd/$1"
}

build_traced_server() { build_wrapped lock_gulmd server/internal/state State request trace.go.in; }
build_stale_daemon() { build_wrapped gulm_noded client/kernel/internal/central Space tell stale.go.in; }

coherence_setup() {
	local word
	: "${DURATION:=60}" "${FAULTS:=kill master restart squeeze crash}"
	[[ $DURATION =~ ^[1-9][0-9]*$ ]] || die "DURATION=$DURATION: want a number of seconds"
	for word in $FAULTS; do declare -F "fault_$word" >/dev/null || die "FAULTS=$FAULTS: there is no fault $word"; done
	comparison_setup
	build_traced_server
}

coherence() { # story: three nodes see each other's random changes at once, with quotas, through restarts, crashes and a full lock table
	local u work comparer
	file_systems_only || return 0
	limit_locks "$coherence_locks"
	for u in "${users[@]}"; do
		traces >"$dir/traces.before"
		on 1 "${u}_make" >>"$dir/make.log"
		start_agents 1 2 3
		start_comparison "$SEED"
		inject_faults
		end_comparison
		stop_agents
		verify_all verify_coverage verify_freed verify_quotas
	done
}

stale_setup() {
	comparison_setup
	build_stale_daemon
}

stale() { # story: the comparison of the story coherence fails if a node daemon leaves its kernel a stale grant (MASTER=servers only)
	local u work comparer
	file_systems_only || return 0
	for u in "${users[@]}"; do
		on 1 "${u}_make" >>"$dir/make.log"
		start_agents 1 2 3
		start_comparison "$SEED"
		instruct steps 3
		end_comparison

		on 1 "mkdir /$u/$((SEED + 1))" # now, so that the fault hits a file and not the root directory
		on 2 'touch /run/stale'
		start_comparison $((SEED + 1))
		! try_instruct end || die "$u: the comparison has missed the stale grant"
		cat "$work/log"
		grep -q '^difference on node 2: read ' "$work/log" || die "$u: the comparison has failed for another reason"
		grep -q 'stale grant planted' "$dir/noded2.log" || die "$u: there is a difference without the planted fault"
		step "$u: the comparison has found the stale grant"
		on 2 'rm /run/stale'
		stop_agents
	done
}

# --- the comparison on the file system $u ---

# start_agents N... mounts $u. GFS2 would not charge allocations to a quota if the agents had CAP_SYS_RESOURCE.
start_agents() {
	local agent='setpriv --bounding-set=-sys_resource python3 /share/coherence/agent.py' n
	for n in "$@"; do
		rm -f "$dir/agent$n.log"
		on "$n" "${u}_open; $agent 10.9.0.$n 9100 /$u >/share/agent$n.log 2>&1 & echo \$! >/run/agent"
	done
	for n in "$@"; do soon 120 grep listening "$dir/agent$n.log"; done
}

stop_agents() { each "1 2 3" 'kill "$(</run/agent)"'; }

# start_comparison SEED sets work and comparer, the directory and the process of compare.py.
start_comparison() {
	work=$dir/compare.$u.$1
	mkdir "$work"
	within /usr/bin/python3 "$dir/coherence/compare.py" "$work" "$1" 10.9.0.{1,2,3}:9100 >"$work/log" 2>&1 &
	comparer=$!
}

# try_instruct COMMAND... waits until compare.py has carried out a command, or has exited. That program has the timeouts.
try_instruct() {
	echo "$*" >"$work/next"
	mv "$work/next" "$work/command"
	while [[ -e $work/command && -e /proc/$comparer ]]; do sleep 0.2; done
	[[ ! -e $work/command ]]
}

instruct() { try_instruct "$@" || die "$u: $(<"$work/log")"; }

end_comparison() {
	instruct end
	wait "$comparer"
	step "$u: $(<"$work/log")"
}

# --- faults; each gets the number of a node ---

inject_faults() {
	local end=$((SECONDS + DURATION)) faults fault turn victim index failed
	read -ra faults <<<"$FAULTS"
	RANDOM=$SEED
	for ((turn = 0; turn < ${#faults[@]} || SECONDS < end; turn++)); do
		fault=${faults[turn % ${#faults[@]}]} victim=$((RANDOM % 3 + 1)) index=$(commit_index)
		sleep $((4 + RANDOM % 5))
		"fault_$fault" "$victim"
		instruct steps 20
		failed=$(failures "$index")
		[[ $fault != crash ]] || failed=$(sed -E "s/node_[a-z_]+ node$victim(, )?//g" <<<"$failed")
		check "failed nodes" "" "$failed"
	done
	step "$u: $turn faults"
}

fault_kill() {
	local before
	step "$u: the daemon of node $1 is killed"
	before=$(starts "$1")
	on "$1" kill_daemon
	soon 120 started "$1" $((before + 1))
}

fault_restart() {
	step "$u: the daemon of node $1 restarts"
	restart_daemon "$1" bin
}

fault_master() {
	local lost
	soon 60 gulm status
	lost=$(master)
	step "$u: the master $lost is killed"
	unplug "$lost"
	sleep 2
	server "$lost"
	soon 120 votes "$lost" "$(commit_index)"
}

fault_squeeze() {
	step "$u: max_locks is too low for recalls"
	limit_locks 300
	sleep 15
	limit_locks "$coherence_locks"
}

fault_crash() {
	instruct prepare "$1"
	step "$u: node $1 crashes"
	power_off "$1"
	instruct lose "$1"
	is "$1" fenced || die "$u: the files of node $1 could be read before its fence"
	boot "$1"
	start_agents "$1"
	instruct regain "$1"
}

# --- results ---

# verify_all FUNCTION... runs all of them even if one fails, since it takes long to get here.
verify_all() {
	local verify status=0
	for verify in "$@"; do
		"$verify" &
		wait $! || status=1
	done
	return "$status"
}

# traces prints each line of coherence/trace.go.in once.
traces() { sed -n 's/^trace //p' "$dir"/lk?.log | sort -u; }

verify_coverage() {
	local counts event
	[[ $MASTER == servers ]] || return 0
	counts=$(traces | comm -13 "$dir/traces.before" - | awk '{ print $1 }' | sort | uniq -c | xargs)
	step "$u: the lock servers have seen $counts"
	for event in shares take-backs admissions; do
		[[ $counts == *" $event"* ]] || die "$u: the run has covered no $event: raise DURATION"
	done
}

# verify_quotas needs all nodes unmounted: until then each may have changes that the others do not know.
verify_quotas() {
	# ocfs2_recover_local_quota_file of Linux 6.1 does not write the bitmap in which it has cleared the recovered entries.
	if [[ $u == ocfs2 && $FAULTS == *crash* ]]; then
		step "ocfs2: the quota is not compared, because Linux can count the changes of a crashed node twice"
		return
	fi
	limit=600 on 1 "${u}_open; trap ${u}_close EXIT; python3 /share/coherence/quotas.py /$u" || die "$u: the quotas are wrong"
}
