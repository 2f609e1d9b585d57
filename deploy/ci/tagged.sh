#!/usr/bin/env bash
# Runs the tests that have the tag e2e, with -short. Unlike go test -tags e2e, it leaves out the quick tests, which go test ./... runs.
#
#   deploy/ci/tagged.sh [FLAG...]    with further flags of go test, such as -v
set -euo pipefail
tag='^//go:build.*e2e'

# tests_in -l|-L prints the tests of the files in this directory that have the tag, or of the others.
tests_in() {
	{ grep "$1" "$tag" ./*_test.go || true; } | xargs -r sed -nE 's/^func ((Test|Fuzz|Example)\w*)\(.*/\1/p' | sort -u
}

if [[ ${1-} == --exec ]]; then # go test calls this for each binary, in the directory of its package
	# The packages x and x_test can each have a test of the same name.
	quick=$(comm -23 <(tests_in -L) <(tests_in -l) | paste -s -d '|')
	exec "${@:2}" "-test.skip=^($quick)\$"
fi

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# The two longest packages start first. The node daemon's tests end with hundreds of processes, which those of the server
# do not notice, since their time is simulated.
all=$(go list -tags e2e -f '{{.Dir}}' ./cmd/internal/noded ./server ./server/... ./...)
packages=()
while IFS= read -r dir; do
	if grep -qs "$tag" "$dir"/*_test.go; then packages+=("$dir"); fi
done <<<"$all"
exec go test -vet=off -timeout 20m -tags e2e -short -exec "'$PWD/deploy/ci/tagged.sh' --exec" "$@" "${packages[@]}"
