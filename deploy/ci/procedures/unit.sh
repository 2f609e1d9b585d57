# The story of gulm-lock@ in deploy/docs/jobs.md: Debian's Redis, with the drop-in of that page. Its disk is a directory that all machines share.
# shellcheck shell=bash disable=SC2154 # procedures.sh sets dir and source, and jobs.sh sets hosts
# shellcheck disable=SC2029 # the commands for ssh are built here

floating=192.0.2.50

install_redis() {
	local root=$dir/$1/root package=/usr/local/share/redis-server
	[[ -d $package ]] || die "this story needs Debian's package redis-server, unpacked in $package"
	cp "$package/lib/systemd/system/redis-server.service" "$root/lib/systemd/system/"
	cp -a "$package/usr/bin/redis-server" "$root/usr/bin/"
	mkdir -p "$root"/{etc/redis,var/lib/redis,etc/systemd/system/redis-server.service.d}
	chmod 755 "$root/etc/redis"
	# Its last save takes three seconds, during which another host must not start.
	printf '%s\n' 'bind 0.0.0.0' 'protected-mode no' 'rdb-key-save-delay 3000000' | cat "$package/etc/redis/redis.conf" - >"$dir/last"
	install -m 644 "$dir/last" "$root/etc/redis/redis.conf"
	# The machine has no devices.
	printf '[Service]\nPrivateDevices=no\nProtectClock=no\n' >"$root/etc/systemd/system/redis-server.service.d/namespaces.conf"
	install_block "$1" jobs.md 'Add a mount and a floating address' 1 's,/dev/disk/by-label/redis,--bind /power/redis,'
	ssh "$1" 'chown redis: /power/redis && systemctl daemon-reload && systemctl enable redis-server'
}

has_mount() { grep -qs ' /var/lib/redis ' "/proc/$(<"$dir/power/$1")/mountinfo"; }

has_address() { grep -qs "$floating" "/proc/$(<"$dir/power/$1")/net/fib_trie"; }

# owners prints the hosts that have the mount or the address.
owners() {
	local host
	for host in "${hosts[@]}"; do
		if has_mount "$host" || has_address "$host"; then echo -n "$host "; fi
	done
}

# watch_owners notes each change in /power/owners. One look takes time, so only a second one proves that two hosts are owners at once.
watch_owners() {
	local now last=
	while sleep 0.05; do
		now=$(owners)
		[[ $now != *' vm'* ]] || now=$(owners)
		[[ $now == "$last" ]] || echo "$now" >>"$dir/power/owners"
		last=$now
	done
}

redis() {
	ip neighbour flush to "$floating" # arping may not be installed
	timeout 2 redis-cli -h "$floating" "$@"
}

# write_numbers appends numbers to a list, and those that Redis has confirmed to /power/confirmed.
write_numbers() {
	local n=0
	while sleep 0.1; do
		n=$((n + 1))
		if [[ $(redis rpush numbers "$n" 2>&1) =~ ^[0-9]+$ ]]; then echo "$n" >>"$dir/power/confirmed"; fi
	done
}

has_confirmed_since() { (($(wc -l <"$dir/power/confirmed") > $1 + 3)); }

# one_redis [STANDBYS] waits until one host serves and the others wait for it. It sets active.
one_redis() {
	eventually prints "${1-2}" count '  waiting' gulm_tool locks redis-server
	eventually has_confirmed_since "$(wc -l <"$dir/power/confirmed")"
	active=$(owners | xargs)
	check "times at which two hosts had the mount or the address" "" "$(grep ' vm' "$dir/power/owners")"
	has_mount "$active" || die "$active serves without the mount"
	check "the leader" "$active" "$(ssh "$active" gulm_tool leader redis-server)"
	step "Redis runs on $active"
}

nothing_is_lost() {
	sort "$dir/power/confirmed" >"$dir/wanted"
	redis lrange numbers 0 -1 | sort >"$dir/stored"
	check "confirmed writes that are lost" "" "$(comm -23 "$dir/wanted" "$dir/stored" | xargs)"
}

# has_moved_from HOST [STANDBYS]
has_moved_from() {
	eventually shows "^vm[^${1#vm}] \$" owners
	one_redis "${@:2}"
}

