#!/usr/bin/env bash
# The search: runs all seeded tests with new seeds, and all fuzz targets, and prints a command for each failure. It needs only Go.
#
#   deploy/ci/search.sh 30m                                            everything; compiling comes on top
#   deploy/ci/search.sh -exact -run anySteps 10m ./cmd/internal/noded  the simulator, with a runtime that repeats their schedules
#
# It ends with how often the simulator has reached each step, and has needed each excuse.
# GULM_SEED=NUMBER fixes the order of the targets and the seeds that each test gets. Fuzzing stays random.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOFLAGS="-buildvcs=false -trimpath" CGO_ENABLED=0 GOWORK=off

# A seed means the same only on the same commit.
echo "commit $(git describe --always --dirty --abbrev=12 2>/dev/null || echo unknown)"
# Not go run, which passes on no signal.
go build -o bin/ci/ ./deploy/ci/search
exec bin/ci/search "$@"
