#!/usr/bin/env bash
# The gate: what has to pass before a change goes in. release-check.sh has the slow suites.
#
#   deploy/ci/check.sh            what CI runs; needs root and the packages that .ci/run installs
#   deploy/ci/check.sh quick      the steps that need only Go
#   deploy/ci/check.sh STEP...    these steps, or suites of the release check
#   deploy/ci/check.sh list       the steps and their time limits
#   deploy/ci/check.sh all        the gate, and then the release check
#
# A failed static check stops the run. After a failed test the other steps still run; nothing is retried. No step may change the tree.
# Except with quick and in the steps tests and slow, a test that lacks a tool or a privilege fails. GULM_REQUIRE_TOOLS=0 lets it skip.
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"

# The limits allow for empty caches and a busy machine.
static='
format       5m   gofumpt
tidy         5m   go.mod and go.sum are tidy
generated    10m  generated code and the mutant lists match the source
build        10m  all packages build
vet          10m  go vet, with all build tags
staticcheck  10m  staticcheck
lint         15m  golangci-lint, shellcheck, pyflakes and mypy on new files'
steps=$static'
tests        20m  go test ./... (root runs it as an ordinary user without network)
slow         20m  the tests that the default tier leaves to the gate, as the same user
nextlevel    10m  two versions in one cluster
invariants   10m  invariants after every operation
releases     20m  stored data and results of all releases, and a rolling upgrade from the latest
race         20m  real daemons and one simulated schedule under the race detector
bolt         10m  real lock servers on raft-boltdb
agent        10m  fence_ipmilan against a model of a BMC
python       10m  the Python example, through a failover, and the checker of the story coherence
packages     15m  Debian and RPM packages, and the quick start
restore      10m  a restore by the manual, with a cut-off holder
gfs2         25m  GFS2 on real kernels, with each dlm_master'
quick=(format tidy generated build vet staticcheck tests slow nextlevel invariants)

# Generated code keeps the form that its generator gave it.
step_format() {
	local files
	files=$(go tool gofumpt -l .)
	if grep -v -e '\.pb\.go$' -e '^$' <<<"$files"; then
		echo "these files are not formatted: run go tool gofumpt -w on them"
		return 1
	fi
}

step_tidy() {
	local module
	while IFS= read -r module; do
		run go -C "$module" mod tidy -diff
	done < <(find . -name testdata -prune -o -name go.mod -printf '%h\n')
}

step_generated() {
	run go run ./deploy/tools/protogen -check
	run go run ./deploy/ci/mutants -check
}

# GOGC=400 trades memory for time. The daemons of the other steps keep their default.
step_build() { GOGC=400 run go build ./...; }

step_vet() {
	export GOGC=400
	run go vet -tags e2e,nextlevel,invariants ./...
	# This module imports internal packages, and only the release check runs its tests.
	run go vet -C cmd/gulm_bench/full -tags e2e ./...
}

step_staticcheck() { GOGC=400 run go tool staticcheck -tags e2e ./...; }

step_lint() { GOGC=400 run deploy/ci/lint.sh; }

step_tests() { as_user go test ./...; }

# With the step tests, this covers go test -tags e2e -short ./...
step_slow() { as_user go run ./deploy/ci/slowtests; }

step_nextlevel() { must_run 'TestNext_.*' -tags e2e,nextlevel ./ccs ./server/internal/codec ./server; }

step_invariants() { run go test -vet=off -short -tags e2e,invariants ./server/internal/state/lock ./server/internal/state; }

step_releases() {
	must_run 'TestUpgrade|TestUpgrade_switchStore|TestStoredData|TestRelease_SameResults' -tags e2e ./cmd/internal/testbed/e2e ./server/internal/state
	run go test -C deploy/tools/migrate -vet=off -tags e2e ./...
}

# The test binary is also the daemons. The tests left out simulate clusters, which takes the detector minutes.
step_race() {
	use_race_detector
	run go test -tags e2e "${race[@]}" -timeout 15m -skip '^Test(Simulation|Doubt|Watchdog)' ./cmd/internal/{noded,noded/programs,lockserver}
	run go test -tags e2e "${race[@]}" ./fence ./client/{jobtree,kernel/internal/dlm} ./cmd/internal/{serverconf,tool,service} \
		./server/internal/{master,rpc/...,outbox,machine}
	GULM_SEED=1 must_run TestSimulation -tags e2e "${race[@]}" ./server/gulmtest -schedules 1
}

step_bolt() { run env GULM_LOG_STORE=bolt go test -vet=off -tags e2e -short ./cmd/internal/lockserver; }

step_agent() { must_run TestIPMI -tags e2e ./cmd/internal/testbed/agenttest; }

step_python() { must_run 'TestPython.*' -tags e2e ./cmd/internal/noded ./deploy/ci; }

step_packages() { run deploy/ci/packages.sh; }

step_restore() { run deploy/ci/procedures.sh restore; }

step_gfs2() { run deploy/ci/gfs2.sh; }

serve_step "$@"
case "$*" in
list) exec grep . <<<"$steps" ;;
quick) GULM_REQUIRE_TOOLS=0 chosen=("${quick[@]}") ;;
"" | all) mapfile -t chosen < <(names_in "$steps") ;;
*) chosen=("$@") ;;
esac

is_step() { declare -F -- "step_$1" >/dev/null; }

for name in "${chosen[@]}"; do
	if ! is_step "$name" && ! deploy/ci/release-check.sh list "$name" &>/dev/null; then
		echo "unknown step $name; usage: deploy/ci/check.sh [quick | all | list | STEP...]; steps: $(names_in "$steps" | xargs)" >&2
		exit 2
	fi
done

failed=()
for name in "${chosen[@]}"; do
	if is_step "$name"; then run_step "$name"; else deploy/ci/release-check.sh "$name"; fi && continue
	failed+=("$name")
	if grep -q "^$name " <<<"$static"; then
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
