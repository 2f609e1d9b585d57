#!/usr/bin/env bash
# The static checks and quick tests of what has changed, committed or not. It needs no root.
#
#   deploy/ci/changed.sh           since the branch has left its upstream, or since HEAD if it has none
#   deploy/ci/changed.sh COMMIT    since that commit
#
# It needs Go and git, and for changed scripts also shellcheck, or pyflakes3 and mypy. The first run compiles the linters.
set -euo pipefail
# shellcheck source=runner.sh
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"
export GULM_REQUIRE_TOOLS=0
[[ ${1-} != -* && ${1-} != help && $# -le 1 ]] || usage

base=${1:-$(tree_git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
list=$(tree_git diff --name-only --no-renames "$base" -- && tree_git ls-files --others --exclude-standard)
if [[ -z $list ]]; then
	echo "nothing has changed since $base"
	exit
fi
mapfile -t files <<<"$list"

# above PATH PATTERN prints the nearest directory above a path that has such a file, or else the top one.
above() {
	local dir=./$1
	while dir=${dir%/*} && [[ $dir != . ]] && ! compgen -G "$dir/$2" >/dev/null; do :; done
	echo "$dir"
}

# The tests of deploy/ci check the whole tree, including the pages. Any other file belongs to the package above it.
declare -A packages=([./deploy/ci]=1) modules=()
for file in "${files[@]}"; do
	file=${file/\/testdata\/*//testdata}
	module=$(above "$file" go.mod) package=$(above "$file" '*.go')
	modules[$module]=1
	[[ $module != . || $package == . ]] || packages[$package]=1
done
mapfile -t changed < <(printf '%s\n' "${!packages[@]}" | sort)

run check_format "${changed[@]}"
for module in "${!modules[@]}"; do
	run go -C "$module" mod tidy -diff
	# This covers the packages that import a changed one. The others come from the cache.
	[[ -z $(go list -C "$module" -e ./... 2>/dev/null) ]] || run go vet -C "$module" -tags e2e ./...
done
if grep -qE '\.(proto|pb\.go)$' <<<"$list"; then run go run ./deploy/tools/protogen -check; fi
run go tool staticcheck -tags e2e "${changed[@]}"
deploy/ci/lint.sh -- "${files[@]}" || fail deploy/ci/lint.sh

# A package whose files all have the tag does not exist without it.
mapfile -t quick < <(go list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${changed[@]}")
run go test -vet=off "${quick[@]}"

report_failures
echo "passed in $SECONDS s. These packages' other tests: go test -tags e2e -short ${changed[*]}"
