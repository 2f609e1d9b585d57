# The suites of release-check.sh. inputs.sh says which files each of them uses.
# shellcheck shell=bash disable=SC2034,SC2154 # release-check.sh and runner.sh share the variables

# Every release needs these suites and groups, in this order. They run what users run most, or have found faults in the product, and
# none repeats the gate. Those that fail most often come first, because a repair voids the results before it.
# The minutes are for two CPUs without KVM and a warm build cache. Their sum leaves little of the two hours.
required=(
	search                   # 11  new seeds and fuzzing
	boot/nodes/core          # 17  the units at a boot and a shutdown; includes the Debian of both boot suites
	e2e/nodes e2e/cluster    # 21  have found a leaked lock and a logout that overran its limit
	boot/nodes/guide         # 13  from the packages to a mounted GFS2
	readme manual            #  2  the first commands and programs of a new user
	kernel/6.1/servers/core  #  9  all four users of the DLM through lost connections, restarts of the daemons and crashes
	procedures               # 11  what an operator types, and jobs under systemd and cron
	racesim/client           # 10  has found a data race that the gate missed
	kernel/6.1/servers/agree #  3  has found a lock that stayed after a recovery
	kernel/6.1/nodes/core    #  4  restarts and crashes with the default dlm_master
	kernel/newest/nodes/core # 10  GFS2 on the kernel that the manual recommends
)

# The other suites take turns at the end of a long run. In seconds: what counts as long, for how long suites are started, and when
# the run should be over.
long_run=1200 rotation_time=900 longest_run=7200

# The procedures mostly sleep, and each has its own namespaces. All other suites need the CPUs, and run alone.
side_by_side='^procedures/' lanes=5

# These suites run several stories on one cluster, in this order. Any other story is a suite by itself.
declare -A together=(
	[kernel/6.1/nodes/core]='locks restart crash'
	[kernel/6.1/servers/core]='resets locks restart crash'
	[kernel/newest/nodes/core]='renaming busy restart crash cut'
	[boot/nodes/core]='restart reboot shutdown outage'
	[boot/nodes/units]='crash home alone'
	[boot/nodes/watchdogs]='softdog pause sbd'
	[boot/servers/core]='restart crash home reboot shutdown outage'
	[boot/dedicated/core]='crash shutdown alone outage'
)

stories_of() { echo "${together[$1]-${1##*/}}"; } # SUITE

# The following rows come from the stories themselves, so that a new story cannot be forgotten.

