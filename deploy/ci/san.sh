#!/usr/bin/env bash
# Three hypervisor hosts on an iSCSI array with two paths, with systemd, real kernels and a running corosync:
#
#   deploy/ci/san.sh                  all stories
#   deploy/ci/san.sh path crash       only these
#
# The commands of deploy/docs/kvm.md set the hosts up and migrate a guest. In each story, qemu-io writes to a qcow2 image on each GFS2
# file system, while the other hosts keep trying to open that image. Afterwards every flushed write must be there, no image may have had
# two writers, and the images and kernel logs must be clean. At the end, so must be fsck.
#
# The story volumes has hosts of its own, without GFS2.
#
# It needs what boot.sh needs, a kernel with nftables, and 4 GB of memory. DEBIAN, PACKAGES, MASTER and SUITE mean the same as there.
# KERNEL=newest gives the hosts Debian 13 and the kernel that the page installs, in place of User-Mode Linux. That needs the package
# qemu-system-x86, and is slow: use STORES=3 EXPIRY=60.
# STORES=NUMBER (25) is the number of file systems. PAUSE=SECONDS (2) lies between the writes to an image.
# EXPIRY=SECONDS (30) is how long a host may be silent.
#
# The stories:
# shellcheck disable=SC2034 # the parts read the variables
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

all=$(sed -n 's/^story_\([a-z]*\)() { # /\1 /p' deploy/ci/san/stories.sh)
stories=("$@")
(($#)) || mapfile -t stories < <(cut -d ' ' -f 1 <<<"$all")
for story in "${stories[@]}"; do
	if ! grep -q "^$story " <<<"$all"; then
		sed -n '2,/^# The stories/s/^# \?//p' deploy/ci/san.sh
		while read -r story about; do printf '  %-10s %s\n' "$story" "$about"; done <<<"$all"
		exit 2
	fi
done

parts=(deploy/ci/{steps,boot/{machines,stories,guide},san/{array,hosts,page,workload,volumes,stories}}.sh)
[[ ${KERNEL-} != newest ]] || parts+=(deploy/ci/san/qemu.sh)
for part in "${parts[@]}"; do
	# shellcheck source=/dev/null
	. "$part"
done
[[ ${KERNEL:-newest} == newest ]] || die "KERNEL=$KERNEL: want newest, or nothing for User-Mode Linux"
: "${STORES:=25}" "${PAUSE:=2}" "${EXPIRY:=30}" "${MASTER:=nodes}"
[[ $STORES =~ ^([3-9]|[1-9][0-9])$ ]] || die "STORES=$STORES: want 3 to 99"
[[ $PAUSE =~ ^[0-9](\.[0-9]+)?$ ]] || die "PAUSE=$PAUSE: want a number of seconds below 10"
[[ $MASTER =~ ^(nodes|servers)$ ]] || die "MASTER=$MASTER: want nodes or servers"

dir=$(mktemp -d "${TMPDIR:-/tmp}/gulm-san.XXXXXX")
net=gulm-${dir##*.} switch=''
: "${DEBIAN:=$dir/debian}" "${PACKAGES:=$dir/packages}"
trap clean EXIT
trap 'exit 1' INT TERM

if [[ ${stories[*]} != volumes && " ${stories[*]} " == *" volumes "* ]]; then
	DEBIAN=$DEBIAN PACKAGES=$PACKAGES deploy/ci/san.sh volumes
fi
hosts_up
[[ ${KERNEL-} != newest ]] || page_kernel
page_storage
page_cluster
if [[ ${stories[*]} == volumes ]]; then
	story_volumes
else
	page_guest
	more_stores
	for story in "${stories[@]}"; do
		[[ $story != volumes ]] || continue
		step "$story: $(sed -n "s/^$story //p" <<<"$all")"
		"story_$story"
	done
	check_stores
fi
step "passed"
