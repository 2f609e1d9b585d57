#!/usr/bin/env bash
# Compares the work tree with each release in deploy/released/releases: the exported Go API, and the commands and flags of
# all binaries. Removals and incompatible changes fail, and so do new Go names that exports.txt does not permit. The packages
# client and ccs are also compared with the earlier release 2a4989d.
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
	local commit=$1 released=$work/$1 options=()
	[[ $(tail -n 1 deploy/released/releases) != *" $commit" ]] || options=(-exports "$PWD/deploy/ci/exports.txt")
	deploy/tools/migrate/unpack-release.sh "$PWD" "$commit" "$released"

	# Types of different module paths never match, so the release follows if module-path.sh has renamed this tree.
	if [[ $(go list -C "$released" -m) != "$module" ]]; then
		cp deploy/tools/module-path.sh "$released/deploy/tools"
		"$released/deploy/tools/module-path.sh" "$module"
	fi
	go run -C deploy/ci/internal ./compat "${options[@]}" "$released" "$PWD" "${@:2}"
}

while read -r -u 3 version _ commit; do
	echo "release $version"
	compare "$commit"
done 3<deploy/released/releases
compare 2a4989dada15981a95b20138a8bd492fd7c74712 client ccs
