# Short names for the commands in CONTRIBUTING.md. Logic belongs in the scripts.

.PHONY: build test lint packages gate

# All binaries, into bin/.
build:
	go build -o bin/ ./cmd/...

# The default tier of tests. It needs only Go.
test:
	go test ./...

# It needs the git history, shellcheck, pyflakes3 and mypy.
lint:
	deploy/ci/lint.sh

# Debian and RPM packages, into dist/.
packages:
	deploy/package/build.sh dist

# What CI runs. It needs root on Debian 12, and installs packages.
gate:
	.ci/run
