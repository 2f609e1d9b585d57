#!/usr/bin/env bash
# Everything that has to pass before a change goes in.
#
#   deploy/ci/check.sh            what CI runs; needs root and the packages that .ci/run installs
#   deploy/ci/check.sh all        also the long steps, for which CI has no time
#   deploy/ci/check.sh quick      the steps that need only Go
#   deploy/ci/check.sh STEP...    these steps
#   deploy/ci/check.sh list       the steps and their time limits
#
# Every step runs, even after one has failed; the end names those that failed. No step may change the tree.
# Except with quick, a test that lacks a tool or a privilege fails. GULM_REQUIRE_TOOLS=0 lets it skip.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
export GOFLAGS=-buildvcs=false GOWORK=off

# The step NAME is the function step_NAME. Its limit allows for empty caches and a busy machine.
# GOGC=400 trades memory for time. The daemons of the other steps keep their default.
steps='
format       5m   quick  gofumpt
tidy         5m   quick  go.mod and go.sum are tidy
generated    5m   quick  generated code is current
build        10m  quick  all packages build
vet          10m  quick  go vet, with all build tags
staticcheck  10m  quick  staticcheck
tests        20m  quick  go test ./... (root runs it as an ordinary user without network)
modules      15m  quick  the tests of the nested modules
nextlevel    10m  quick  two versions in one cluster
invariants   10m  quick  invariants after every operation
lint         15m  -      golangci-lint and shellcheck on new files
compat       15m  -      Go API, commands and flags against the releases
e2e          35m  -      the end-to-end tier
agents       25m  -      real fence agents against models of their devices
race         20m  -      the race detector: real processes, small packages, one simulated schedule
racesim      40m  long   the race detector: the packages that simulate clusters
twins        15m  long   lock engines against naive ones, 500,000 operations
state        15m  long   random logs and searches of the state
simulation   20m  long   simulated clusters and node daemons, more schedules
benchmarks   15m  long   every benchmark once
packages     15m  -      Debian and RPM packages, and the quick start
install      15m  -      go install and go get from a git URL
demo         10m  -      both stories of the demo
gfs2         25m  -      GFS2 on real kernels
soak         15m  -      real processes under faults and load
'

# Most tests of these packages run whole clusters in simulated time. The slowest come first, or one CPU would be idle at the end.
simulated=(./server ./client ./client/kernel/internal/{dlmmaster,plock} ./server/{gulmtest,replica})
# These tests of cmd/internal/noded do so too.
simulated_nodes='^Test(Simulation|Doubt|Watchdog)'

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

step_generated() { run go run ./deploy/tools/protogen -check; }

step_build() { GOGC=400 run go build ./...; }

# The end-to-end tier has all files of the default tier, except the one that names the tier.
step_vet() {
	export GOGC=400
	run go vet -tags e2e ./...
	run go vet -tags e2e,nextlevel,invariants ./...
}

step_staticcheck() { GOGC=400 run go tool staticcheck -tags e2e ./...; }

# What an ordinary user has to skip here runs in the step e2e.
step_tests() {
	if [[ $EUID == 0 && $GULM_REQUIRE_TOOLS == 1 ]]; then
		run deploy/ci/unprivileged.sh go test ./...
	else
		GULM_REQUIRE_TOOLS=0 run go test ./...
	fi
}

step_modules() {
	run go test -C cmd/gulm_bench/full -tags e2e ./...
	run go test -C deploy/ci/internal ./...
	run go test -C deploy/tools/migrate -tags e2e ./...
}

step_nextlevel() { must_run '.*Next.*' -tags e2e,nextlevel ./ccs ./server/codec ./server; }

step_invariants() { run go test -short -tags invariants ./server/lock ./server/state; }

step_lint() { GOGC=400 run deploy/ci/lint.sh; }

step_compat() { GOGC=400 run deploy/ci/compat.sh; }

