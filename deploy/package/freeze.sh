#!/usr/bin/env bash
# Records what a release promises, in deploy/ci/released:
#
#   deploy/package/freeze.sh COMMIT        such as v0.2.0
#
# From then on no command, field or setting of COMMIT may change, and each change is tested with an upgrade from it.
# COMMIT has to be one that stays: on main, and passed by the gate and the release check. A released level is final: a commit that changes
# one, removes part of the protocol, reuses a version, or does not descend from the recorded release is rejected.
# The file "releases" lists the version, level and commit of each release. The other files describe the latest, which includes the earlier ones.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if (($# != 1)); then
	sed -n '2,/^set/{/^set/d;s/^# \?//p}' "${BASH_SOURCE[0]}" >&2
	exit 2
fi
commit=$(git rev-parse --verify "$1^{commit}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git archive "$commit" proto server/internal/codec/testdata ccs/testdata/levels.txt | tar -x -C "$work"

new=$work/released
mkdir "$new"
cd deploy/ci/released
cp "$work/server/internal/codec/testdata/golden.txt" "$new/log.txt"
cp "$work/ccs/testdata/levels.txt" "$new/settings.txt"
sed -nE 's/^level ([0-9]+) .*/\1/p;1i 1' "$new/log.txt" | sort -n | tail -n 1 >"$new/level"
go run ../../tools/protogen -list "$work/proto" >"$new/protocol.txt"
echo "$commit" >"$new/commit"

reject() {
	echo "$*; deploy/ci/released is unchanged" >&2
	exit 1
}

# released_lines FILE prints the lines of released levels. A line that states no level has level 1.
released_lines() {
	awk -v released="$level" '{ n = match($0, /(^| )level [0-9]+/) ? substr($0, RSTART, RLENGTH) : 1; sub(/.* /, "", n) } n + 0 <= released' "$1"
}

level=$(<level) previous=$(<commit)
git cat-file -e "$previous^{commit}" 2>/dev/null || reject "the released commit $previous is not in this clone: run git fetch --unshallow"
git merge-base --is-ancestor "$previous" "$commit" || reject "$1 does not descend from the released commit $previous"
for file in log.txt settings.txt; do
	diff <(released_lines "$file") <(released_lines "$new/$file") >&2 ||
		reject "$1 changes $file at a released level: restore it, and give additions level $((level + 1))"
done
if grep -vxFf "$new/protocol.txt" protocol.txt >&2; then
	reject "$1 lacks these released lines of protocol.txt: restore them"
fi

if ! grep -qs " $commit\$" releases; then
	# A commit without the file is known by its hash.
	version=$(git show "$commit:cmd/internal/version/VERSION" 2>/dev/null) || version=${commit:0:8}
	if grep -qs "^$version " releases; then
		reject "$1 has the version of the earlier release $version: change cmd/internal/version/VERSION"
	fi
	echo "$version $(<"$new/level") $commit" >>releases
fi
cp "$new"/* .
git --no-pager log -1 --format='%h %s' "$commit"
