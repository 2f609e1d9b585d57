#!/usr/bin/env bash
# The soak test: real processes with default settings and mutual TLS, under load and random faults.
#
#   deploy/ci/soak.sh [--time 3m] [--seed N] [--faults LIST] [--layout combined|dedicated|witness] [--log-store wal|bolt] [--server BINARY]
#
# Each selected kind of fault occurs at least twice, even if that takes longer than --time.
# It needs root. --help lists the faults; cmd/internal/testbed/soak/DESIGN.md says what is checked.
# GULM_BIN=DIRECTORY has lock_gulmd, gulm_noded and gulm_tool, which are built otherwise.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT

set -- --units "$root/deploy/package/systemd" "$@"
go build -C "$root/cmd/gulm_bench/full" -buildvcs=false -o "$bin/" ./soak
# Bad arguments and missing tools are reported before the longer builds.
"$bin/soak" --check "$@"
case " $* " in *" --help "* | *" -h "*) exit ;; esac
if [[ -n ${GULM_BIN-} ]]; then
	cp "$GULM_BIN"/{lock_gulmd,gulm_noded,gulm_tool} "$bin/"
else
	go build -C "$root" -buildvcs=false -o "$bin/" ./cmd/lock_gulmd ./cmd/gulm_noded ./cmd/gulm_tool
fi
go build -C "$root/cmd/gulm_bench/full" -buildvcs=false -o "$bin/gulm_bench" .
"$bin/soak" "$@"
