# The suites of release-check.sh. inputs.sh says which files each of them uses.
# shellcheck shell=bash disable=SC2034,SC2154 # release-check.sh and runner.sh share the variables

# The stories of jobs.sh are the longest, so they start first. The gate runs restore.
procedure_rows() {
	local files=(deploy/ci/procedures/*.sh)
	grep -H '^story_' "${files[@]}" | sed 's|^[^:]*/jobs.sh:|1 |; t; s|^[^:]*:|2 |' | sort -s -k 1,1 |
		sed -n '/ story_restore(/d; s|^. story_\([a-z]*\)() { # |procedures/\1 30m |p'
}

# Every release needs all of these. Those that fail most often come first, because a repair voids the results before it.
# A time limit is at least twice the usual duration on two CPUs without KVM. The other stories of kernel.sh, boot.sh and san.sh
# are commands for a change to what they test.
steps="
search                   40m  new seeds and fuzzing
e2e/nodes                40m  the client and the node daemon at full size
e2e/cluster              30m  scenarios with real processes
e2e/rest                 60m  all other packages at full size
readme                   15m  the README's commands and its program
manual                   15m  the manual's Go code, its scrape configuration, and a week of its commands
boot/core                60m  the units at a boot, a shutdown and a power failure
boot/guide               60m  from the packages to a mounted GFS2
$(procedure_rows)
race                     30m  the client under the race detector
agents                   25m  real fence agents against models of their devices
kernel/6.1/servers/core  60m  all four users of the DLM through lost connections, restarts and crashes, with central locks
kernel/6.1/servers/agree 60m  central locks give the results of the lock engine
kernel/6.1/nodes/core    60m  restarts and crashes with the default dlm_master
kernel/6.1/nodes/upgrade 60m  a rolling upgrade from the last release with GFS2 in use
kernel/newest/nodes/core 60m  GFS2 on the kernel that the manual recommends
soak                     60m  real processes under load and random faults, in the layout of the quick start
install                  15m  go install and go get from a git URL
fresh                    30m  the README's two commands, with an empty build cache"

# The procedures mostly sleep, and each has its own namespaces. All other suites need the CPUs, and run alone.
side_by_side='^procedures/' lanes=5

# These suites run several stories on one cluster, in this order. The name of any other suite ends with its story.
declare -A together=(
	[kernel/6.1/nodes/core]='locks restart crash'
	[kernel/6.1/servers/core]='resets locks restart crash'
	[kernel/newest/nodes/core]='renaming busy restart crash cut'
	[boot/core]='restart reboot shutdown outage'
)

stories_of() { echo "${together[$1]-${1##*/}}"; } # SUITE

# shared VARIABLE FUNCTION exports a directory that all suites of a run share. The function fills it when it is first needed.
shared() {
	local directory=$SHARED_DIR/$1
	(
		flock 9
		[[ ! -e $directory ]] || exit 0
		echo "+ $2"
		rm -rf "$directory.new"
		"$2" "$directory.new"
		mv "$directory.new" "$directory"
	) 9>"$directory.lock"
	export "$1=$directory"
}

build_programs() { go build -o "$1/" ./cmd/{lock_gulmd,gulm_noded,gulm_tool,fence_watchdog}; }

build_packages() { deploy/package/build.sh 99.0.0 "$1" >/dev/null; }

build_release() {
	rm -rf "$1.source"
	deploy/tools/migrate/unpack-release.sh "$PWD" "$(<deploy/ci/released/commit)" "$1.source"
	go build -C "$1.source" -o "$1/" ./cmd/{lock_gulmd,gulm_noded,gulm_tool}
}

step_install() { run deploy/ci/install.sh; }

step_agents() { run go test -tags e2e -timeout 20m ./cmd/internal/testbed/agenttest; }

step_readme() { must_run TestReadme -tags e2e ./cmd/internal/testbed/e2e; }

step_manual() { must_run 'TestClientGuide|TestScrape_AsDocumented|TestWeek' -tags e2e ./cmd/internal/testbed/e2e; }

# The node daemon's tests start hundreds of processes, so they run alone. The gate runs the two upgrades.
step_e2e() {
	local test=(go test -tags e2e -vet=off -timeout 25m) blackouts='^TestBlackout$/^[15]$' packages
	case $1 in
	cluster)
		run "${test[@]}" ./cmd/internal/testbed/e2e \
			-skip "^Test(Readme|ClientGuide|Scrape_AsDocumented|Week|Upgrade|Upgrade_switchStore)\$|^TestThresholds_|$blackouts"
		;;
	nodes)
		run "${test[@]}" ./client/...
		run "${test[@]}" -p 1 ./cmd/internal/noded{,/programs}
		;;
	rest)
		mapfile -t packages < <(go list -tags e2e ./... | grep -vE '/client(/|$)|/cmd/internal/(testbed/agenttest|noded|noded/programs|testbed/e2e)$')
		run "${test[@]}" "${packages[@]}"
		;;
	esac
}

step_race() {
	use_race_detector
	run go test -tags e2e -timeout 25m "${race[@]}" ./client/...
}

step_fresh() { run deploy/ci/unprivileged.sh --fresh sh -c 'go run ./cmd/gulm_tool demo && go test ./...'; }

# Compiling takes as long again. The same inputs get the same seeds, so a failure does not go away by a second run.
step_search() { run env GULM_SEED="$(seed_of search)" deploy/ci/search.sh 5m; }

step_soak() {
	shared GULM_BIN build_programs
	run deploy/ci/soak.sh --seed "$(seed_of soak)" --layout combined
}

# Only the story upgrade needs the release, but no compiler may run beside the other stories.
step_procedures() {
	shared GULM_BIN build_programs
	shared GULM_RELEASE_BIN build_release
	run deploy/ci/procedures.sh "$1"
}

# The times are those for a machine with two CPUs.
step_kernel() {
	local expiry=30 stories
	[[ $1 == 6.1 ]] || expiry=60
	read -ra stories < <(stories_of "kernel/$1/$2/$3")
	[[ $1/$3 != newest/core ]] || stories+=(gfs2) # the other users are safe on 6.1, which needs no emulation
	shared GULM_BIN build_programs
	run env KERNEL="$1" MASTER="$2" EXPIRY="${EXPIRY:-$expiry}" PAUSE="${PAUSE:-2}" deploy/ci/kernel.sh "${stories[@]}"
}

step_boot() {
	local stories
	read -ra stories < <(stories_of "boot/$1")
	shared GULM_BIN build_programs
	[[ $1 != guide ]] || shared PACKAGES build_packages
	run deploy/ci/boot.sh "${stories[@]}"
}
