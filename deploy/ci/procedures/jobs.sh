# The stories of deploy/docs/jobs.md, with real systemd and cron. Three jobs come from that page: the service
# "worker", the crontab line "report", and the timer's service, which is renamed to "digest" so that it has a lock of its own.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets bin, dir and source
# shellcheck disable=SC2029 # the commands for ssh are built here

hosts=(vm1 vm2 vm3)

# --- set-up ---

# job_cluster fencing|leases
job_cluster() {
	local n host
	protection=$1
	for n in 1 2 3; do new_systemd_machine "vm$n" "$n"; done
	if [[ $protection == fencing ]]; then
		first_day vm1 192.0.2.1 --fence rackpdu port=1 vm2 192.0.2.2 --fence rackpdu port=2 vm3 192.0.2.3 --fence rackpdu port=3
	else
		prepare_first_day
		follow jobs.md 'A cluster without fence devices' 1
		cd farm || exit
	fi
	join "${hosts[@]}"
	for host in "${hosts[@]}"; do
		install_cron "$dir/$host/root"
		install_jobs "$host"
	done
	all_is_well
}

all_is_well() {
	await_nodes "${hosts[@]}"
	[[ $protection == leases ]] || eventually gulm_tool fence rehearse
	eventually gulm_tool status --check
}

# install_cron ROOT sets up a cron that runs its @reboot lines at each start. Its mail goes to /power/HOST.mail.
install_cron() {
	local cron
	cron=$(command -v cron) || die "this story needs Debian's cron"
	rm -rf "${1:?}"/etc/cron* "$1/var/spool/cron" "$1/usr/sbin/sendmail"
	mkdir -p "$1/etc/cron.d" "$1/var/spool/cron/crontabs"
	touch "$1/etc/crontab"
	printf '%s required pam_permit.so\n' auth account session >"$1/etc/pam.d/cron"
	printf '%s\n' '[Unit]' StartLimitIntervalSec=0 '[Service]' 'ExecStartPre=rm -f /run/crond.reboot' "ExecStart=$cron -f -L 15" \
		IgnoreSIGPIPE=false KillMode=process >"$1/etc/systemd/system/cron.service"
	install /dev/stdin "$1/usr/sbin/sendmail" <<-'END'
		#!/bin/bash
		sed '1,/^$/d' | tee -a /power/mail.log >>"/power/$HOSTNAME.mail"
	END
}

# install_block HOST PAGE HEADING N [SED-SCRIPT] writes a block to the file that its first line names.
install_block() {
	local text
	text=$(blocks "$source/deploy/docs/$2" "$3" "$4" | sed -E "${5-}")
	ssh "$1" "cat >$(sed -n '1s/^# //p' <<<"$text")" <<<"$text"
}

# install_jobs HOST replaces the crontab line's schedule, so that the story decides when a run is due.
install_jobs() {
	local job
	for job in worker report digest; do install "$source/deploy/ci/procedures/writer" "$dir/$1/root/usr/local/bin/$job"; done
	touch "$dir"/power/{worker,report,digest}.disk "$dir/power/$1.mail"
	install_block "$1" jobs.md 'Run a service under a lease' 1
	install_block "$1" jobs.md 'Run a cron job on one host' 1 's/^([0-9*]+ ){5}/@reboot /'
	install_block "$1" jobs.md 'With a systemd timer' 1 s/report/digest/g
	install_block "$1" jobs.md 'With a systemd timer' 2 s/report/digest/g
}

# --- observations ---

# writers JOB prints the host of each run that writes during the next two seconds.
writers() {
	local before
	before=$(wc -l <"$dir/power/$1.disk")
	sleep 2
	tail -n "+$((before + 1))" "$dir/power/$1.disk" | sort -u | cut -d ' ' -f 2 | xargs
}

# writes_on JOB PATTERN
writes_on() { writers "$1" | grep -xE "$2"; }

