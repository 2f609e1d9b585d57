# Short names for the commands in CONTRIBUTING.md. Logic belongs in the scripts.

.PHONY: build check test lint packages gate

# All binaries, into bin/.
build:
	go build -o bin/ ./cmd/...

# The static checks and quick tests of what has changed. It needs no root.
check:
	deploy/ci/changed.sh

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
