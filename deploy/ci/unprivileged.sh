#!/usr/bin/env bash
# Runs a command as a new user of the project would: as an ordinary user, in a copy of the work tree without its history,
# without cgo, and with no network except loopback. The modules are already downloaded.
#
#   deploy/ci/unprivileged.sh go test ./...            keeps that user's build cache in /var/cache/gulm-ci, and gives it a cgroup; no test result is reused
#   deploy/ci/unprivileged.sh --fresh go test ./...    with an empty cache, Go's default flags and no cgroup
#
# It needs root and iproute2.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if (($# == 0 || EUID != 0)); then
	echo "usage, as root: deploy/ci/unprivileged.sh [--fresh] COMMAND..." >&2
	exit 2
fi
id=65534

if [[ $1 == --inside ]]; then
	home=$2
	ip link set lo up
	# The toolchain and the modules may be below a directory that only root can enter.
	mount --bind -o ro "$(go env GOROOT)" "$home/goroot"
	mount --bind -o ro "$(go env GOMODCACHE)" "$home/modules"
	[[ -z ${GULM_USER_CGROUP-} ]] || echo $$ >"$GULM_USER_CGROUP/cgroup.procs"
	cd "$home/source"
	exec setpriv --reuid $id --regid $id --clear-groups env -i HOME="$home" PATH="$home/goroot/bin:$home/bin:/usr/bin:/bin" \
		GOMODCACHE="$home/modules" GOPROXY=off CGO_ENABLED=0 "${@:3}"
fi

if [[ $1 == --fresh ]]; then
	shift
else
	cache=/var/cache/gulm-ci
	install -d -o $id -g $id -m 700 $cache
	# Each copy has another path, which must not be part of the cache's keys.
	set -- GOCACHE=$cache GOFLAGS="-trimpath -count=1" "$@"
	# As systemd does for a user's services. Without it, the tests of jobs are skipped.
	if cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) && GULM_USER_CGROUP=$(mktemp -d "$cgroups/gulm-user.XXXXXX"); then
		export GULM_USER_CGROUP
		chown -R $id:$id "$GULM_USER_CGROUP"
	fi
fi

clean_up() {
	rm -rf "$home"
	if [[ -n ${GULM_USER_CGROUP-} ]] && echo 1 >"$GULM_USER_CGROUP/cgroup.kill"; then
		sleep 0.2
		find "$GULM_USER_CGROUP" -depth -type d -delete || true # an empty one does no harm
	fi
}

go mod download
home=$(mktemp -d /tmp/gulm-user.XXXXXX)
trap clean_up EXIT
mkdir "$home"/{source,goroot,modules}
tar --create --exclude=./.git . | tar --extract --directory "$home/source"
# The tests of the examples need the caller's Node.js, not that of the distribution.
if node=$(command -v node); then install -D "$node" "$home/bin/node"; fi
chown -R $id:$id "$home"
# The mounts exist only in the new namespace, so removing $home here cannot reach the real directories.
unshare --mount --propagation private --net deploy/ci/unprivileged.sh --inside "$home" "$@"
