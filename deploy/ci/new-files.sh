#!/usr/bin/env bash
# Lists the files that were created after a commit, one per line, whether they are committed or not:
#
#   deploy/ci/new-files.sh COMMIT
#
# Run it at the top of the work tree. A moved file is not new, nor is a file that git ignores.
set -euo pipefail
base=${1:?usage: deploy/ci/new-files.sh COMMIT}
git() { command git -c safe.directory="$PWD" -c core.quotePath=false -c diff.renameLimit=0 "$@"; }

if ! git cat-file -e "$base^{commit}" 2>/dev/null; then
	echo "commit $base is not in this clone: run git fetch --unshallow, or clone the repository with its history" >&2
	exit 1
fi

# A private index makes untracked files visible to git diff and leaves the real one alone.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export GIT_INDEX_FILE=$work/index
git read-tree HEAD
git add --all --intent-to-add

git ls-tree -r --name-only "$base" >"$work/old"
git diff -M --diff-filter=A --name-only "$base" >"$work/added"
# That diff misses a file that was moved in one commit and rewritten in later ones, so follow the moves one by one.
{
	git log --reverse --topo-order --format= -M --diff-filter=R --name-status "$base..HEAD"
	git diff -M --diff-filter=R --name-status HEAD
} >"$work/moves"

awk -F '\t' '
	FILENAME == ARGV[1] { old[$0] }
	FILENAME == ARGV[2] && ($2 in old) { old[$3] }
	FILENAME == ARGV[3] && !($0 in old)
' "$work/old" "$work/moves" "$work/added"
