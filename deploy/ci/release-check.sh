#!/usr/bin/env bash
# The release check: the suites for which the gate has no time. It needs root and the packages that `.ci/run release` installs.
#
#   deploy/ci/release-check.sh                   the suites that a release needs, one after the other
#   deploy/ci/release-check.sh SUITE...          these suites; SUITE can be a group, such as kernel or weekly/boot
#   deploy/ci/release-check.sh weekly            the suites that a release does not need
#   deploy/ci/release-check.sh list [SUITE...]   their names, time limits and commands
#
# After a failed suite the others still run. The workflow release runs each on a machine of its own.
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"
# A result has to be that of this tree, in the suite's own layout.
unset GULM_BIN GULM_RELEASE_BIN KERNEL KERNEL2 MASTER LAYOUT SUITE NODES STORES

# A time limit is at least twice the usual duration on two CPUs without KVM. The stories of one row share a cluster.
# TestSuites_HaveEveryStory finds a story that has no row.
# shellcheck disable=SC2016 # the runner evaluates the commands
steps='
search                   40m  GULM_SEED=$(seed) deploy/ci/search.sh 5m
e2e/nodes                50m  test_nodes
e2e/cluster              40m  test_cluster
e2e/rest                 60m  test_rest
variants                 30m  test_variants
race                     90m  test_races
readme                   15m  must_run TestReadme -tags e2e ./cmd/internal/testbed/e2e
manual                   15m  must_run "TestClientGuide|TestScrape_AsDocumented|TestWeek" -tags e2e ./cmd/internal/testbed/e2e
agents                   25m  go test -tags e2e -timeout 20m ./cmd/internal/testbed/agenttest
migrate                  20m  go test -C deploy/tools/migrate -vet=off -tags e2e ./...
procedures               60m  deploy/ci/procedures.sh
boot/core                60m  deploy/ci/boot.sh restart reboot shutdown outage
boot/guide               60m  deploy/ci/boot.sh guide
kernel/nodes             60m  kernel 6.1 nodes locks restart crash
kernel/servers           60m  kernel 6.1 servers resets locks restart crash
kernel/agree             60m  kernel 6.1 servers agree
kernel/upgrade           60m  kernel 6.1 nodes upgrade
kernel/newest            60m  kernel newest nodes renaming busy restart crash cut gfs2
soak                     60m  deploy/ci/soak.sh --seed "$(seed)" --layout combined
install                  15m  deploy/ci/install.sh
fresh                    30m  deploy/ci/unprivileged.sh --fresh sh -c "go run ./cmd/gulm_tool demo && go test ./..."

weekly/kernel/failures  150m  kernel 6.1 both quorum pair wake cut outage waiter takeover newmaster
weekly/kernel/paths     150m  kernel 6.1 both cutmount blip together cutumount cutcrash slots networks
weekly/kernel/gfs2      150m  kernel 6.1 both withdraw freeze grow addjournal newjournal standby spectators retune remount stuck
weekly/kernel/volumes   150m  kernel 6.1 both mirror volumes legs newleg staleleg torn layout diverged queueing sitereboot
weekly/kernel/dlm       120m  kernel 6.1 both names purge udev libdlm anyuser granted direct turns closed errors timer
weekly/kernel/programs  120m  kernel 6.1 both programs mail orphans fullrun
weekly/kernel/sizes     150m  kernel 6.1 both scan pressure many
weekly/kernel/coherence 200m  kernel 6.1 both coherence
weekly/kernel/central   180m  kernel 6.1 servers values control message snapshots full stale evicting upgrade
weekly/kernel/figures   120m  kernel 6.1 nodes sharing controld; kernel 6.1 servers relearn
weekly/kernel/emulated  120m  kernel 6.12 nodes oops softdog; kernel newest nodes withdraw newjournal mirror newdisk
weekly/boot/units        90m  deploy/ci/boot.sh crash home alone agents
weekly/boot/watchdogs    90m  deploy/ci/boot.sh softdog pause sbd idle
weekly/boot/disks        90m  deploy/ci/boot.sh late fullrun
weekly/boot/pacemaker    90m  deploy/ci/boot.sh packages procedures pacemaker
weekly/boot/migrations   90m  deploy/ci/boot.sh migration o2cb
weekly/san/stores       120m  deploy/ci/san.sh planted path paths array crash partition expire
weekly/san/newest       120m  KERNEL=newest STORES=3 EXPIRY=60 deploy/ci/san.sh expire crash reboots
weekly/san/volumes       60m  SUITE=trixie EXPIRY=60 deploy/ci/san.sh volumes
weekly/soak/witness     100m  deploy/ci/soak.sh --seed "$(seed)" --layout witness --faults all
weekly/soak/dedicated   100m  deploy/ci/soak.sh --seed "$(seed)" --layout dedicated --faults all
weekly/limits            60m  go test -tags e2e -timeout 50m ./cmd/internal/testbed/e2e -run "^Test(Thresholds_|Blackout$)"
weekly/comparison        30m  go test -C cmd/gulm_bench/full -tags e2e -timeout 25m ./...
weekly/prometheus        20m  deploy/ci/prometheus3.sh'

