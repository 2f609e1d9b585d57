#!/usr/bin/env bash
# Builds everything that a release consists of, from a clean clone of the last commit:
#
#   deploy/package/release.sh [VERSION] FOLDER        the default VERSION is in cmd/internal/version/VERSION
#
# The folder gets the sources, static programs, Debian and RPM packages, the release notes and SHA256SUMS. The same commit
# and C compiler give the same files. ARCHS="amd64 arm64" are the architectures, MAINTAINER="NAME <ADDRESS>" is who answers for them.
# It sets no tag and sends nothing anywhere.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if (($# == 1)) && [[ ! $1 =~ ^(-|[0-9]+\.[0-9]+\.) ]]; then
	set -- "$(git show HEAD:cmd/internal/version/VERSION)" "$1"
fi
if (($# != 2)) || [[ ! $1 =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]]; then
	sed -n '2,/^set/{/^set/d;s/^# \?//p}' "${BASH_SOURCE[0]}" >&2
	exit 2
fi
version=$1
mkdir -p "$2"
out=$(cd "$2" && pwd)
if [[ -n $(ls -A "$out") ]]; then
	echo "$out is not empty: name a new directory" >&2
	exit 1
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git clone --quiet --no-hardlinks . "$work/src"
cd "$work/src"
# A release is recorded only after its own commit, so this is a later one.
if grep -q "^$version " deploy/ci/released/releases; then
	echo "$version is already released: check out that release, or omit the version" >&2
	exit 1
fi
notes=$(awk -v heading="## $version" '/^## / { inside = $0 == heading } inside' CHANGELOG.md)
if [[ -z $notes ]]; then
	echo "CHANGELOG.md of the last commit has no heading \"## $version\": remove \"(unreleased)\"" >&2
	exit 1
fi
# shellcheck source=compiler.sh
. deploy/package/compiler.sh
for arch in ${ARCHS:-amd64 arm64}; do
	if ! command -v "$(compiler_for "$arch")" >/dev/null; then
		echo "the packages for $arch need the C compiler $(compiler_for "$arch"): install it, or set ARCHS" >&2
		exit 1
	fi
done
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

# pack NAME FOLDER: an archive of a folder that does not depend on who makes it, and when.
pack() {
	tar --create --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --directory "$2" "$1" | gzip -9n >"$out/$1.tar.gz"
}

git archive --format=tar --prefix="lock_gulmd-$version/" HEAD | gzip -9n >"$out/lock_gulmd-$version.tar.gz"
echo "$notes" >"$out/release-$version.md"
for arch in ${ARCHS:-amd64 arm64}; do
	ARCH=$arch deploy/package/build.sh "$version" "$out"
	name=lock_gulmd-$version-linux-$arch
	mkdir -p "$work/$name"
	# As in build.sh, so that these are the programs of the packages.
	CGO_ENABLED=0 GOARCH=$arch go build -trimpath -buildvcs=false -ldflags "-s -w -X lock_gulmd/cmd/internal/version.release=v$version" \
		-o "$work/$name/" ./cmd/...
	go run ./deploy/tools/notices "$work/$name"/{lock_gulmd,gulm_noded,gulm_tool} >"$work/$name/copyright"
	pack "$name" "$work"
done

cd "$out"
sha256sum -- * >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" .
echo "commit $(git -C "$work/src" rev-parse HEAD)"
cat SHA256SUMS