story_unit() { # Debian's Redis with a mount and an address through planned moves, crashes, a fence and reboots
	local host before line limit=/etc/systemd/system/redis-server.service.d/limit.conf
	job_cluster fencing
	mkdir "$dir/power/redis"
	touch "$dir"/power/{owners,confirmed}
	for host in "${hosts[@]}"; do install_redis "$host"; done
	watch_owners &
	write_numbers &

	step "an enabled service is rejected"
	! ssh vm1 systemctl start gulm-lock@redis-server || die "the template has started"
	eventually shows 'systemctl disable redis-server' journal vm1 --unit gulm-lock@redis-server
	ssh vm1 systemctl stop gulm-lock@redis-server
	shows 'only root can use --unit' ssh vm1 setpriv --reuid gulm --regid gulm --clear-groups gulm_tool run --unit redis-server
	for line in 1 2; do
		for host in "${hosts[@]}"; do ssh "$host" "$(blocks "$source/deploy/docs/jobs.md" 'Run a service on one host' 1 | sed -n "${line}p")"; done
	done
	one_redis

	step "planned moves"
	ssh "$active" systemctl restart gulm-lock@redis-server
	has_moved_from "$active"
	gulm_tool end-job redis-server
	has_moved_from "$active"
	nothing_is_lost

	step "the template's process is killed, and the mount is busy"
	ssh "$active" 'cd /var/lib/redis && systemd-run --quiet --unit busy --same-dir sleep infinity'
	ssh "$active" systemctl kill --signal KILL gulm-lock@redis-server
	eventually shows 'target is busy' journal "$active" --unit redis-server
	eventually shows 'systemctl reset-failed redis-server' gulm_tool status
	sleep 5
	check "owners" "$active " "$(owners)"
	ssh "$active" 'systemctl stop busy && umount /var/lib/redis && systemctl reset-failed redis-server'
	has_moved_from "$active"
	nothing_is_lost

	step "the node daemons restart and crash"
	before="$active $(property "$active" redis-server InvocationID)"
	for host in "${hosts[@]}"; do
		ssh "$host" systemctl restart gulm_noded
		ssh "$host" systemctl kill --kill-who main --signal KILL gulm_noded
		await_nodes "$host"
	done
	one_redis
	check "host and invocation of Redis" "$before" "$active $(property "$active" redis-server InvocationID)"

	step "all hosts reboot, each while it runs Redis"
	for _ in "${hosts[@]}"; do
		host=$active
		shut_down "$host"
		has_moved_from "$host" 1
		power on "$host"
		all_is_well
		one_redis
	done
	nothing_is_lost
	check "hosts that have rebooted" 3 "$(for host in "${hosts[@]}"; do count 'Startup finished' journal "$host"; done | grep -cx 2)"
	check "fenced machines" "" "$(fenced)"

	step "Redis crashes, and its own Restart= applies"
	before=$active
	ssh "$active" systemctl kill --kill-who main --signal KILL redis-server
	eventually prints 1 property "$active" redis-server NRestarts
	one_redis
	check "host of Redis" "$before" "$active"

	step "Redis fails for good on $active"
	# A busy machine might restart it too slowly for the default limit.
	ssh "$active" "printf '[Unit]\nStartLimitIntervalSec=10min\n' >$limit; systemctl daemon-reload"
	ssh "$active" 'echo nonsense >>/etc/redis/redis.conf; systemctl kill --kill-who main --signal KILL redis-server'
	has_moved_from "$active"
	eventually shows 'gulm-lock@redis-server.service: Main process exited, code=exited, status=1/' journal "$before"
	ssh "$before" "sed -i '\$d' /etc/redis/redis.conf; rm $limit; systemctl daemon-reload; systemctl reset-failed"

	step "$active is cut off, and fenced"
	host=$active
	cables down "$host"
	has_moved_from "$host" 1
	cables up "$host"
	check "fenced machines" "$host" "$(fenced)"
	all_is_well
	one_redis

	step "all hosts reboot at once"
	: >"$dir/power/confirmed" # the crashes have lost some, since Redis does not sync its writes by default
	: >"$dir/power/switched"
	one_redis
	for host in "${hosts[@]}"; do ssh "$host" systemctl start --no-block --job-mode replace-irreversibly poweroff.target; done
	for host in "${hosts[@]}"; do soon 90 has_shut_down "$host"; done
	power off "${hosts[@]}"
	power on "${hosts[@]}"
	all_is_well
	one_redis
	nothing_is_lost
	check "fenced machines" "" "$(fenced)"
	step "owners: $(grep . "$dir/power/owners" | xargs)"
}