# seed prints a number that depends on the commit, so that a failure does not go away by a second run.
seed() { echo $((16#$(tree_git rev-parse --short=7 HEAD))); }

# All tests at full size, which includes the models.
full=(go test -tags e2e -vet=off -timeout 25m)

# The node daemon's tests start hundreds of processes, so they run alone.
test_nodes() {
	run "${full[@]}" ./client/...
	run "${full[@]}" -p 1 ./cmd/internal/noded{,/programs}
}

# The tests that are skipped here have suites of their own.
test_cluster() {
	run "${full[@]}" ./cmd/internal/testbed/e2e -skip '^Test(Readme|ClientGuide|Scrape_AsDocumented|Week)$|^TestThresholds_|^TestBlackout$/^[15]$'
}

test_rest() {
	local packages
	mapfile -t packages < <(go list -tags e2e ./... | grep -vE '/client(/|$)|/cmd/internal/(testbed/agenttest|noded|noded/programs|testbed/e2e)$')
	run "${full[@]}" "${packages[@]}"
}

# Tests of the gate again, in builds and with a log store that are not the default.
test_variants() {
	must_run 'TestNext_.*' -tags e2e,nextlevel ./ccs ./server/internal/codec ./server
	run go test -vet=off -short -tags e2e,invariants ./server/internal/state/lock ./server/internal/state
	run env GULM_LOG_STORE=bolt go test -vet=off -tags e2e -short ./cmd/internal/lockserver
}

# The test binary is also the daemons. The tests left out simulate clusters, which takes the detector minutes.
# One CPU each: a race is found by the order of events, not by chance. Processes exit at once instead of after a second.
test_races() {
	local race=(-tags e2e -race -vet=off -cpu 1 -parallel 4 -short) # tests that otherwise mostly wait compete for the CPU here
	export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 GOGC=400
	run go test "${race[@]}" -timeout 50m -skip '^Test(Simulation|Doubt|Watchdog)' ./cmd/internal/{noded,noded/programs,lockserver}
	run go test "${race[@]}" -timeout 25m ./client/... ./fence ./cmd/internal/{serverconf,tool,service} ./server/internal/{master,rpc/...,outbox,machine}
	GULM_SEED=1 must_run TestSimulation_resumes "${race[@]}" ./server/gulmtest -schedules 1
}

# kernel KERNEL nodes|servers|both STORY... runs stories with that dlm_master. The times are those for a machine with two CPUs.
kernel() {
	local expiry=30 master
	[[ $1 == 6.1 ]] || expiry=60
	for master in ${2/both/nodes servers}; do
		run env KERNEL="$1" MASTER="$master" EXPIRY="${EXPIRY:-$expiry}" PAUSE="${PAUSE:-2}" deploy/ci/kernel.sh "${@:3}"
	done
}

main "$@"
