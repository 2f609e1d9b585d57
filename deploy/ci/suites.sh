# The suites of release-check.sh.
# shellcheck shell=bash disable=SC2154 # use_race_detector sets race

# story_rows prints a row for each story of kernel.sh and boot.sh, so that a new story cannot be forgotten.
story_rows() {
	local story about master limit
	while read -r story about; do
		for master in nodes servers; do
			[[ $master == servers || $about != *'(MASTER=servers only)'* ]] || continue
			[[ $master/$story != nodes/sharing ]] || continue # it measures both
			[[ ! $master/$story =~ ^servers/(busy|softdog)$ ]] || continue # dlm_master does not matter to them
			[[ ! $story =~ ^(crash|restart|withdraw|agree|renaming|busy)$ ]] || echo "kernel/newest/$master/$story 90m $about"
			[[ $about != *'(needs a new kernel)'* ]] || continue
			limit=60m
			[[ $story != coherence ]] || limit=90m
			[[ $about == *'(needs QEMU)'* ]] || echo "kernel/6.1/$master/$story $limit $about"
			# 6.12 runs under emulation, so it gets only the stories about the DLM's protocol and its recovery.
			[[ ! $story =~ ^(replay|crash|restart|agree|locks|resets|oops|softdog)$ ]] || echo "kernel/6.12/$master/$story 90m $about"
		done
	done < <(sed -n 's/^\([a-z]*\)() { # story: \(.*\)/\1 \2/p' deploy/ci/kernel/stories*.sh) | sort
	echo 'boot/trixie/guide 90m the GFS2 guide on Debian 13'
	sed -n 's/^stories=(\(.*\))$/\1/p' deploy/ci/boot.sh | xargs printf 'boot/nodes/%s 60m machines with systemd\n'
	printf 'boot/servers/%s 60m machines with systemd\n' guide restart crash home reboot shutdown late outage
	printf 'boot/dedicated/%s 60m machines with systemd, and dedicated lock servers\n' crash shutdown alone outage
}

# shellcheck disable=SC2034 # for runner.sh
steps="
mutants      60m  each safety check has a test that fails without it
fresh        30m  the README's two commands, with an empty build cache
e2e          60m  the end-to-end tier: all tests, at full size
e2ebolt      20m  its scenarios on raft-boltdb
agents       25m  real fence agents against models of their devices
prometheus   20m  the alert rules and the documented scrape with Prometheus 3
modules      20m  the comparison with other systems, and the compatibility checker
racesim      90m  all packages under the race detector
twins        15m  lock engines against naive ones, 500,000 operations
state        15m  random logs and searches of the state
simulation   30m  simulated clusters and node daemons, more schedules
benchmarks   20m  every benchmark once
install      15m  go install and go get from a git URL
demo         10m  both stories of the demo
soak/combined  75m  real processes under load and every kind of fault, in the layout of the quick start
soak/dedicated 75m  the same with dedicated lock servers
soak/witness   75m  the same with two nodes and a witness
san/nodes    120m hypervisor hosts with iSCSI and multipath: the KVM page, lost paths, an array outage, failed hosts
san/servers  120m the same with central locks
$(sed -n 's|^story_\([a-z]*\)() { # |procedures/\1 20m |p' deploy/ci/procedures/*.sh)
$(story_rows)"

# As in the gate's step tests, so a test that is skipped there notices nothing here.
step_mutants() { as_user go run ./deploy/internal/mutants; }

step_fresh() { run deploy/ci/unprivileged.sh --fresh sh -c 'go build -o bin/ ./cmd/gulm_tool && bin/gulm_tool demo && go test ./...'; }

# test_all FLAG... runs the tests of all packages but agenttest. Two of them start hundreds of processes, and run alone.
test_all() {
	local packages
	packages=$(go list -tags e2e ./... | grep -vE '/cmd/internal/(agenttest|noded|e2e)$')
	mapfile -t packages <<<"$packages"
	run go test -tags e2e -vet=off -timeout 40m "$@" "${packages[@]}"
	run go test -tags e2e -vet=off -timeout 30m "$@" ./cmd/internal/noded
}

step_e2e() {
	run go vet -tags e2e ./... # the gate vets with all tags, which leaves out a few files
	test_all
	run go test -tags e2e -timeout 30m ./cmd/internal/e2e
}

# The tests left out choose their stores themselves, or do not depend on them.
step_e2ebolt() {
	run env GULM_LOG_STORE=bolt go test -tags e2e -timeout 15m \
		-skip 'TestThresholds|TestFullDisk|TestUpgrade|TestFaults|TestReadme|TestWeek' ./cmd/internal/daemon ./cmd/internal/e2e
}

step_agents() { run go test -tags e2e -timeout 20m ./cmd/internal/agenttest; }

step_prometheus() { run deploy/ci/prometheus3.sh; }

step_modules() {
	run go test -C cmd/gulm_bench/full -tags e2e ./...
	run go test -C deploy/ci/internal ./...
}

step_racesim() {
	use_race_detector
	test_all "${race[@]}"
	# Too long for -short, but worth the detector's time.
	must_run 'TestNetworks_LossOfOne|TestDoubt_BlackoutDisturbsNoJob|TestDoubt_JobWithALostGrantIsFenced' \
		-tags e2e "${race[@]}" -short=false ./cmd/internal/{daemon,noded}
}

step_twins() { must_run 'TestTwin_bulk|TestTwin' -tags e2e ./server/lock ./server/byterange -operations 500000; }

step_state() {
	must_run 'TestLaw_everything|TestSearch|TestSearch_leases|TestSearch_journals' -tags e2e ./server/state -logs 150 -states 15000
}

step_simulation() {
	must_run 'TestSimulation|TestSimulation_badDisks|TestSimulation_partialFaults|TestSimulation_singleFault' -tags e2e ./server/gulmtest -schedules 90
	must_run TestSimulation_nextLevel -tags e2e,nextlevel ./server/gulmtest -schedules 30
	must_run TestSimulation -tags e2e ./cmd/internal/noded -schedules 25
	must_run TestSimulation_anySteps -tags e2e ./cmd/internal/noded -schedules 1000
	must_run TestS4_EveryRequestIsAppliedOnce -tags e2e ./server -seeds 20
}

step_benchmarks() { run go test -tags e2e -short -run '^$' -bench . -benchtime 1x ./...; }

step_install() { run deploy/ci/install.sh; }

step_demo() {
	run go run ./cmd/gulm_tool demo --show-lease
	run go run ./cmd/gulm_tool demo --story recovery
}

step_soak() { run deploy/ci/soak.sh --seed 1 --faults all --layout "$1"; }

step_san() { run env MASTER="$1" deploy/ci/san.sh; }

step_procedures() { run deploy/ci/procedures.sh "$1"; }

# The times are those for a machine with two CPUs.
step_kernel() {
	local expiry=30
	[[ $1 == 6.1 ]] || expiry=60
	[[ $2/$3 != servers/coherence ]] || local -x DURATION=1200
	run env KERNEL="$1" MASTER="$2" EXPIRY="${EXPIRY:-$expiry}" PAUSE="${PAUSE:-2}" deploy/ci/kernel.sh "$3"
}

step_boot() {
	case $1 in
	dedicated) run env LAYOUT="$1" deploy/ci/boot.sh "$2" ;;
	trixie) run env SUITE="$1" DEBIAN="$DEBIAN-$1" deploy/ci/boot.sh "$2" ;;
	*) run env MASTER="$1" deploy/ci/boot.sh "$2" ;;
	esac
}