# The stories of jobs.sh are the longest, so they start first. The gate runs restore.
procedure_rows() {
	local files=(deploy/ci/procedures/*.sh)
	grep -H '^story_' "${files[@]}" | sed 's|^[^:]*/jobs.sh:|1 |; t; s|^[^:]*:|2 |' | sort -s -k 1,1 |
		sed -n '/ story_restore(/d; s|^. story_\([a-z]*\)() { # |procedures/\1 30m |p'
}

kernel_rows() {
	local story about master limit
	while read -r story about; do
		for master in nodes servers; do
			[[ $master == servers || $about != *'(MASTER=servers only)'* ]] || continue
			[[ ! $master/$story =~ ^nodes/(sharing|files)$ ]] || continue # they measure both
			[[ ! $master/$story =~ ^servers/(busy|softdog|timer)$ ]] || continue # dlm_master does not matter to them
			[[ ! $story =~ ^(crash|restart|cut|withdraw|agree|renaming|busy)$ ]] || echo "kernel/newest/$master/$story 60m $about"
			[[ $about != *'(needs a new kernel)'* ]] || continue
			limit=60m
			[[ $story != coherence ]] || limit=100m
			# The gate runs replay.
			[[ $about == *'(needs QEMU)'* || $story == replay ]] || echo "kernel/6.1/$master/$story $limit $about"
			# 6.12 runs under emulation, so it gets only the stories about the DLM's protocol and its recovery.
			[[ ! $story =~ ^(replay|crash|restart|agree|locks|resets|oops|softdog)$ ]] || echo "kernel/6.12/$master/$story 60m $about"
		done
	done < <(sed -n 's/^\([a-z]*\)() { # story: \(.*\)/\1 \2/p' deploy/ci/kernel/stories*.sh)
}

boot_rows() {
	sed -n 's/^stories=(\(.*\))$/\1/p' deploy/ci/boot.sh | xargs printf 'boot/nodes/%s 60m machines with systemd\n'
	printf 'boot/servers/%s 60m machines with systemd\n' guide late
	echo 'boot/trixie/guide 90m the GFS2 guide on Debian 13'
}

# joined_rows KIND copies the rows of stories, and replaces those that run together by the row of their suite.
joined_rows() {
	local suite story name rest
	local -A joined=()
	for suite in "${!together[@]}"; do
		[[ $suite == "$1"/* ]] || continue
		echo "$suite 60m on one cluster: ${together[$suite]}"
		for story in ${together[$suite]}; do joined[${suite%/*}/$story]=yes; done
	done
	while read -r name rest; do [[ -v joined[$name] ]] || echo "$name $rest"; done
}

# A time limit is at least twice the usual duration. Suites that have never run take their turns in this order.
steps="
twins          15m  lock engines against naive ones, 500,000 operations
state          15m  random logs and searches of the state
install        15m  go install and go get from a git URL
simulation     30m  simulated clusters and node daemons, more schedules
prometheus     20m  the alert rules and the documented scrape with Prometheus 3
agents         25m  real fence agents against models of their devices
modules        20m  the comparison with other systems
benchmarks     20m  every benchmark once
readme         15m  the README's commands and its program
manual         15m  the manual's Go code, its scrape configuration, and a week of its commands
e2e/cluster    30m  scenarios with real processes
e2e/nodes      40m  the client and the node daemon at full size
e2e/thresholds 30m  real processes cross the default limits
e2e/blackout   20m  power failures of one and of five lock servers, each with a lasting fault
e2e/rest       60m  all other packages at full size
e2ebolt        30m  the scenarios on raft-boltdb
racesim/client 30m  the client under the race detector
racesim/rest   90m  the other packages under the race detector
fresh          30m  the README's two commands, with an empty build cache
search         40m  new seeds and fuzzing
soak/combined  100m real processes under load and every kind of fault, in the layout of the quick start
soak/dedicated 100m the same with dedicated lock servers
soak/witness   100m the same with two nodes and a witness
san/nodes      120m hypervisor hosts with iSCSI and multipath: the KVM page, lost paths, an array outage, failed hosts
san/servers    120m the same with central locks
$(procedure_rows)
$(kernel_rows | joined_rows kernel | sort)
$(boot_rows | joined_rows boot | sort)"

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

# test_rest FLAG... tests the packages that have no suite of their own.
test_rest() {
	local packages
	packages=$(go list -tags e2e ./... | grep -vE '/client(/|$)|/cmd/internal/(testbed/agenttest|noded|noded/programs|testbed/e2e)$')
	mapfile -t packages <<<"$packages"
	run go test -tags e2e -vet=off -timeout 40m "$@" "${packages[@]}"
}

step_twins() { must_run 'TestTwin_bulk|TestTwin' -tags e2e ./server/internal/state/lock ./server/internal/state/byterange -operations 500000; }

step_state() {
	must_run 'TestLaw_everything|TestSearch|TestSearch_leases|TestSearch_journals' -tags e2e ./server/internal/state -logs 150 -states 15000
}

step_install() { run deploy/ci/install.sh; }

step_simulation() {
	must_run 'TestSimulation|TestSimulation_badDisks' -tags e2e ./server/gulmtest -schedules 90
	must_run TestSimulation_nextLevel -tags e2e,nextlevel ./server/gulmtest -schedules 30
	# Fixed seeds should give fixed runs. The search tries other orders of goroutines.
	must_run TestSimulation_anySteps -tags e2e -overlay "$(go run ./deploy/ci/seeded)" -cpu 1 -parallel 1 ./cmd/internal/noded -schedules 500
	must_run TestS4_EveryRequestIsAppliedOnce -tags e2e ./server -seeds 20
}

step_prometheus() { run deploy/ci/prometheus3.sh; }

# The gate runs TestIPMI.
step_agents() { run go test -tags e2e -timeout 20m -skip '^TestIPMI$' ./cmd/internal/testbed/agenttest; }

step_modules() { run go test -C cmd/gulm_bench/full -tags e2e ./...; }

step_benchmarks() { run go test -tags e2e -short -run '^$' -bench . -benchtime 1x ./...; }

step_readme() { must_run TestReadme -tags e2e ./cmd/internal/testbed/e2e; }

step_manual() { must_run 'TestClientGuide|TestScrape_AsDocumented|TestWeek' -tags e2e ./cmd/internal/testbed/e2e; }

# The node daemon's tests start hundreds of processes, so they run alone. The gate runs the two upgrades.
step_e2e() {
	local test=(go test -tags e2e -vet=off -timeout 25m) blackouts='^TestBlackout$/^[15]$'
	case $1 in
	cluster)
		run "${test[@]}" ./cmd/internal/testbed/e2e \
			-skip "^Test(Readme|ClientGuide|Scrape_AsDocumented|Week|Upgrade|Upgrade_switchStore)\$|^TestThresholds_|$blackouts"
		;;
	nodes)
		run "${test[@]}" ./client/...
		run "${test[@]}" -p 1 ./cmd/internal/noded{,/programs}
		;;
	thresholds) must_run 'TestThresholds_.*' -tags e2e -timeout 25m ./cmd/internal/testbed/e2e ;;
	blackout) must_run TestBlackout -tags e2e ./cmd/internal/testbed/e2e -skip '^TestBlackout$/^3$' ;;
	rest)
		run go vet -tags e2e ./... # the gate vets with all tags, which leaves out a few files
		test_rest
		;;
	esac
}

# The tests left out choose their stores themselves, do not depend on them, or read the manual.
step_e2ebolt() {
	run env GULM_LOG_STORE=bolt go test -tags e2e -timeout 25m ./cmd/internal/lockserver ./cmd/internal/testbed/e2e \
		-skip 'TestThresholds|TestFullDisk|TestUpgrade|TestStoredData|TestFaults|TestReadme|TestClientGuide|TestScrape|TestWeek'
}

step_racesim() {
	use_race_detector
	if [[ $1 == client ]]; then
		run go test -tags e2e -timeout 25m "${race[@]}" ./client/...
		return
	fi
	test_rest "${race[@]}"
	run go test -tags e2e -timeout 30m "${race[@]}" -p 1 ./cmd/internal/noded{,/programs}
	# Too long for -short, but worth the detector's time.
	must_run 'TestNetworks_LossOfOne|TestDoubt_BlackoutDisturbsNoJob|TestDoubt_JobWithALostGrantIsFenced' \
		-tags e2e "${race[@]}" -short=false ./cmd/internal/{lockserver,noded}
	must_run 'TestJob_.*|TestLease_EndsOnABusyHost|TestStockAgents_OffIsToldFromUnknown' -tags e2e "${race[@]}" -short=false ./cmd/internal/noded ./fence
	must_run TestSimulation -tags e2e "${race[@]}" ./server/gulmtest -schedules 15
}

step_fresh() { run deploy/ci/unprivileged.sh --fresh sh -c 'go run ./cmd/gulm_tool demo && go test ./...'; }

# Compiling takes as long again. The same inputs get the same seeds, so a failure does not go away by a second run.
step_search() { run env GULM_SEED="$(seed_of search)" deploy/ci/search.sh 5m; }

step_soak() {
	shared GULM_BIN build_programs
	run deploy/ci/soak.sh --seed "$(seed_of "soak/$1")" --faults all --layout "$1"
}

step_san() {
	shared PACKAGES build_packages
	run env MASTER="$1" deploy/ci/san.sh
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
	[[ $2/$3 != servers/coherence ]] || local -x DURATION=1200
	read -ra stories < <(stories_of "kernel/$1/$2/$3")
	[[ $1/$3 != newest/core ]] || stories+=(gfs2) # the other users are safe on 6.1, which needs no emulation
	shared GULM_BIN build_programs
	run env KERNEL="$1" MASTER="$2" EXPIRY="${EXPIRY:-$expiry}" PAUSE="${PAUSE:-2}" deploy/ci/kernel.sh "${stories[@]}"
}

step_boot() {
	local stories
	read -ra stories < <(stories_of "boot/$1/$2")
	shared GULM_BIN build_programs
	[[ ! ${stories[*]} =~ guide|packages|fullrun ]] || shared PACKAGES build_packages
	case $1 in
	dedicated) run env LAYOUT="$1" deploy/ci/boot.sh "${stories[@]}" ;;
	trixie) run env SUITE="$1" DEBIAN="$DEBIAN-$1" deploy/ci/boot.sh "${stories[@]}" ;;
	*) run env MASTER="$1" deploy/ci/boot.sh "${stories[@]}" ;;
	esac
}
