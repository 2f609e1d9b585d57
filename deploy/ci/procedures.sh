#!/usr/bin/env bash
# Runs the commands of deploy/docs/servers.md, maintenance.md and disaster-recovery.md from the pages. Most stories use a cluster with a
# history: a node was added, a server replaced, the certificates renewed, and an outlet and a password changed. It needs root.
#
#   deploy/ci/procedures.sh             all stories, five at a time; most take one to three minutes
#   deploy/ci/procedures.sh STORY...    these; `list` shows all
#
# Machines are namespaces with default settings. Stand-ins are ssh, systemctl and the PDU. GULM_BIN and GULM_RELEASE_BIN name
# directories with the binaries of this tree and of the last release, which are built otherwise.
#
# The stories of jobs.md, reboot and sleep boot real systemd with the shipped units, and need cgroup2, D-Bus and Debian's cron.
# The story unit needs redis-tools, and the package redis-server unpacked in /usr/local/share/redis-server, as .ci/run does.
# LOGS names a directory that receives each story's logs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source=$PWD system_path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# shellcheck source=steps.sh
. deploy/ci/steps.sh
# shellcheck source=namespaces.sh
. deploy/ci/namespaces.sh
# shellcheck source=procedures/farm.sh
. deploy/ci/procedures/farm.sh
# shellcheck source=procedures/servers.sh
. deploy/ci/procedures/servers.sh
# shellcheck source=procedures/disasters.sh
. deploy/ci/procedures/disasters.sh
# shellcheck source=procedures/maintenance.sh
. deploy/ci/procedures/maintenance.sh
# shellcheck source=procedures/systemd.sh
. deploy/ci/procedures/systemd.sh
# shellcheck source=procedures/jobs.sh
. deploy/ci/procedures/jobs.sh
# shellcheck source=procedures/unit.sh
. deploy/ci/procedures/unit.sh
# shellcheck source=procedures/scripts.sh
. deploy/ci/procedures/scripts.sh
# shellcheck source=procedures/rented.sh
. deploy/ci/procedures/rented.sh
# shellcheck source=procedures/year.sh
. deploy/ci/procedures/year.sh

# follow PAGE HEADING N [SERVER] runs a block of commands in the present directory, for another server than lk1 if one is given.
follow() {
	local code
	code=$(blocks "$source/deploy/docs/$1" "$2" "$3") || die "$1 has no block $3 in \"$2\""
	code=${code//lk1/${4-lk1}}
	step "$2, block $3:"$'\n'"$code"
	eval "$code"
}

explain() {
	local status=$?
	set +e
	export_journals
	[[ -z ${LOGS-} ]] || install -D -m 644 -t "$LOGS/$story" "$dir"/power/*.log
	((status)) || return 0
	echo "--- the story ends here; switched outlets: $(xargs <"$dir/power/switched")"
	tail -n 12 "$dir"/power/*.log
	gulm_tool status
}

if [[ ${1-} == --inside ]]; then
	story=$2 dir=$3 cgroups=$4 bin=$GULM_BIN PATH=$GULM_BIN:$system_path
	unset GULM_CONFIG GULM_SOCKET
	mount -t tmpfs -o mode=755 none "$dir"
	create_network
	trap explain EXIT
	"story_$story"
	exit
fi

stories=$(sed -n 's/^story_\([a-z]*\)() { # /\1 /p' deploy/ci/procedures/*.sh)
[[ ${1-} != list ]] || exec cat <<<"$stories"
chosen=("$@")
(($#)) || mapfile -t chosen < <(cut -d ' ' -f 1 <<<"$stories")
for story in "${chosen[@]}"; do
	declare -F -- "story_$story" >/dev/null || die "unknown story $story; usage: deploy/ci/procedures.sh [list | STORY...]"
done
((EUID == 0)) || die "run this as root: it creates namespaces and mounts"

[[ -z ${LOGS-} ]] || LOGS=$(realpath -m "$LOGS")
work=$(mktemp -d)
cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) && cgroups+=/gulm-${work##*.}
trap 'rm -rf --one-file-system "$work"; remove_cgroups' EXIT
mkdir "$work/machines"
if [[ -z ${GULM_BIN-} ]]; then
	export GULM_BIN=$work/bin
	go build -o "$GULM_BIN/" ./cmd/{lock_gulmd,gulm_noded,gulm_tool}
fi
if [[ -z ${GULM_RELEASE_BIN-} && ${chosen[*]} == *upgrade* ]]; then
	export GULM_RELEASE_BIN=$work/release/bin
	deploy/tools/migrate/unpack-release.sh "$PWD" "$(<deploy/ci/released/commit)" "$work/release"
	go build -C "$work/release" -o bin/ ./cmd/{lock_gulmd,gulm_noded,gulm_tool}
fi
if ((${#chosen[@]} > 1)); then
	# The stories mostly sleep, and each has namespaces of its own. The output of each is printed when it ends.
	# shellcheck disable=SC2016 # for the inner shell
	printf '%s\n' "${chosen[@]}" | xargs -n 1 -P 5 bash -c '
		deploy/ci/procedures.sh "$1" &>"$0/$1.log" || echo "$1" >>"$0/failed"
		flock "$0" cat "$0/$1.log"' "$work"
	[[ ! -e $work/failed ]] || die "FAILED: $(xargs <"$work/failed")"
	exit
fi
story=${chosen[0]}
echo "=== $story"
unshare --mount --net --pid --fork --kill-child deploy/ci/procedures.sh --inside "$story" "$work/machines" "$cgroups" </dev/null || die "FAILED: $story"
step "passed: $story"
