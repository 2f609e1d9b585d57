# What check.sh, release-check.sh and changed.sh have in common. A script that calls main has a table, steps, whose
# rows have a name, a time limit and a command.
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
failures=()
fail() { failures+=("$1"); }

report_failures() {
	((${#failures[@]})) || return 0
	printf 'failed: %s\n' "${failures[@]}"
	exit 1
}

# usage prints the comment at the top of the script, and exits.
usage() { exec sed -n '2,/^set/s/^# \?//p' "$self"; }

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
	local tests test out call=(go test -v -vet=off -timeout 14m -run "^($1)\$" "${@:2}")
	IFS='|' read -ra tests <<<"$1"
	echo "+ ${call[*]}"
	out=$("${call[@]}" 2>&1) || fail "${call[*]}"
	grep -vE '^=== |^ +--- PASS' <<<"$out" || true
	for test in "${tests[@]}"; do
		grep -qE "^--- PASS: $test \(" <<<"$out" || fail "$test did not pass"
	done
	if grep -qE '^--- SKIP|no tests to run|no test files' <<<"$out"; then
		fail "a test was skipped, or a package has none of these tests: $1"
	fi
}

# check_format DIRECTORY... leaves generated code in the form that its generator gave it.
check_format() {
	local files
	files=$(go tool gofumpt -l "$@") || return
	if grep -v -e '\.pb\.go$' -e '^$' <<<"$files"; then
		echo "these files are not formatted: run go tool gofumpt -w on them"
		return 1
	fi
}

tree_git() { git -c safe.directory="$root" -c core.quotePath=false "$@"; }

# changes prints what git sees in the tree, and nothing in an unpacked source archive.
changes() {
	if [[ -e .git ]] && command -v git >/dev/null; then
		tree_git status --porcelain --untracked-files=all
	fi
}

# serve_step ARGUMENT... runs the command of a step and exits, if the script was started by run_step.
serve_step() {
	[[ ${1-} == --step ]] || return 0
	eval "$2"
	report_failures
	exit
}

# run_step NAME LIMIT COMMAND runs a step in a process group of its own, so that the time limit ends all that it started.
run_step() {
	local name=$1 limit=$2 command=$3 start=$SECONDS before result=0
	printf '\n=== %s: %s\n' "$name" "$command"
	before=$(changes)
	# The terminal's signals do not reach the process group of a step.
	trap 'jobs -p | xargs -r kill; wait; exit 130' INT TERM HUP
	timeout --kill-after 90s "$limit" "$self" --step "$command" </dev/null &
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

# rows_of [NAME...] prints the rows of these steps and groups. Without a name it prints all but the group weekly.
rows_of() {
	local word
	# shellcheck disable=SC2154 # the script sets it
	(($#)) || grep '^[a-z]' <<<"$steps" | grep -v '^weekly/'
	for word in "$@"; do
		if ! awk -v word="${word%/}/" 'NF && index($1 "/", word) == 1 { print; found = 1 } END { exit !found }' <<<"$steps"; then
			echo "there is no $word: deploy/ci/${self##*/} help explains the arguments" >&2
			exit 2
		fi
	done
}

# main ARGUMENT... lists or runs the steps that the command line names.
main() {
	local rows name limit command failed=()
	serve_step "$@"
	case ${1-} in
	-h | --help | help) usage ;;
	list) rows_of "${@:2}" && return ;;
	esac
	rows=$(rows_of "$@")

	# The steps share their downloads. Ordinary users of the virtual machines read them.
	downloads=$(mktemp -d "${TMPDIR:-/tmp}/gulm-check.XXXXXX")
	trap 'rm -rf --one-file-system "$downloads"' EXIT
	chmod 755 "$downloads"
	export DEBS=${DEBS:-$downloads/debs} DEBIAN=${DEBIAN:-$downloads/debian}

	while read -r name limit command; do
		run_step "$name" "$limit" "$command" && continue
		failed+=("$name")
		if [[ $name == static ]]; then
			echo "a static check has failed, so the remaining steps do not run"
			break
		fi
	done <<<"$rows"

	echo
	if ((${#failed[@]})); then
		echo "!!! FAILED after $SECONDS s. To repeat: deploy/ci/${self##*/} ${failed[*]}"
		exit 1
	fi
	echo "passed in $SECONDS s: $(cut -d ' ' -f 1 <<<"$rows" | xargs)"
}
