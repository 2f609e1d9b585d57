#!/usr/bin/env bash
# Compares the work tree with each release in deploy/released/releases: the exported Go API, and the commands and flags of
# all binaries. Additions pass; removals and incompatible changes fail. The packages client and ccs are also compared with
# the earlier release 2a4989d.
#
#   deploy/ci/compat.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOFLAGS="-buildvcs=false -trimpath" CGO_ENABLED=0 GOWORK=off

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
module=$(go list -m)

# compare COMMIT [PACKAGE...]
compare() {
	local commit=$1 released=$work/$1
	if ! git -c safe.directory="$PWD" cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "the released commit $commit is not in this clone: run git fetch --unshallow, or clone the repository with its history" >&2
		exit 1
	fi
	mkdir "$released"
	git -c safe.directory="$PWD" archive "$commit" | tar -x -C "$released"

	# Types of different module paths never match, so the release follows if module-path.sh has renamed this tree.
	if [[ $(go list -C "$released" -m) != "$module" ]]; then
		cp deploy/tools/module-path.sh "$released/deploy/tools"
		"$released/deploy/tools/module-path.sh" "$module"
	fi
	go run -C deploy/ci/internal ./compat "$released" "$PWD" "${@:2}"
}

while read -r -u 3 version _ commit; do
	echo "release $version"
	compare "$commit"
done 3<deploy/released/releases
compare 2a4989dada15981a95b20138a8bd492fd7c74712 client ccs
