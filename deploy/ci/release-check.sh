#!/usr/bin/env bash
# The release check: one list of suites for which the gate has no time. It takes about three hours, and needs root and the
# packages that `.ci/run release` installs. It passes if the last run of each suite with its present inputs has passed.
#
#   deploy/ci/release-check.sh                     the suites that keep it from passing
#   deploy/ci/release-check.sh SUITE...            these suites, also if they have passed
#   deploy/ci/release-check.sh resume SUITE...     those of them that have not passed with their present inputs
#   deploy/ci/release-check.sh status [SUITE...]   the results; fails unless all of these suites have passed
#   deploy/ci/release-check.sh list [SUITE...]     the suites and their time limits
#
# SUITE can be a group, such as boot or kernel/6.1. Results are kept in .git/release-check. A run counts only if the
# tree has no uncommitted changes and no test may skip (GULM_REQUIRE_TOOLS=1, the default).
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"
# A result has to be that of this tree, in the suite's own layout.
unset GULM_BIN GULM_RELEASE_BIN KERNEL KERNEL2 MASTER LAYOUT SUITE NODES STORES
# shellcheck source=suites.sh
. deploy/ci/suites.sh
# shellcheck source=inputs.sh
. deploy/ci/inputs.sh
serve_step "$@"

usage() {
	echo "$1; usage: deploy/ci/release-check.sh [resume | status | list] [SUITE...]" >&2
	exit 2
}

# rows_of [SUITE...] prints the rows of these suites and groups, or all.
rows_of() {
	local word
	(($#)) || grep . <<<"$steps"
	for word in "$@"; do
		if ! awk -v word="${word%/}/" 'NF && index($1 "/", word) == 1 { print; found = 1 } END { exit !found }' <<<"$steps"; then
			usage "unknown suite $word"
		fi
	done
}

# --- records ---

# A record is a line: suite, hash of its inputs, passed or FAILED, time, seconds, commit.

# tested prints the commit that a run would test, or nothing if the tree differs from it.
tested() { [[ -n $(changes) ]] || tree_git rev-parse HEAD; }

# record SUITE RESULT SECONDS
record() {
	if [[ -z $commit || ($2 == passed && ($(tested) != "$commit" || $GULM_REQUIRE_TOOLS != 1)) ]]; then
		echo "not recorded: that needs a committed tree that stays the same, and GULM_REQUIRE_TOOLS=1"
	else
		echo "$1 $(hash_of "$1") $2 $(date -u +%FT%RZ) $3 $commit" >>"$records"
	fi
}

# standing SUITE prints what the records say. It succeeds if the suite has passed with its present inputs, and has not failed since.
standing() {
	local hash=''
	if [[ -n $commit ]] && grep -qF "$1 " "$records"; then hash=$(hash_of "$1"); fi
	awk -v suite="$1" -v hash="$hash" '
		NF < 6 || $1 != suite { next }
		{ result = $3; run = substr($6, 1, 12) " at " $4 " (" $5 " s)" }
		$2 "" == hash { valid = $3 == "passed" ? run : ""; failures += $3 != "passed" }
		END {
			if (result == "FAILED") { valid = ""; text = "FAILED on " run }
			else if (valid != "") text = "passed on " valid (failures ? "; failed runs with these inputs: " failures : "")
			else text = "due; " (result == "" ? "never passed" : "last passed on " run)
			printf "%-32s %s\n", suite, text
			exit valid == ""
		}' "$records"
}

report() { # SUITE...
	local name passed=0
	for name in "$@"; do
		if standing "$name"; then passed=$((passed + 1)); fi
	done
	echo "$passed of $# suites have passed with the inputs of ${commit:-this tree, which has uncommitted changes}"
	((passed == $#))
}

# --- runs ---

# attempt SUITE runs it, and records the result.
attempt() {
	local began=$SECONDS outcome=passed
	run_step "$1" || outcome=FAILED
	record "$1" "$outcome" $((SECONDS - began))
	[[ $outcome == passed ]] || echo "$1" >>"$SHARED_DIR/failed"
}

# The suites that run side by side, by process ID. The output of each is printed when it ends.
declare -A running=()

start_in_lane() { # SUITE
	echo "started: $1"
	attempt "$1" &>"$SHARED_DIR/${1//\//-}.log" &
	running[$!]=$1
	trap 'jobs -p | xargs -r kill; wait; exit 130' INT TERM HUP
}

# drain N waits until at most N suites are running.
drain() {
	local pid
	while ((${#running[@]} > $1)); do
		for pid in "${!running[@]}"; do
			if kill -0 "$pid" 2>/dev/null; then continue; fi
			cat "$SHARED_DIR/${running[$pid]//\//-}.log"
			wait "$pid" || echo "${running[$pid]}" >>"$SHARED_DIR/failed"
			unset "running[$pid]"
		done
		((${#running[@]} <= $1)) || sleep 0.2
	done
}

run_suites() { # SUITE...
	local name
	for name in "$@"; do
		if [[ $verb == resume ]] && standing "$name" >/dev/null; then continue; fi
		if [[ $name =~ $side_by_side ]] && (($# > 1)); then
			drain $((lanes - 1))
			start_in_lane "$name"
		else
			drain 0
			attempt "$name"
		fi
	done
	drain 0
}

verb=run
case ${1-} in
"") verb=resume ;;
resume | status | list) verb=$1 && shift ;;
-h | --help | help) exec sed -n '2,/^set/s/^# \?//p' "$self" ;;
esac
rows=$(rows_of "$@")
[[ $verb != list ]] || exec cat <<<"$rows"

if [[ ! -e .git ]]; then
	echo "the release check records commits: run it in a git clone" >&2
	exit 2
fi
records=$(tree_git rev-parse --git-common-dir)/release-check
[[ -e $records ]] || touch "$records"
commit=$(tested)
mapfile -t chosen < <(names_in "$rows" | awk '!seen[$0]++')
if [[ $verb == status ]]; then
	report "${chosen[@]}"
	exit
fi

# The suites share their builds and downloads. Ordinary users of the virtual machines read them.
SHARED_DIR=$(mktemp -d "${TMPDIR:-/tmp}/gulm-release.XXXXXX")
trap 'rm -rf --one-file-system "$SHARED_DIR"' EXIT
chmod 755 "$SHARED_DIR"
export SHARED_DIR DEBS=${DEBS:-$SHARED_DIR/debs} DEBIAN=${DEBIAN:-$SHARED_DIR/debian}

run_suites "${chosen[@]}"

echo
complete=true
report "${chosen[@]}" || complete=false
if [[ -e $SHARED_DIR/failed ]]; then
	echo "!!! FAILED after $SECONDS s. To repeat: deploy/ci/release-check.sh $(xargs <"$SHARED_DIR/failed")"
	exit 1
fi
echo "this run took $SECONDS s"
# Named suites may be tried on uncommitted work. The check as a whole passes only by its records.
[[ $verb != resume ]] || $complete
