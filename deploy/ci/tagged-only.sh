#!/usr/bin/env bash
# For go test -tags e2e -exec: runs a test binary without the quick tests, which go test ./... has run already.
set -euo pipefail

# tests_in -l|-L prints the tests of the files that have the tag, or of the others.
tests_in() {
	{ grep "$1" '^//go:build.*e2e' ./*_test.go || true; } | xargs -r sed -nE 's/^func ((Test|Fuzz|Example)\w*)\(.*/\1/p' | sort -u
}

# The packages x and x_test can each have a test of the same name.
quick=$(comm -23 <(tests_in -L) <(tests_in -l) | paste -s -d '|')
exec "$@" "-test.skip=^($quick)\$"