# runs JOB counts the runs that have ever written.
runs() { sort -u "$dir/power/$1.disk" | wc -l; }

# no_overlap checks that each change of the writer came with a higher fencing token, so that no run wrote after its successor.
no_overlap() {
	local job
	for job in worker report digest; do
		uniq "$dir/power/$job.disk" | sort --check --unique --numeric-sort --key 1,1 || die "two runs of $job wrote at once"
	done
}

# prints WANT COMMAND...
prints() { diff <(echo "$1") <("${@:2}"); }

# count PATTERN COMMAND...
count() { shows "$@" | wc -l || true; }

# metric HOST PREFIX sums the series of that host's lock server that begin so.
metric() {
	ssh "$1" 'exec 3<>/dev/tcp/127.0.0.1/40042; printf "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n" >&3; cat <&3' |
		awk -v prefix="$2" 'index($1, prefix) == 1 { sum += $NF } END { printf "%.0f\n", sum }'
}

killed_jobs() { metric "$1" gulm_jobs_killed_total; }

# property HOST UNIT NAME
property() { ssh "$1" systemctl show --value --property "$3" "$2"; }

# invocations HOST... changes whenever systemd starts the worker again on one of them.
invocations() {
	local host
	for host; do property "$host" worker InvocationID; done | xargs
}

# --- the service ---

start_worker() {
	local host
	for host in "${hosts[@]}"; do ssh "$host" "$(blocks "$source/deploy/docs/jobs.md" 'Run a service under a lease' 2)"; done
	one_worker
}

# one_worker waits until one host runs the service and two wait for it. It sets active and standbys.
one_worker() {
	eventually prints 2 count '  waiting' gulm_tool locks worker
	eventually writes_on worker 'vm[123]'
	active=$(<"$dir/last")
	read -ra standbys <<<"${hosts[*]/$active/}"
	no_overlap
}

# --- the periodic jobs ---

cron_is_due() { ssh "$1" systemctl restart cron; }

# set_timer HOST TIME enables the timer, with another time of day.
set_timer() {
	ssh "$1" "sed -i '/^OnCalendar=/s/[0-9:]*\$/$2/' /etc/systemd/system/digest.timer"
	ssh "$1" "$(blocks "$source/deploy/docs/jobs.md" 'With a systemd timer' 3 | sed s/report/digest/)"
}

ended_cron_runs() { count ' END ' journal "$1" --identifier CRON; }

# run_cron HOST waits for the end of the run.
run_cron() {
	local before
	before=$(ended_cron_runs "$1")
	cron_is_due "$1"
	eventually prints $((before + 1)) ended_cron_runs "$1"
}

