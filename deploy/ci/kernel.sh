#!/usr/bin/env bash
# GFS2, OCFS2, Cluster MD and Cluster LVM on three nodes with real kernels, lock_gulmd and gulm_noded:
#
#   deploy/ci/kernel.sh                 all stories
#   deploy/ci/kernel.sh crash cut       only these
#   deploy/ci/kernel.sh crash gfs2      only with GFS2; also ocfs2, md and lvm
#
# At the end there is a table. After a failure the logs stay in the folder that it names.
# It needs Debian 12 on x86-64, root, /dev/net/tun, Go, the packages gcc, git, libc6-dev, iproute2, jq, openssl, perl and systemd, and current
# package lists (apt-get update); no KVM. Nothing is installed.
#
# KERNEL=6.1 (the default) boots User-Mode Linux. KERNEL=6.12 boots Debian's kernel under QEMU, which is slower and also needs the
# packages qemu-system-x86 and xz-utils. So do KERNEL=newest, the newest kernel in the backports of Debian 13, and a series from there,
# such as KERNEL=6.18. Under QEMU, KERNEL2 gives node 2 another of these kernels. MEMORY=MB is the memory of each node.
# DEBS=DIRECTORY keeps the packages, also unpacked. EXPIRY=SECONDS (10, under QEMU 30) is how long a node may be silent: a busy machine
# needs more, since a killed daemon has to be back until then. MASTER=servers lets the lock servers manage the locks of the DLM.
# PAUSE=SECONDS (0.3) lies between the items of each writer. With all four users that keeps two CPUs busy.
# GULM_BIN=DIRECTORY has lock_gulmd, gulm_noded and gulm_tool to use instead of this tree's. Several runs can share a machine and DEBS.
#
# The stories:
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

all=$(sed -n 's/^\([a-z]*\)() { # story: \(.*\)/\1 \2/p' deploy/ci/kernel/stories*.sh)
stories=() users=()
for word in "$@"; do
	if [[ $word =~ ^(gfs2|ocfs2|md|lvm)$ ]]; then
		users+=("$word")
	elif grep -q "^$word " <<<"$all"; then
		stories+=("$word")
	else
		sed -n '2,/^set/s/^# \?//p' "${BASH_SOURCE[0]}"
		while read -r word about; do printf '  %-9s %s\n' "$word" "$about"; done <<<"$all"
		exit 2
	fi
done

# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh
: "${KERNEL:=6.1}" "${MASTER:=nodes}" "${PAUSE:=0.3}"
for word in "$KERNEL" ${KERNEL2:+"$KERNEL2"}; do
	[[ $word =~ ^(newest|[0-9]+\.[0-9]+)$ ]] || die "kernel $word: want 6.1, 6.12, newest, or a series such as 6.18"
	[[ $word != 6.1 || -z ${KERNEL2-} ]] || die "KERNEL2 needs QEMU, so neither kernel can be 6.1"
done
case $KERNEL in
6.1) emulator=uml EXPIRY=${EXPIRY:-10} ;;
*) emulator=qemu EXPIRY=${EXPIRY:-30} ;;
esac
[[ ${MEMORY-} =~ ^([1-9][0-9]{2,})?$ ]] || die "MEMORY=$MEMORY: want a number of MB, at least 100"
[[ $EXPIRY =~ ^([4-9]|[1-9][0-9]+)$ ]] || die "EXPIRY=$EXPIRY: want a number of seconds, at least 4"
[[ $PAUSE =~ ^[0-9](\.[0-9]+)?$ ]] || die "PAUSE=$PAUSE: want a number of seconds below 10"
case $MASTER in
nodes) # The kernels then send no locks to the node daemons and the lock servers.
	all=$(grep -vF '(MASTER=servers only)' <<<"$all")
	for word in "${stories[@]}"; do grep -q "^$word " <<<"$all" || die "the story $word needs MASTER=servers"; done
	;;
servers) ;;
*) die "MASTER=$MASTER: want nodes or servers" ;;
esac
if [[ $emulator == uml ]]; then
	all=$(grep -vF '(needs QEMU)' <<<"$all")
	for word in "${stories[@]}"; do grep -q "^$word " <<<"$all" || die "the story $word needs QEMU: set KERNEL=6.12 or KERNEL=newest"; done
fi
# Such a story crashes other kernels, so there it runs only if it is named.
[[ $KERNEL == newest ]] || ((${#stories[@]})) || all=$(grep -vF '(needs a new kernel)' <<<"$all")
((${#stories[@]})) || mapfile -t stories < <(cut -d ' ' -f 1 <<<"$all")
((${#users[@]})) || users=(gfs2 ocfs2 md lvm)

# shellcheck source=deploy/ci/kernel/host.sh
. deploy/ci/kernel/host.sh
check_host
dir=$(mktemp -d "${TMPDIR:-/tmp}/gulm-kernel.XXXXXX")
DEBS=$(realpath -m "${DEBS:-$dir/debs}")
for part in deploy/ci/debian.sh deploy/ci/kernel/{steps,endings,machine,"machine-$emulator",cluster,stories*}.sh; do
	# shellcheck source=/dev/null
	. "$part"
done
trap clean EXIT
trap 'exit 1' INT TERM

# A story with a function STORY_setup changes the cluster before it starts, so among others it gets a run of its own.
has_setup() { declare -F "$1_setup" >/dev/null; }
if has_setup "${stories[*]}"; then "${stories[0]}_setup"; fi
cluster_up
results=()
failed=0
for story in "${stories[@]}"; do
	began=$SECONDS result=ok
	step "$story: $(sed -n "s/^$story //p" <<<"$all")"
	# In a shell of its own, so that the next story can follow.
	if ((${#stories[@]} > 1)) && has_setup "$story"; then
		DEBS=$DEBS deploy/ci/kernel.sh "$story" "${users[@]}" &
	else
		"$story" &
	fi
	wait $! || result=FAILED
	results+=("$(printf '%-9s %-6s %4d s' "$story" "$result" $((SECONDS - began)))")
	if [[ $result == FAILED ]]; then
		((failed += 1))
		explain
		((${#results[@]} == ${#stories[@]})) || begin_anew
	fi
done
printf '%s\n' "" "${results[@]}"
exit $((failed > 0))
