# Runs the steps of check.sh and the suites of release-check.sh. The script that reads this file has a table, steps, whose
# rows begin with a name and a time limit. The row NAME/A/B is the call step_NAME A B.
# shellcheck shell=bash

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
self=$root/deploy/ci/${0##*/}
cd "$root" || exit
# All steps but the race detector share one build, also for copies of the tree. No test result comes from the cache.
export GOFLAGS="-buildvcs=false -trimpath -count=1" CGO_ENABLED=0 GOWORK=off
export GULM_REQUIRE_TOOLS=${GULM_REQUIRE_TOOLS:-1}
# These would change what a step tests: its seeds, sizes, log store or packages.
unset GULM_{SEED,SEEDS,STATES,SERVERS,TERMS,ENTRIES,LOSSES,LOG_STORE} "${!RAPID_@}" PACKAGES ROUNDS TURNS FILES DURATION SEED FAULTS

# fail WHAT lets the step fail at its end, where WHAT is printed again, because a step has much output.
fail() { failures+=("$1"); }

# run COMMAND... prints a command and runs it. The step continues if it fails.
run() {
	echo "+ $*"
	"$@" || fail "$*"
}

# as_user COMMAND... is run as an ordinary user, whose tests skip what needs a privilege.
as_user() {
	if [[ $EUID == 0 && $GULM_REQUIRE_TOOLS == 1 ]]; then
		run deploy/ci/unprivileged.sh "$@"
	else
		GULM_REQUIRE_TOOLS=0 run "$@"
	fi
}

# must_run 'TEST|...' ARGUMENT... runs these tests with go test. A test that was renamed, moved or skipped is a failure, where
# go test alone would pass.
must_run() {
	local tests test out command=(go test -v -vet=off -timeout 14m -run "^($1)\$" "${@:2}")
	IFS='|' read -ra tests <<<"$1"
	echo "+ ${command[*]}"
	out=$("${command[@]}" 2>&1) || fail "${command[*]}"
	grep -vE '^=== |^ +--- PASS' <<<"$out" || true
	for test in "${tests[@]}"; do
		grep -qE "^--- PASS: $test \(" <<<"$out" || fail "$test did not pass"
	done
	if grep -qE '^--- SKIP|no tests to run|no test files' <<<"$out"; then
		fail "a test was skipped, or a package has none of these tests: $1"
	fi
}

# use_race_detector sets the environment of go test.
# One CPU each: a race is found by the order of events, not by chance. Processes exit at once instead of after a second.
use_race_detector() {
	export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 GOGC=400
	# shellcheck disable=SC2034 # the flags of go test, for the steps
	race=(-race -vet=off -cpu 1 -parallel 4 -short) # tests that otherwise mostly wait compete for the CPU here
}

tree_git() { git -c safe.directory="$root" "$@"; }

# changes prints what git sees in the tree, and nothing in an unpacked source archive.
changes() {
	if [[ -e .git ]] && command -v git >/dev/null; then
		tree_git status --porcelain --untracked-files=all
	fi
}

# serve_step ARGUMENT... runs a step and exits, if the script was started by run_step.
serve_step() {
	local words
	[[ ${1-} == --step ]] || return 0
	IFS=/ read -ra words <<<"$2"
	failures=()
	"step_${words[0]}" "${words[@]:1}"
	((${#failures[@]})) || exit 0
	printf 'failed: %s\n' "${failures[@]}"
	exit 1
}

# run_step NAME runs a step in a process group of its own, so that the time limit ends all that it started.
run_step() {
	local name=$1 limit title start=$SECONDS before result=0
	# shellcheck disable=SC2154 # the script sets it
	read -r _ limit title < <(awk -v name="$name" '$1 == name' <<<"$steps")
	printf '\n=== %s: %s\n' "$name" "$title"
	before=$(changes)
	# The terminal's signals do not reach the process group of a step.
	trap 'jobs -p | xargs -r kill; wait; exit 130' INT TERM HUP
	timeout --kill-after 90s "$limit" "$self" --step "$name" </dev/null &
	wait $! || result=$?
	((result != 124 && result != 137)) || echo "timeout after $limit"
	if ! diff <(echo "$before") <(printf '%s\n' "$(changes)"); then
		echo "the step changed the tree"
		result=1
	fi
	if ((result)); then
		echo "--- FAILED: $name ($((SECONDS - start)) s)"
		return 1
	fi
	echo "--- ok: $name ($((SECONDS - start)) s)"
}

# names_in TABLE prints the first column.
names_in() { awk 'NF { print $1 }' <<<"$1"; }