# start_runs HOST starts both jobs. What the checks count from then on is in began and earlier.
start_runs() {
	local job
	rm -f "$dir"/power/*.done
	truncate --size 0 "$dir"/power/*.mail
	began=$EPOCHSECONDS
	declare -gA earlier=([kills]=$(killed_jobs "$1"))
	for job in worker report digest; do
		earlier[killed,$job]=$(job_events killed "$1" "$job")
		earlier[lost,$job]=$(job_events lost "$1" "$job")
	done
	cron_is_due "$1"
	ssh "$1" systemctl start --no-block digest
	for job in report digest; do eventually writes_on "$job" "$1"; done
}

# runs_are_skipped HOST...
runs_are_skipped() {
	local host before
	before="$(runs report) $(runs digest)"
	for host; do
		run_cron "$host"
		ssh "$host" timeout 60 systemctl start digest || die "the skipped run on $host is a failure"
		check "mail about a skipped run" "" "$(<"$dir/power/$host.mail")"
	done
	check "runs of the periodic jobs" "$before" "$(runs report) $(runs digest)"
}

# finish_runs HOST lets the running jobs succeed, and ends their holds.
finish_runs() {
	local job
	for job in report digest; do
		eventually writes_on "$job" "$1"
		touch "$dir/power/$job.done"
		eventually gulm_tool end-hold "$job"
	done
	eventually prints inactive property "$1" digest ActiveState
}

# runs_are_repeated HOST checks that the interrupted runs have left no hold, which would last ten minutes.
runs_are_repeated() {
	local job
	for job in report digest; do soon 30 ssh "$1" gulm_tool run --lock "$job" --wait 0 -- true; done
	start_runs "$1"
	finish_runs "$1"
}

# --- traces ---

# job_events killed|lost HOST JOB counts events.
job_events() {
	gulm_tool events --json | jq --arg kind "job_$1" --arg node "$2" --arg job "\"$3\"" \
		'[.events[] | select(.kind == $kind and .node == $node and (.description | contains($job)))] | length'
}

# alert_is_due HOST REASON reads the metric of GulmJobKilled from every lock server.
alert_is_due() {
	local host
	for host in "${hosts[@]}"; do
		(($(metric "$host" "gulm_job_killed_timestamp_seconds{node=\"$1\",reason=\"$2\"}") > began)) || return
	done
}

# kills_left_traces HOST lease|max_time JOB... wants a line, one event and one count for each job.
kills_left_traces() {
	local job line
	local -A words=([lease]='its lease' [max_time]='maximum run time')
	for job in "${@:3}"; do
		line="killing .*\"$job\".*${words[$2]}"
		if [[ $job == report ]]; then
			eventually grep -E "$line" "$dir/power/$1.mail"
		else
			eventually shows "$line" journal "$1" --unit "$job" --since "@$began"
		fi
		cat "$dir/last"
		eventually prints $((${earlier[killed,$job]} + 1)) job_events killed "$1" "$job"
	done
	eventually prints $((earlier[kills] + $# - 2)) killed_jobs "$1"
	eventually alert_is_due "$1" "$2"
	eventually prints failed property "$1" digest ActiveState
}

# --- outages ---

# disconnect SECONDS HOST... In a long outage cron is due on these hosts, and must mail that the run has failed.
disconnect() {
	local host timer
	cables down "${@:2}"
	sleep "$1" &
	timer=$!
	if (($1 > 60)); then
		sleep 60
		for host in "${@:2}"; do cron_is_due "$host"; done
		for host in "${@:2}"; do soon 40 grep 'what to do: systemctl status gulm_noded' "$dir/power/$host.mail"; done
		(($# > 2)) || eventually writes_on worker "${standbys[0]}|${standbys[1]}"
	fi
	wait "$timer"
	cables up "${@:2}"
}

# outage SECONDS network|host survive|killed|fenced cuts off all hosts, or the one that runs the three jobs.
outage() {
	local victim=$active waiting=("${standbys[@]}") cut=("$active") queued running job
	step "outage of the $2 for $1 s; the jobs run on $victim"
	[[ $2 == host ]] || cut=("${hosts[@]}")
	: >"$dir/power/switched"
	queued=$(invocations "${waiting[@]}") running=$(invocations "$victim")
	start_runs "$victim"
	runs_are_skipped "${waiting[@]}"

	disconnect "$1" "${cut[@]}"
	all_is_well
	one_worker
	step "the service runs on $active"
	check "invocations of the standbys" "$queued" "$(invocations "${waiting[@]}")"
	case $3 in
	survive)
		check "fenced machines" "" "$(fenced)"
		check "host and invocation of the service" "$victim $running" "$active $(invocations "$victim")"
		check "killed jobs" "${earlier[kills]}" "$(killed_jobs "$victim")"
		finish_runs "$victim"
		;;
	killed)
		kills_left_traces "$victim" lease worker report digest
		runs_are_repeated "${waiting[0]}"
		;;
	fenced)
		check "fenced machines" "$victim" "$(fenced)"
		for job in worker report digest; do eventually prints $((${earlier[lost,$job]} + 1)) job_events lost "$victim" "$job"; done
		eventually alert_is_due "$victim" node_failed
		runs_are_repeated "${waiting[0]}"
		;;
	esac
	no_overlap
}

# standby_outage outlasts the lease of a waiting host, whose node daemon then exits and logs in anew.
standby_outage() {
	local host=${standbys[0]} before daemon
	step "outage of the standby $host"
	before="$(invocations "${hosts[@]}") $(killed_jobs "$host")" daemon=$(property "$host" gulm_noded NRestarts)
	disconnect 50 "$host"
	eventually prints $((daemon + 1)) property "$host" gulm_noded NRestarts
	all_is_well
	one_worker
	check "invocations of the service, and killed jobs" "$before" "$(invocations "${hosts[@]}") $(killed_jobs "$host")"
}

story_leases() { # a service and periodic jobs in a leases-only cluster, through outages of 10, 40 and 120 s
	job_cluster leases
	start_worker
	standby_outage
	outage 10 network survive
	outage 10 host survive
	outage 26 network killed # it ends between SIGTERM and SIGKILL
	outage 40 network killed
	outage 40 host killed
	outage 120 network killed
	outage 120 host killed
	gulm_tool events
}

story_fencing() { # a service and periodic jobs in a cluster with fencing, through outages of 10, 35 and 120 s
	local seconds
	job_cluster fencing
	start_worker
	for seconds in 10 35 120; do
		outage "$seconds" network survive
		outage "$seconds" host fenced
	done
	gulm_tool events
}

story_hung() { # a periodic job that hangs is ended and fails; a skipped run succeeds
	local host due
	job_cluster leases
	ssh vm1 "sed -i -E 's/--max-time [^ ]+/--max-time 20s/' /etc/cron.d/report /etc/systemd/system/digest.service"
	start_runs vm1
	runs_are_skipped vm2
	kills_left_traces vm1 max_time report digest
	eventually writes_on report ''
	eventually writes_on digest ''

	step "the hold applies, as after any failed run"
	: >"$dir/power/vm1.mail"
	runs_are_skipped vm1 vm3
	gulm_tool end-hold digest

	step "the timers of all hosts start one run"
	due=$(date --date '10 seconds' +%T)
	for host in "${hosts[@]}"; do
		install_jobs "$host"
		set_timer "$host" "$due"
	done
	for host in "${hosts[@]}"; do eventually shows : property "$host" digest.timer LastTriggerUSec; done
	eventually writes_on digest 'vm[123]'
	touch "$dir/power/digest.done"
	for host in "${hosts[@]}"; do eventually prints inactive property "$host" digest ActiveState; done
	check "runs of digest" 2 "$(runs digest)"
	no_overlap
	gulm_tool events
}

# shut_down HOST allows much less than the 90 s after which systemd stops waiting for a unit.
shut_down() {
	step "$1 shuts down"
	ssh "$1" systemctl start --no-block --job-mode replace-irreversibly poweroff.target
	soon 45 has_shut_down "$1"
	power off "$1"
}

story_service() { # a service with standbys through restarts of the node daemon, its own exits, shutdowns and a boot without quorum
	local host before
	job_cluster fencing
	start_worker

	step "the node daemons restart and crash"
	before="$active $(invocations "${hosts[@]}")"
	for host in "${hosts[@]}"; do
		ssh "$host" systemctl restart gulm_noded
		ssh "$host" systemctl kill --kill-who main --signal KILL gulm_noded
		await_nodes "$host"
	done
	one_worker
	check "host and invocations of the service" "$before" "$active $(invocations "${hosts[@]}")"

	step "a restart moves the service"
	ssh "$active" systemctl restart worker
	eventually writes_on worker "${standbys[0]}|${standbys[1]}"

	step "the service exits at each start for a while"
	touch "$dir/power/worker.done"
	for host in "${hosts[@]}"; do eventually shows '^[0-9]{2}' property "$host" worker NRestarts; done
	rm "$dir/power/worker.done"
	one_worker

	shut_down "${standbys[0]}"
	power on "${standbys[0]}"
	all_is_well
	one_worker
	shut_down "$active"
	eventually writes_on worker "${standbys[0]}|${standbys[1]}"

	step "$active boots without quorum"
	cables down "$active"
	power on "$active"
	sleep 100 # longer than systemd's default timeouts
	shows 'worker.service +start +waiting' ssh "$active" systemctl list-jobs
	cables up "$active"
	all_is_well
	one_worker
	check "fenced machines" "" "$(fenced)"
}

# counts_signals HOST JOB replaces a job by one that notes each SIGTERM in /power/JOB.signals, and needs a second to clean up.
counts_signals() {
	install /dev/stdin "$dir/$1/root/usr/local/bin/$2" <<-END
		#!/usr/bin/python3 -S
		import signal
		signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
		log = open("/power/$2.signals", "w", buffering=1)
		print("started", file=log)
		timeout = 600
		while signal.sigtimedwait({signal.SIGTERM}, timeout): print("TERM", file=log); timeout = 1
	END
}

# run_is_not_late HOST DUE: the host's cable is down at that time, in seconds since the epoch.
run_is_not_late() {
	check "state of the node daemon" activating "$(property "$1" gulm_noded ActiveState)"
	((EPOCHSECONDS < $2)) || die "the run was due too early for this story"
	sleep $(($2 - EPOCHSECONDS + 10))
	cables up "$1"
	all_is_well
	eventually prints active property "$1" digest.timer ActiveState
	check "late runs" "0 " "$(runs digest) $(ssh "$1" systemctl list-jobs --no-legend digest.service)"
}

story_timer() { # a timer starts no run late, and a stop or a shutdown sends one SIGTERM
	local due job
	job_cluster leases

	step "a run falls due while vm3 boots without its network"
	due=$((EPOCHSECONDS + 40))
	set_timer vm3 "$(date --date "@$due" +%T)"
	shut_down vm3
	cables down vm3
	power on vm3
	eventually prints activating property vm3 gulm_noded ActiveState
	run_is_not_late vm3 "$due"
	check "state of the service" inactive "$(property vm3 digest ActiveState)"
	check "ordering cycles" 0 "$(count 'ordering cycle' journal vm3)"

	step "a run falls due while the node daemon of vm3 restarts without its network"
	due=$((EPOCHSECONDS + 20))
	ssh vm3 systemctl stop digest.timer
	set_timer vm3 "$(date --date "@$due" +%T)"
	cables down vm3
	ssh vm3 systemctl restart --no-block gulm_noded
	eventually prints activating property vm3 gulm_noded ActiveState
	run_is_not_late vm3 "$due"

	ssh vm3 "sed -i 's/--min-hold [^ ]*//' /etc/systemd/system/digest.service; systemctl daemon-reload"
	for job in digest worker; do
		step "$job is stopped"
		counts_signals vm3 "$job"
		for _ in 1 2 3 4 5; do # two signals can merge
			rm -f "$dir/power/$job.signals"
			ssh vm3 "systemctl reset-failed; systemctl start --no-block $job"
			eventually grep started "$dir/power/$job.signals"
			ssh vm3 systemctl stop "$job"
			check "signals for $job" "started TERM" "$(xargs <"$dir/power/$job.signals")"
		done
	done

	step "a shutdown stops the run before the node daemon"
	rm "$dir/power/digest.signals"
	ssh vm3 "systemctl reset-failed; systemctl start --no-block digest"
	eventually grep started "$dir/power/digest.signals"
	shut_down vm3
	check "signals at the shutdown" "started TERM" "$(xargs <"$dir/power/digest.signals")"
	check "waits of the node daemon" 0 "$(count 'still needed' journal vm3 --unit gulm_noded)"
}
