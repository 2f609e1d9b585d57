#!/usr/bin/env bash
# Publishes the last commit as its owner would, and installs it as a user would:
#
#   deploy/ci/install.sh
#
# A clone gets a module path from module-path.sh, and a tag. go install and go get fetch it from a local git URL. The installed
# binaries then run a job, and so does the README's program. It uses no network once the modules are downloaded.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOFLAGS="-buildvcs=false -trimpath" CGO_ENABLED=0 GOWORK=off
# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh

module=git.example.test/team/gulm.git
version=v0.99.0
dir=$(mktemp -d)
daemons=()

finish() {
	local status=$? pid
	for pid in "${daemons[@]}"; do
		kill -KILL "$pid" || true
		wait "$pid" || true
	done 2>/dev/null
	if ((status && ${#daemons[@]})); then tail -n 30 "$dir"/*.log; fi
	rm -rf "$dir"
}
trap finish EXIT

step "give a clone the path $module"
old=$(go list -m)
git init --quiet "$dir/gulm.git"
git -c safe.directory="$PWD" archive HEAD | tar -x -C "$dir/gulm.git"
cd "$dir/gulm.git"
deploy/tools/module-path.sh "$module"
git add --all
git -c user.name=ci -c user.email=ci@example.test -c commit.gpgSign=false commit --quiet --message "set the module path"
git -c tag.gpgSign=false tag "$version"

step "check the renamed tree"
if git grep -nE "(^|[^/])\b$old/(ccs|client|cmd|deploy|fence|proto|server)\b"; then die "module-path.sh left the old path in these lines"; fi
for file in $(git ls-files go.mod '*/go.mod'); do
	[[ $file != deploy/ci/internal/go.mod ]] || continue # it only pins tools
	# The trailing slash makes go build accept any number of packages.
	go build -C "$(dirname "$file")" -ldflags="-s -w" -o "$dir/built/" ./...
	for tags in "" e2e,nextlevel,invariants; do
		go list -C "$(dirname "$file")" -deps -test -tags "$tags" ./... >/dev/null
	done
done

# From here on the module comes from git, and its dependencies from this machine's module cache. The new module cache keeps
# the made-up version out of the real one.
go mod download
GOPROXY=file://$(go env GOMODCACHE)/cache/download
export GOPROXY GOPRIVATE=$module GONOPROXY=$module GOSUMDB=off GOMODCACHE=$dir/modules GOBIN=$dir/bin
export GOFLAGS="-modcacherw -trimpath" CGO_ENABLED=0
export GIT_CONFIG_COUNT=3 GIT_CONFIG_KEY_0=url.file://$dir/.insteadOf GIT_CONFIG_VALUE_0=https://${module%/*}/
export GIT_CONFIG_KEY_1=protocol.allow GIT_CONFIG_VALUE_1=never GIT_CONFIG_KEY_2=protocol.file.allow GIT_CONFIG_VALUE_2=always
export PATH=$GOBIN:$PATH

step "go install"
cd "$dir"
go install "$module/cmd/...@$version"
check "installed binaries" "$(cd gulm.git/cmd && dirname -- */main.go)" "$(ls "$GOBIN")"
for binary in lock_gulmd gulm_noded gulm_tool gulm_run gulm_bench fence_ack_manual; do
	check "version" "$binary $version" "$("$binary" --version)"
done
check "version" "fence_node $version" "$(fence_node -V)"

step "go get, and build the README's program"
mkdir program
cd program
awk '/^```$/ && code { exit } code; /^```go$/ { code = 1 }' ../gulm.git/README.md >main.go
go mod init example.test/program
go get "$module/client@$version"
go build -o program .
cd ..

step "start a lock server and a node daemon"
# All of 127.0.0.0/8 is local. Random addresses keep the default ports apart from those of other runs.
net=127.$((RANDOM % 200 + 20)).$((RANDOM % 250))
mkdir -m 700 config
echo 'cluster { name = "trial"  lock_gulm { servers = ["lk1"] } }' >config/cluster.ccs
echo 'fence_devices { operator { agent = "fence_manual" } }' >config/fence.ccs
cat >config/nodes.ccs <<-END
	nodes {
	  lk1 { ip_interfaces { lo = "$net.1" }  fence { manual { operator { } } } }
	  n1  { ip_interfaces { lo = "$net.2" }  fence { manual { operator { } } } }
	}
END
export GULM_CONFIG=$dir/config GULM_SOCKET=$dir/run/node.sock
lock_gulmd --development --name lk1 --data-dir "$dir/data" --membership-dir "$dir/membership" --run-dir "$dir/server" \
	--http-listen off >server.log 2>&1 &
daemons+=($!)
gulm_noded --development --config "$dir/config" --cluster trial --name n1 --servers "$net.1" --run-dir "$dir/run" \
	--group "$(id -gn)" --kernel-dlm=false >node.log 2>&1 &
daemons+=($!)
soon 60 timeout 10 gulm_tool run --lock trial -- true

step "run the jobs"
timeout 60 gulm_tool run --lock backup -- printenv GULM_TOKEN >tokens
timeout 60 program/program 2>&1 | sed 's/^backup with token //' >>tokens
mapfile -t tokens <tokens
((${#tokens[@]} == 2 && 0 < tokens[0] && tokens[0] < tokens[1])) || die "want two growing fencing tokens, got: ${tokens[*]}"
step "passed"
