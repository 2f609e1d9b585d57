#!/usr/bin/env bash
# The gate: what has to pass before a change goes in. release-check.sh has the slow suites.
#
#   deploy/ci/check.sh            what CI runs; needs root and the packages that .ci/run installs
#   deploy/ci/check.sh STEP...    these steps
#   deploy/ci/check.sh list       the steps and their time limits
#
# A failed static check stops the run. After a failed test everything else still runs; nothing is retried. No step may change the tree.
# Each command is printed, so that you can repeat one alone. A test that runs as root fails if it lacks a tool or a privilege,
# unless GULM_REQUIRE_TOOLS=0.
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"

# The limits allow for empty caches and a busy machine.
steps='
static    30m  check_static
quick     20m  as_user go test ./...
tagged    30m  as_user deploy/ci/tagged.sh
long      20m  test_long
packages  25m  deploy/ci/packages.sh
gfs2      25m  deploy/ci/gfs2.sh'

check_static() {
	local module
	export GOGC=400 # trades memory for time; the daemons of the other steps keep their default
	run check_format .
	while IFS= read -r module; do
		run go -C "$module" mod tidy -diff
	done < <(find . -name testdata -prune -o -name go.mod -printf '%h\n')
	run go run ./deploy/tools/protogen -check
	run go vet -tags e2e,nextlevel,invariants ./...
	# These modules import internal packages, and the gate does not run their tests.
	run go vet -C cmd/gulm_bench/full -tags e2e ./...
	run go vet -C deploy/tools/migrate -tags e2e ./...
	run go tool staticcheck -tags e2e ./...
	run deploy/ci/lint.sh
}

# The tests that -short leaves out, and that no change may break: stored data, a rolling upgrade, and the example of the protocol.
test_long() {
	must_run 'TestStoredData|TestRelease_SameResults|TestUpgrade|TestUpgrade_jobs' -tags e2e ./cmd/internal/testbed/e2e ./server/internal/state
	must_run 'TestPython.*' -tags e2e ./cmd/internal/noded
}

main "$@"
