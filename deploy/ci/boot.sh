#!/usr/bin/env bash
# Cluster file systems in /etc/fstab, on three machines with systemd and real kernels:
#
#   deploy/ci/boot.sh                 all stories
#   deploy/ci/boot.sh pacemaker       only this one
#
# Each is lock server and node, as in the quick start. LAYOUT=dedicated puts the lock servers on three further machines.
#
# GFS2 on a shared volume group is installed as in deploy/docs/volumes.md. Then the node daemon is restarted, a machine reboots, all
# are switched off in order, and all lose their power twice and one stays off. Each time the file system is mounted again without a hand, and
# only the machine that stays off is fenced. The other stories:
#
#   guide        on four machines of its own, the commands of deploy/docs/filesystems.md: packages, init, join, GFS2, a further node;
#                then those of certificates.md renew all certificates under load
#   crash        the daemons come back at once while another service stops, and during a shutdown
#   alone        root logs in at the console and by ssh without quorum; the file system is mounted when quorum comes
#   late         on machines of its own, GFS2 on Cluster MD and Cluster LVM is mounted without an operator when disks are late at a boot
#   home         both daemons restart while the file system is mounted at /home, /srv, /opt, /var/tmp and /tmp
#   agents       stock fence agents work in the sandbox of the lock server
#   softdog      the kernel's watchdog resets a partitioned machine before its journal is replayed
#   pause        during a fencing pause softdog resets no machine in a network outage of three minutes, and fences again afterwards
#   idle         with watchdog_feed_idle it spares a machine that holds nothing; that setting needs dedicated lock servers
#   sbd          sbd resets a partitioned machine before its journal is replayed
#   packages     they install and upgrade beside pacemaker, sbd and fence-agents
#   fullrun      on machines of its own, an upgrade from the last release under load; after a reboot a full /run stops no restart or recovery
#   procedures   the commands for crm and pcs in deploy/docs/moving-from-pacemaker.md
#   pacemaker    Pacemaker runs the node daemon and a file system
#   migration    on machines of its own, from Pacemaker with dlm_controld and back, as on that page
#   o2cb         on machines of its own, an OCFS2 volume moves from o2cb and back, as in deploy/docs/moving-from-o2cb.md
#
# After procedures or pacemaker the machines belong to Pacemaker: only these can follow.
#
# It needs Debian 12 on x86-64, root, /dev/net/tun, iproute2, e2fsprogs, gcc, jq, libc6-dev, Go, current package lists (apt-get update), 5 GB of disk and
# some 30 minutes; no KVM. Nothing is installed. After a failure the logs stay in the folder that it names.
#
# SUITE=trixie gives the machines Debian 13 and its kernel, instead of Debian 12 (bookworm).
# DEBIAN=FOLDER keeps the Debian that the machines start with, RELEASE=FOLDER the packages of release 0.1.0, FORMER=FOLDER those of the last one,
# PACKAGES=FOLDER those of this tree. GULM_BIN=FOLDER has lock_gulmd, gulm_noded, gulm_tool and fence_watchdog, which are built otherwise.
# EXPIRY=SECONDS (20) is how long a node may be silent. MASTER=servers lets the lock servers manage the locks of the DLM.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

[[ $* != idle ]] || LAYOUT=dedicated

# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh
# shellcheck source=deploy/ci/boot/machines.sh
. deploy/ci/boot/machines.sh
# shellcheck source=deploy/ci/boot/stories.sh
. deploy/ci/boot/stories.sh
# shellcheck source=deploy/ci/boot/agents.sh
. deploy/ci/boot/agents.sh
# shellcheck source=deploy/ci/boot/pacemaker.sh
. deploy/ci/boot/pacemaker.sh
# shellcheck source=deploy/ci/boot/reset.sh
. deploy/ci/boot/reset.sh
# shellcheck source=deploy/ci/boot/packages.sh
. deploy/ci/boot/packages.sh
# shellcheck source=deploy/ci/boot/home.sh
. deploy/ci/boot/home.sh
# shellcheck source=deploy/ci/boot/guide.sh
. deploy/ci/boot/guide.sh
# shellcheck source=deploy/ci/boot/order.sh
. deploy/ci/boot/order.sh
# shellcheck source=deploy/ci/boot/migration.sh
. deploy/ci/boot/migration.sh
# shellcheck source=deploy/ci/boot/late.sh
. deploy/ci/boot/late.sh
# shellcheck source=deploy/ci/boot/o2cb.sh
. deploy/ci/boot/o2cb.sh
# shellcheck source=deploy/ci/boot/fullrun.sh
. deploy/ci/boot/fullrun.sh
stories=(guide restart crash home reboot shutdown alone late outage agents softdog pause idle sbd packages procedures pacemaker migration o2cb fullrun)
(($#)) || set -- "${stories[@]}"
for story in "$@"; do
	[[ " ${stories[*]} " == *" $story "* ]] || die "there is no story $story, only ${stories[*]}"
done
[[ ${LAYOUT:-combined} =~ ^(combined|dedicated)$ ]] || die "LAYOUT is combined or dedicated"
[[ $SUITE =~ ^(bookworm|trixie)$ ]] || die "SUITE is bookworm or trixie"

dir=$(mktemp -d "${TMPDIR:-/tmp}/gulm-boot.XXXXXX")
net=gulm-${dir##*.} switch=''
: "${DEBIAN:=$dir/debian}" "${RELEASE:=$dir/release}" "${FORMER:=$dir/packages-former}" "${PACKAGES:=$dir/packages}" "${EXPIRY:=20}" "${MASTER:=nodes}"
trap clean EXIT
if [[ $* == guide || $* == fullrun ]]; then
	"$1"
elif [[ $* == o2cb ]]; then
	cluster_up with_ocfs2
	o2cb
elif [[ $* == late ]]; then
	disks=(shared plain first second)
	cluster_up for_arrays
	late
elif [[ $* == migration || $* == idle ]]; then
	cluster_up
	install_volume
	"$1"
else
	for story in guide migration idle late o2cb fullrun; do
		[[ " $* " != *" $story "* ]] || DEBIAN=$DEBIAN EXPIRY=$EXPIRY deploy/ci/boot.sh $story
	done
	cluster_up
	install_volume
	for story in "$@"; do [[ $story =~ ^(guide|migration|idle|late|o2cb|fullrun)$ ]] || "$story"; done
fi
step "passed"