# Only a package whose tests can see the tier runs again: through a build tag, or through proctest.
step_e2e() {
	local files='{{.ImportPath}} {{.GoFiles}} {{.TestGoFiles}} {{.XTestGoFiles}}' default tagged imports packages
	default=$(go list -f "$files" ./...)
	tagged=$(go list -tags e2e -f "$files" ./...)
	imports=$(go list -tags e2e -test -f '{{.ImportPath}} {{join .Deps " "}} ' ./...)
	mapfile -t packages < <({
		grep -vxFf <(echo "$default") <<<"$tagged" | cut -d ' ' -f 1
		sed -nE 's#^([^ ]+)\.test .*/cmd/proctest .*#\1#p' <<<"$imports"
	} | sort -u | grep -vxE 'lock_gulmd/cmd/internal/(agenttest|noded|e2e)' | without_simulated)
	run go test -tags e2e -count=1 -timeout 15m "${packages[@]}"
	# A simulation gains nothing from a second CPU, and pays for waking it. The step tests covers parallel execution.
	GOGC=400 run go test -tags e2e -count=1 -cpu 1 -timeout 15m "${simulated[@]}"
	# Each starts hundreds of processes, so they run one at a time. Lock servers keep a nice value that they inherit; without one they
	# raise their priority, and the nodes inside the test process get no CPU and expire.
	run nice -n 1 go test -tags e2e -count=1 -p 1 -timeout 20m ./cmd/internal/noded ./cmd/internal/e2e
	# Again on the other log store. The tests left out choose their stores themselves, or take too long to run twice.
	run env GULM_LOG_STORE=bolt go test -tags e2e -count=1 -timeout 10m \
		-skip 'TestThresholds|TestFullDisk|TestUpgrade|TestFaults|TestReadme|TestWeek' ./cmd/internal/daemon ./cmd/internal/e2e
}

# Not beside other packages: it starts dozens of agents at once.
step_agents() { run go test -tags e2e -count=1 -timeout 20m ./cmd/internal/agenttest; }

# The checks of the tree and the pure packages (TestPure holds them to it) have no goroutine that the race detector could watch.
step_race() {
	local packages
	packages=$(go list ./... | without_simulated |
		grep -vE '^lock_gulmd/(server/(reason|slab|record|byterange|member|retained|view|lock|journal|state)|proto/spans|deploy/ci|cmd/internal/noded)$')
	mapfile -t packages <<<"$packages"
	use_race_detector
	run go test "${race[@]}" -p 3 -short -count=1 -timeout 15m "${packages[@]}"
	run nice -n 1 go test "${race[@]}" -short -count=1 -timeout 10m -skip "$simulated_nodes" ./cmd/internal/noded
	must_run TestSimulation "${race[@]}" ./server/gulmtest -schedules 1
	# Too long for -short, but switching real connections between networks is worth the detector's time.
	must_run TestNetworks_LossOfOne "${race[@]}" ./cmd/internal/daemon
}

step_racesim() {
	use_race_detector
	run go test "${race[@]}" -short -count=1 -timeout 30m "${simulated[@]}"
	run go test "${race[@]}" -short -count=1 -timeout 20m -run "$simulated_nodes" ./cmd/internal/noded
}

step_twins() { must_run 'TestTwin_bulk|TestTwin' -tags e2e ./server/lock ./server/byterange -operations 500000; }

step_state() {
	must_run 'TestLaw_everything|TestSearch|TestSearch_leases|TestSearch_journals' -tags e2e ./server/state -logs 150 -states 15000
}

step_simulation() {
	must_run 'TestSimulation|TestSimulation_badDisks' -tags e2e ./server/gulmtest -schedules 90
	must_run TestSimulation_nextLevel -tags e2e,nextlevel ./server/gulmtest -schedules 30
	must_run TestSimulation -tags e2e ./cmd/internal/noded -schedules 25
	must_run TestS4_EveryRequestIsAppliedOnce -tags e2e ./server -seeds 20
}

step_benchmarks() { run go test -tags e2e -short -run '^$' -bench . -benchtime 1x ./...; }

step_packages() { run deploy/ci/packages.sh; }

step_install() { run deploy/ci/install.sh; }

step_demo() {
	run go run ./cmd/gulm_tool demo --show-lease
	run go run ./cmd/gulm_tool demo --story recovery
}

step_gfs2() { run deploy/ci/gfs2.sh; }

