#!/usr/bin/env bash
# Tests the alert rules and the manual's scrape configuration with Prometheus 3, from Debian 14. Debian 12 has version 2, which the other
# suites use. It needs root, and installs nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh
# shellcheck source=deploy/ci/debian.sh
. deploy/ci/debian.sh

(cd "$dir" && in_suite forky apt-get -q download prometheus promtool)
for package in "$dir"/*.deb; do dpkg -x "$package" "$dir"; done
export PATH=$dir/usr/bin:$PATH GULM_REQUIRE_TOOLS=1
for program in prometheus promtool; do
	"$program" --version | grep ', version 3\.' || die "$program is not version 3"
done
go test -count=1 -p 1 -tags e2e -run '^(TestRules|TestDashboard|TestAlerts_|TestScrape_|TestFaults$)' ./deploy/package/monitoring ./server ./cmd/internal/testbed/e2e
