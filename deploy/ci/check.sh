#!/usr/bin/env bash
# The gate: what has to pass before a change goes in. release-check.sh has the slow suites.
#
#   deploy/ci/check.sh            what CI runs; needs root and the packages that .ci/run installs
#   deploy/ci/check.sh STEP...    these steps
#   deploy/ci/check.sh list       the steps and their time limits
#   deploy/ci/check.sh all        the gate, and then the release check
#
# A failed static check stops the run. After a failed test everything else still runs; nothing is retried. No step may change the tree.
# Each command is printed, so that you can repeat one alone. A test that runs as root fails if it lacks a tool or a privilege,
# unless GULM_REQUIRE_TOOLS=0.
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"

# The limits allow for empty caches and a busy machine.
steps='
static    30m  format, modules, generated code, vet, staticcheck and lint
tests     50m  go test ./..., the tagged tests with -short, and the upgrades from all releases
race      30m  real daemons and one simulated schedule under the race detector
packages  25m  Debian and RPM packages, the quick start, and a restore by the manual
gfs2      25m  GFS2 on real kernels, with each dlm_master'

# Generated code keeps the form that its generator gave it.
check_format() {
	local files
	files=$(go tool gofumpt -l .) || return
	if grep -v -e '\.pb\.go$' -e '^$' <<<"$files"; then
		echo "these files are not formatted: run go tool gofumpt -w on them"
		return 1
	fi
}

step_static() {
	local module
	export GOGC=400 # trades memory for time; the daemons of the other steps keep their default
	run check_format
	while IFS= read -r module; do
		run go -C "$module" mod tidy -diff
	done < <(find . -name testdata -prune -o -name go.mod -printf '%h\n')
	run go run ./deploy/tools/protogen -check
	run go run ./deploy/ci/mutants -check
	run go vet -tags e2e,nextlevel,invariants ./...
	# This module imports internal packages, and the gate does not run its tests.
	run go vet -C cmd/gulm_bench/full -tags e2e ./...
	run go tool staticcheck -tags e2e ./...
	run deploy/ci/lint.sh
}

step_tests() {
	as_user go test ./...
	as_user go test -vet=off -timeout 15m -tags e2e -short ./...
	must_run 'TestNext_.*' -tags e2e,nextlevel ./ccs ./server/internal/codec ./server
	run go test -vet=off -short -tags e2e,invariants ./server/internal/state/lock ./server/internal/state
	run env GULM_LOG_STORE=bolt go test -vet=off -tags e2e -short ./cmd/internal/lockserver
	must_run 'TestPython.*' -tags e2e ./cmd/internal/noded ./deploy/ci
	must_run 'TestUpgrade|TestUpgrade_jobs|TestUpgrade_switchStore|TestStoredData|TestRelease_SameResults' -tags e2e ./cmd/internal/testbed/e2e ./server/internal/state
	run go test -C deploy/tools/migrate -vet=off -tags e2e ./...
}

# The test binary is also the daemons. The tests left out simulate clusters, which takes the detector minutes.
step_race() {
	use_race_detector
	run go test -tags e2e "${race[@]}" -timeout 25m -skip '^Test(Simulation|Doubt|Watchdog)' ./cmd/internal/{noded,noded/programs,lockserver}
	run go test -tags e2e "${race[@]}" ./fence ./client/{jobtree,kernel/internal/dlm} ./cmd/internal/{serverconf,tool,service} \
		./server/internal/{master,rpc/...,outbox,machine}
	GULM_SEED=1 must_run TestSimulation_resumes -tags e2e "${race[@]}" ./server/gulmtest -schedules 1
}

step_packages() {
	run deploy/ci/packages.sh
	run deploy/ci/procedures.sh restore
}

step_gfs2() { run deploy/ci/gfs2.sh; }

serve_step "$@"
case "$*" in
list) exec grep . <<<"$steps" ;;
"" | all) mapfile -t chosen < <(names_in "$steps") ;;
*) chosen=("$@") ;;
esac

for name in "${chosen[@]}"; do
	if ! declare -F -- "step_$name" >/dev/null; then
		echo "unknown step $name; usage: deploy/ci/check.sh [all | list | STEP...]; steps: $(names_in "$steps" | xargs)" >&2
		exit 2
	fi
done

failed=()
for name in "${chosen[@]}"; do
	run_step "$name" && continue
	failed+=("$name")
	if [[ $name == static ]]; then
		echo "a static check has failed, so the remaining steps do not run"
		break
	fi
done

echo
if ((${#failed[@]})); then
	echo "!!! FAILED after $SECONDS s. To repeat: deploy/ci/check.sh ${failed[*]}"
	exit 1
fi
echo "all ${#chosen[@]} steps passed in $SECONDS s"
[[ $* != all ]] || exec deploy/ci/release-check.sh