step_soak() { run deploy/ci/soak.sh --time 3m --seed 1; }

# without_simulated filters import paths.
without_simulated() { grep -vxFf <(go list "${simulated[@]}"); }

# use_race_detector sets the environment, and the flags of go test in race.
# One CPU each: a race is found by the order of events, not by chance, and with more the detector of go 1.26 crashes in
# bubbles of testing/synctest. Processes exit at once instead of after a second.
use_race_detector() {
	export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 GOGC=400
	race=(-tags e2e -race -vet=off -cpu 1)
}

# run COMMAND... prints a command and runs it. If it fails, the step continues, and fails at its end.
run() {
	echo "+ $*"
	"$@" || status=1
}

# must_run 'TEST|...' ARGUMENT... runs these tests with go test. A test that was renamed, moved or skipped is a failure, where
# go test alone would pass.
must_run() {
	local tests test out command=(go test -v -count=1 -timeout 14m -run "^($1)\$" "${@:2}")
	IFS='|' read -ra tests <<<"$1"
	echo "+ ${command[*]}"
	out=$("${command[@]}" 2>&1) || status=1
	grep -vE '^=== |^ +--- PASS' <<<"$out" || true
	for test in "${tests[@]}"; do
		if ! grep -qE "^--- PASS: $test \(" <<<"$out"; then
			echo "$test did not pass"
			status=1
		fi
	done
	if grep -qE '^--- SKIP|no tests to run|no test files' <<<"$out"; then
		echo "a test was skipped, or a package has none of these tests"
		status=1
	fi
}

# tree prints what git sees in the tree, and nothing in an unpacked source archive.
tree() {
	if [[ -e .git ]] && command -v git >/dev/null; then
		git -c safe.directory="$root" status --porcelain --untracked-files=all
	fi
}

# check STEP runs a step in a process group of its own, so that the time limit ends all that it started.
check() {
	local name=$1 limit title start=$SECONDS before after result=0
	read -r _ limit _ title < <(grep "^$name " <<<"$steps")
	printf '\n=== %s: %s\n' "$name" "$title"
	before=$(tree)
	timeout --kill-after 90s "$limit" "$root/deploy/ci/check.sh" --step "$name" </dev/null &
	wait $! || result=$?
	((result != 124 && result != 137)) || echo "timeout after $limit"
	after=$(tree)
	if ! diff <(echo "$before") <(echo "$after"); then
		echo "the step changed the tree"
		result=1
	fi
	if ((result)); then
		echo "--- FAILED: $name ($((SECONDS - start)) s)"
		failed+=("$name")
	else
		echo "--- ok: $name ($((SECONDS - start)) s)"
	fi
}

export GULM_REQUIRE_TOOLS=${GULM_REQUIRE_TOOLS:-1}
mapfile -t all < <(awk 'NF { print $1 }' <<<"$steps")
case "$*" in
--step\ *)
	status=0
	"step_$2"
	exit "$status"
	;;
list)
	grep . <<<"$steps"
	exit
	;;
quick)
	GULM_REQUIRE_TOOLS=0
	mapfile -t chosen < <(awk '$3 == "quick" { print $1 }' <<<"$steps")
	;;
"") mapfile -t chosen < <(awk 'NF && $3 != "long" { print $1 }' <<<"$steps") ;;
all) chosen=("${all[@]}") ;;
*) chosen=("$@") ;;
esac

for name in "${chosen[@]}"; do
	if ! declare -F -- "step_$name" >/dev/null; then
		echo "unknown step $name; usage: deploy/ci/check.sh [quick | all | list | STEP...]; steps: ${all[*]}" >&2
		exit 2
	fi
done

# The terminal's signals do not reach the process group of a step.
trap 'jobs -p | xargs -r kill; wait; exit 130' INT TERM HUP
failed=()
for name in "${chosen[@]}"; do check "$name"; done

echo
if ((${#failed[@]})); then
	echo "!!! FAILED after $SECONDS s. To repeat: deploy/ci/check.sh ${failed[*]}"
	exit 1
fi
echo "all ${#chosen[@]} steps passed in $SECONDS s"
