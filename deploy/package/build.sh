#!/usr/bin/env bash
# Builds the Debian and RPM packages:
#
#   deploy/package/build.sh [VERSION] FOLDER        the default VERSION is in cmd/internal/version/VERSION
#
# The same sources and VERSION give the same packages. MAINTAINER="NAME <ADDRESS>" is who answers for them,
# ARCH another architecture of Go than this machine's. Without a C compiler for it, the library for Cluster MD is left out.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=compiler.sh
. deploy/package/compiler.sh
if (($# == 1)) && [[ ! $1 =~ ^(-|[0-9]+\.[0-9]+\.) ]]; then
	set -- "$(<cmd/internal/version/VERSION)" "$1"
fi
if (($# != 2)); then
	sed -n '2,/^set/s/^# \?//p' "${BASH_SOURCE[0]}" >&2
	exit 2
fi
export VERSION=$1
if grep -qs "^$VERSION " deploy/ci/released/releases; then
	echo "warning: $VERSION is an earlier release; omit it to build this tree as $(<cmd/internal/version/VERSION)" >&2
fi
mkdir -p "$2"
out=$(cd "$2" && pwd)
FILES=$(mktemp -d)
trap 'rm -rf "$FILES"' EXIT
export ARCH="${ARCH:-$(go env GOARCH)}" MAINTAINER="${MAINTAINER:-lock_gulmd <root@localhost>}"
# The time of the sources: that of the last commit, or of the changelog where there is no repository.
SOURCE_DATE_EPOCH=$(git -c safe.directory="$PWD" log -1 --format=%ct 2>/dev/null || stat -c %Y CHANGELOG.md)
export SOURCE_DATE_EPOCH

stamp="-s -w -X lock_gulmd/cmd/internal/version.release=v$VERSION"
mkdir "$FILES"/{bin,tools,completion,proto}
CGO_ENABLED=0 GOARCH=$ARCH go build -trimpath -buildvcs=false -ldflags "$stamp" -o "$FILES/bin/" ./cmd/...
# The manual pages and completions are what programs print, so they have to run here.
tools=$FILES/bin
if [[ $ARCH != $(go env GOHOSTARCH) ]]; then
	tools=$FILES/tools
	GOARCH='' CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "$stamp" -o "$tools/" ./cmd/...
fi
for shell in bash zsh; do
	"$tools/gulm_tool" completion "$shell" >"$FILES/completion/$shell"
done
go run ./deploy/tools/notices "$FILES"/bin/{lock_gulmd,gulm_noded,gulm_tool} >"$FILES/copyright"
go run ./deploy/tools/documents "$FILES/documents"
cp proto/gulm/v1/*.proto "$FILES/proto/"
gzip -9n <CHANGELOG.md >"$FILES/NEWS.gz"
cat >"$FILES/changelog.yaml" <<-END
	- semver: $VERSION
	  date: $(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)
	  packager: $MAINTAINER
	  deb: {urgency: medium, distributions: [stable]}
	  changes: [{note: "NEWS.gz says what is new."}]
END
sed 's/lock_gulmd/gulm_noded/g' deploy/package/init.d/lock_gulmd >"$FILES/gulm_noded.init"
for daemon in lock_gulmd gulm_noded; do
	sed "s/lock_gulmd/$daemon/g" deploy/package/scripts/{account,init-saves}.sh >"$FILES/$daemon.pre"
	sed "s/lock_gulmd/$daemon/g" deploy/package/scripts/init-restores.sh >"$FILES/$daemon.posttrans"
done
cat deploy/package/scripts/server-installed.sh >>"$FILES/lock_gulmd.posttrans"

cp deploy/package/gulm-noded.yaml "$FILES/"
compiler=$(compiler_for "$ARCH")
if command -v "$compiler" >/dev/null; then
	"$compiler" -shared -fPIC -O2 -s -Wall -D_FORTIFY_SOURCE=2 -Wl,-z,relro,-z,now,-soname,libcmap.so.4,--version-script=deploy/package/cmap/libcmap.map \
		-o "$FILES/libcmap.so.4" deploy/package/cmap/libcmap.c -ldl
else
	echo "warning: $compiler is not installed, so gulm-noded lacks the library that Cluster MD and fsck.ocfs2 need" >&2
	sed -i '/src: libcmap/d' "$FILES/gulm-noded.yaml"
fi

# Each page goes to the package of its program.
go run ./deploy/tools/manual "$tools" "$FILES/pages"
while read -ra pages; do
	package=${pages[0]}
	for page in "${pages[@]:1}"; do
		for file in "$FILES"/pages/*/$page; do
			section=$(basename "$(dirname "$file")")
			mkdir -p "$FILES/man/$package/$section"
			gzip -9n <"$file" >"$FILES/man/$package/$section/$(basename "$file").gz"
		done
	done
done <<-'PAGES'
	lock-gulmd lock_gulmd.8 *.5 gulm-fence_*.8
	gulm-noded gulm_noded.8
	gulm-tools gulm_tool*.8 gulm_run.8 gulm_bench*.8 fence_node.8
PAGES

(cd deploy/package/nfpm && go build -o "$FILES/package" .)
ln -s "$PWD/deploy" "$FILES/deploy"
cd "$FILES" # the descriptions name files from here
./package "$out" deploy/package/lock-gulmd.yaml gulm-noded.yaml deploy/package/gulm-tools.yaml
