#!/usr/bin/env bash
# The release check: all suites for which the gate has no time. It takes hours, and needs root and the packages that
# `.ci/run release` installs.
#
#   deploy/ci/release-check.sh                     the suites that have not passed on this commit, so it resumes after an interruption
#   deploy/ci/release-check.sh SUITE...            these suites, also if they have passed
#   deploy/ci/release-check.sh resume SUITE...     those of them that have not
#   deploy/ci/release-check.sh status [SUITE...]   what passed on which commit; fails unless all have passed on this one
#   deploy/ci/release-check.sh list [SUITE...]     the suites and their time limits
#
# SUITE can be a group, such as boot or kernel/6.1/servers. Results are kept in .git/release-check. A run counts only if the
# tree has no uncommitted changes and no test may skip (GULM_REQUIRE_TOOLS=1, the default).
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"
# shellcheck source=suites.sh
. deploy/ci/suites.sh
serve_step "$@"

# rows_of [SUITE...] prints the rows of these suites and groups, or all.
rows_of() {
	local word
	(($#)) || grep . <<<"$steps"
	for word in "$@"; do
		if ! awk -v word="${word%/}/" 'NF && index($1 "/", word) == 1 { print; found = 1 } END { exit !found }' <<<"$steps"; then
			echo "unknown suite $word; usage: deploy/ci/release-check.sh [resume | status | list] [SUITE...]" >&2
			return 2
		fi
	done
}

# tested prints the commit that a run would test, or nothing if the tree differs from it.
tested() { [[ -n $(changes) ]] || tree_git rev-parse HEAD; }

# standing SUITE prints what the records say. It succeeds if the suite's last run on this commit has passed.
# A record is a line: suite, commit, passed or FAILED, time, seconds.
standing() {
	awk -v suite="$1" -v commit="$commit" '
		NF != 5 || $1 != suite { next }
		{ run = substr($2, 1, 12) " at " $4 " (" $5 " s)" }
		$3 == "passed" { earlier = run }
		$2 == commit { result = $3; last = run; failures += $3 != "passed" }
		END {
			if (result == "") text = "due; " (earlier == "" ? "never passed" : "last passed on " earlier)
			else text = result " on " last
			if (result == "passed" && failures) text = text "; failed runs on this commit: " failures
			printf "%-32s %s\n", suite, text
			exit result != "passed"
		}' "$records"
}

report() {
	local name passed=0
	for name in "${chosen[@]}"; do
		if standing "$name"; then passed=$((passed + 1)); fi
	done
	echo "$passed of ${#chosen[@]} suites have passed on ${commit:-this tree, which has uncommitted changes}"
	((passed == ${#chosen[@]}))
}

# record SUITE RESULT SECONDS
record() {
	if [[ -z $commit || ($2 == passed && ($(tested) != "$commit" || $GULM_REQUIRE_TOOLS != 1)) ]]; then
		echo "not recorded: that needs a committed tree that stays the same, and GULM_REQUIRE_TOOLS=1"
	else
		echo "$1 $commit $2 $(date -u +%FT%RZ) $3" >>"$records"
	fi
}

verb=run
case ${1-} in
"") verb=resume ;;
resume | status | list) verb=$1 && shift ;;
-h | --help | help) exec sed -n '2,/^set/s/^# \?//p' "$self" ;;
esac
rows=$(rows_of "$@")
[[ $verb != list ]] || exec cat <<<"$rows"
mapfile -t chosen < <(names_in "$rows" | awk '!seen[$0]++')

if [[ ! -e .git ]]; then
	echo "the release check records commits: run it in a git clone" >&2
	exit 2
fi
records=$(tree_git rev-parse --git-common-dir)/release-check
[[ -e $records ]] || touch "$records"
commit=$(tested)
if [[ $verb == status ]]; then
	report
	exit
fi

# The stories share their downloads. Ordinary users of the virtual machines read them.
downloads=$(mktemp -d "${TMPDIR:-/tmp}/gulm-release.XXXXXX")
trap 'rm -rf --one-file-system "$downloads"' EXIT
chmod 755 "$downloads"
export DEBS=${DEBS:-$downloads/debs} DEBIAN=${DEBIAN:-$downloads/debian}

failed=()
for name in "${chosen[@]}"; do
	if [[ $verb == resume ]] && standing "$name" >/dev/null; then continue; fi
	began=$SECONDS outcome=passed
	run_step "$name" || outcome=FAILED failed+=("$name")
	record "$name" "$outcome" $((SECONDS - began))
done

echo
complete=true
report || complete=false
if ((${#failed[@]})); then
	echo "!!! FAILED after $SECONDS s. To repeat: deploy/ci/release-check.sh ${failed[*]}"
	exit 1
fi
# Named suites may be tried on uncommitted work. The check as a whole passes only by its records.
[[ $verb == run ]] || $complete
