#!/usr/bin/env bash
# GFS2 on real kernels, with each value of dlm_master: of two nodes one crashes while it writes and is fenced, the other
# replays its journal and finds all that was synced, and fsck finds no fault. This is the story replay of kernel.sh.
#
#   deploy/ci/gfs2.sh
#
# It has the prerequisites of kernel.sh, and accepts its DEBS and EXPIRY. After a failure it prints the logs.
# It installs nothing and removes its files.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if (($#)); then
	echo "usage: deploy/ci/gfs2.sh" >&2
	exit 2
fi

# Seconds for one mode, with the download and a build from an empty cache.
limit=600

work=$(mktemp -d "${TMPDIR:-/tmp}/gulm-gfs2.XXXXXX")
# The expiry is twice that of kernel.sh, so that a busy build server does not get a healthy node fenced.
export TMPDIR=$work DEBS=${DEBS:-$work/debs} EXPIRY=${EXPIRY:-20}

# kernel.sh stops its nodes and lock servers when it gets SIGTERM, which timeout passes on.
clean() {
	local p
	trap '' INT TERM HUP
	for p in $(jobs -p); do kill "$p" 2>/dev/null || true; done
	wait
	rm -rf "$work"
}
trap clean EXIT
trap 'exit 1' INT TERM HUP

# print_logs prints the end of each log of a failed run, and the last command of each node with its output.
print_logs() {
	local file node last
	shopt -s nullglob
	for file in "$work"/gulm-kernel.*/*.log; do
		[[ -s $file ]] || continue
		echo "----- ${file##*/}"
		tail -n 100 "$file"
	done
	for node in "$work"/gulm-kernel.*/node?; do
		last=$(find "$node" -name '*.out' | sort -V | tail -n 1)
		[[ -n $last ]] || continue
		echo "----- last command of ${node##*/}: $(<"${last%.out}.run")"
		tail -n 50 "$last"
	done
}

for master in nodes servers; do
	echo "GFS2 with dlm_master = $master"
	status=0
	# In the background, because a trap waits for a command in the foreground.
	MASTER=$master timeout --kill-after 60 "$limit" deploy/ci/kernel.sh replay 2> >(tee "$work/errors" >&2) &
	wait $! || status=$?
	((status)) || continue

	print_logs
	echo "----- FAILED: GFS2 with dlm_master = $master"
	((status != 124 && status != 137)) || echo "timeout after $limit s"
	grep -v '^FAILED: logs are in' "$work/errors" | tail -n 20 || true
	exit 1
done
echo "GFS2 passed with both values of dlm_master in $SECONDS s"
