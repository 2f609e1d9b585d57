#!/usr/bin/env bash
# Runs golangci-lint on the new Go files, shellcheck on the new scripts, and pyflakes and mypy on new Python files, committed or not.
# actionlint checks all workflow files.
#
#   deploy/ci/lint.sh              the files created after 22a83ccc
#   deploy/ci/lint.sh COMMIT       only those created after another commit, such as main
#   deploy/ci/lint.sh -- FILE...   only the new ones among these files; a commit may come first
#
# It needs git, shellcheck, pyflakes3 and mypy. golangci-lint and actionlint are pinned in deploy/ci/internal/go.mod; the first run compiles them.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../.."
export GOFLAGS="-buildvcs=false -trimpath" CGO_ENABLED=0 GOWORK=off

# Files that this commit already had are exempt. The default does not move with releases.
base=22a83ccc9e5f127e8336d5f39cf06738d758aece
if [[ ${1:---} != -- ]]; then
	base=$1
	shift
fi
only=("${@:2}")

# Each Go file is checked in the first of these builds that includes it.
builds=("linux e2e" "linux" "linux e2e,nextlevel,invariants" "darwin")

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
status=0

is_script() {
	[[ $1 == *.sh ]] || head -n 5 "$1" | grep -qaE '^#!.*[/ ](ba|da)?sh( |$)|^# shellcheck shell='
}

# module_of FILE prints the directory of the module that the file belongs to.
module_of() {
	local dir
	dir=$(dirname "$1")
	until [[ -e $dir/go.mod ]]; do dir=$(dirname "$dir"); done
	echo "$dir"
}

# lint_build MODULE GOOS TAGS checks those files of $work/todo that this build includes, and removes them from that list.
lint_build() {
	local module=$1 goos=$2 tags=$3 file files packages
	GOOS=$goos go list -C "$module" -e -tags "$tags" -f '{{range .GoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .CgoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .TestGoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}}
{{end}}' ./... | xargs -r -d '\n' realpath --relative-to="$module" | sort >"$work/built"
	mapfile -t files < <(comm -12 "$work/todo" "$work/built")
	((${#files[@]})) || return 0
	comm -23 "$work/todo" "$work/built" >"$work/rest"
	mv "$work/rest" "$work/todo"

	echo "golangci-lint: ${#files[@]} files in $module ($goos${tags:+, tags $tags})"
	# golangci-lint analyses whole packages. A patch that adds the files limits its report to them.
	for file in "${files[@]}"; do
		printf '%s\n' "--- /dev/null" "+++ b/$file" "@@ -0,0 +1 @@" "+"
	done >"$work/patch"
	mapfile -t packages < <(dirname "${files[@]/#/./}" | sort -u)
	(cd "$module" && GOOS=$goos "$golangci" run --config "$here/golangci.yml" --build-tags "$tags" \
		--new-from-patch "$work/patch" --whole-files --path-prefix "$module" "${packages[@]}") || status=1
}

# lint_python FILE. Tests need no type annotations, and the gRPC stubs exist only while a test runs.
lint_python() {
	pyflakes3 "$1" || status=1
	[[ /$1 == */testdata/* ]] || mypy --cache-dir "$work/mypy" --disallow-untyped-defs --ignore-missing-imports "$1" || status=1
}

"$here/new-files.sh" "$base" >"$work/new"
if ((${#only[@]})); then
	printf '%s\n' "${only[@]}" | sort | comm -12 - <(sort "$work/new") >"$work/only"
	mv "$work/only" "$work/new"
fi
scripts=()
declare -A go_files=()
while IFS= read -r file; do
	if [[ $file == *.py && -f $file ]]; then
		lint_python "$file"
	elif [[ /$file == */testdata/* || ! -f $file ]]; then
		continue
	elif [[ $file == *.go ]]; then
		module=$(module_of "$file")
		go_files[$module]+=${file#"$module/"}$'\n'
	elif is_script "$file"; then
		scripts+=("$file")
	fi
done <"$work/new"

echo "shellcheck: ${#scripts[@]} files"
if ((${#scripts[@]})); then
	shellcheck --external-sources --source-path=SCRIPTDIR --format=gcc "${scripts[@]}" || status=1
fi

if [[ -d .github/workflows && ${only[*]-.github/} == *.github/* ]]; then
	echo "actionlint: .github/workflows"
	actionlint=$(go tool -C "$here/internal" -n actionlint)
	"$actionlint" -oneline || status=1
fi

((${#go_files[@]})) || exit "$status"
golangci=$(go tool -C "$here/internal" -n golangci-lint)
for module in "${!go_files[@]}"; do
	printf '%s' "${go_files[$module]}" | sort >"$work/todo"
	for build in "${builds[@]}"; do
		read -r goos tags <<<"$build"
		[[ ! -s $work/todo ]] || lint_build "$module" "$goos" "$tags"
	done
	while IFS= read -r file; do
		echo "$module/$file: not checked: add its build tags to the builds in deploy/ci/lint.sh" >&2
		status=1
	done <"$work/todo"
done
exit "$status"
