#!/usr/bin/env bash
# Runs the commands of deploy/docs/kvm.md, from an empty LUN to a migrated guest, on three hosts with systemd, real kernels, two iSCSI
# paths and a running corosync.
#
# It needs what boot.sh needs, and 4 GB of memory. DEBIAN, PACKAGES and MASTER mean the same as there.
# EXPIRY=SECONDS (30) is how long a host may be silent.
# shellcheck disable=SC2034 # the parts read the variables
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

for part in deploy/ci/{steps,boot/{machines,stories,guide},san/{array,hosts,page}}.sh; do
	# shellcheck source=/dev/null
	. "$part"
done
: "${EXPIRY:=30}" "${MASTER:=nodes}"
((!$#)) || die "usage: deploy/ci/san.sh"
[[ $MASTER =~ ^(nodes|servers)$ ]] || die "MASTER=$MASTER: want nodes or servers"

dir=$(mktemp -d "${TMPDIR:-/tmp}/gulm-san.XXXXXX")
net=gulm-${dir##*.} switch=''
: "${DEBIAN:=$dir/debian}" "${PACKAGES:=$dir/packages}"
trap clean EXIT
trap 'exit 1' INT TERM

hosts_up
page_storage
page_cluster
page_guest
step "passed"
