# Three lock servers and the nodes in one network namespace, and what can happen to them.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

net=gulm-${dir##*.}
servers=(lk1 lk2 lk3)
nodes=(1 2 3)
disk_size=512M
node_settings='' # assignments for users.sh
# These stories need no third node.
for_two='replay|snapshots|blip|closed|errors|names|purge|udev|agree|granted|direct|turns|anyuser|scan|full|pressure|relearn|controld|values|control|message|resets|timer|libdlm|newleg|staleleg|newmaster|torn|legs|renaming|busy'
[[ ! " ${stories[*]}" =~ ^(\ ($for_two))+$ ]] || nodes=(1 2)

cluster_up() {
	mkdir -p "$dir"/{bin,conf,data,disk,written,tls,control} "${nodes[@]/#/$dir/node}" "$DEBS"
	step "packages, programs, certificates"
	download "${debs[*]}"
	install_cached unpack "${debs[@]}"
	install_kernel
	packages >"$dir/setup.log" 2>&1
	cp deploy/ci/kernel/{users.sh,churn.pl,mingle.pl,reset.pl} "$dir/"
	echo "PAUSE=$PAUSE $node_settings" >>"$dir/users.sh"
	binaries "$dir/bin"
	(certificates) >>"$dir/setup.log" 2>&1
	configuration
	step "boot"
	network
	server "${servers[@]}"
	blank_disks
	boot "${nodes[@]}"
	step "kernels: $(each "${nodes[*]}" 'uname -r' | sort -u | xargs)"
	# fence_machine has no metadata, so the test only shows that it can run.
	gulm fence rehearse >"$dir/rehearse.log" 2>&1 || grep -q 'no fence device was tested' "$dir/rehearse.log"
}

build() { CGO_ENABLED=0 go build -C "$1" -trimpath -buildvcs=false -o "$2/" ./cmd/{lock_gulmd,gulm_noded,gulm_tool}; } # SOURCE DIRECTORY

binaries() { # DIRECTORY
	if [[ -n ${GULM_BIN-} ]]; then cp "$GULM_BIN"/{lock_gulmd,gulm_noded,gulm_tool} "$1/"; else build . "$1"; fi
}

clean() {
	local status=$? p end=$((SECONDS + 40))
	trap '' INT TERM
	for p in $(jobs -p); do kill "$p" 2>/dev/null || true; done
	rm -f "$dir/no-power"
	power_off "${nodes[@]}" || true
	while [[ -n $(ip netns pids "$net" 2>/dev/null) ]]; do
		((SECONDS < end)) || die "processes of the network namespace $net survive SIGKILL"
		for p in $(ip netns pids "$net"); do kill -9 "$p" 2>/dev/null || true; done
	done
	[[ ! -e /run/netns/$net ]] || ip netns delete "$net" || true
	rm -rf "$DEBS/.$net".*
	if ((status)); then echo "FAILED: logs are in $dir" >&2; else rm -rf "$dir"; fi
}

# begin_anew gives the next story new boots and disks, since one has failed.
begin_anew() {
	local n s away=()
	step "all nodes boot again"
	rm -f "$dir/no-power"
	isolated off "${nodes[@]}"
	for n in 0 1; do link "$n" up; done
	for s in "${servers[@]}"; do kill -0 "$(<"$dir/$s.pid")" 2>/dev/null || away+=("$s"); done
	server "${away[@]}"
	power_off "${nodes[@]}"
	for n in "${nodes[@]}"; do
		cp -r "$dir/node$n" "$dir/node$n.$SECONDS" # for those who search for the fault
		soon 120 is "$n" "fenced|logged out|timed out"
	done
	blank_disks
	boot "${nodes[@]}"
}

# explain writes for those who search for a fault what everything waits for, into waits.log and the logs of the kernels.
explain() {
	local n
	{ date && gulm status && gulm locks --contended; } >>"$dir/waits.log" 2>&1 || true
	for n in "${nodes[@]}"; do log_blocked_tasks "$n" || true; done
	sleep 1
}

blank_disks() {
	rm -f "$dir"/disk/* "$dir"/made.* "$dir"/written/*
	truncate -s "$disk_size" "$dir"/disk/{a,b,c,d,e}
}

# --- network ---

within() { ip netns exec "$net" "$@"; }

network() {
	local i n
	ip netns add "$net"
	ip -n "$net" link set lo up
	for i in 0 1; do
		ip -n "$net" link add "br$i" type bridge
		for n in 101 102 103; do ip -n "$net" address add "10.9.$i.$n/24" dev "br$i"; done
		for n in "${nodes[@]}"; do
			ip -n "$net" tuntap add "tap$i$n" mode tap
			ip -n "$net" link set "tap$i$n" master "br$i" up
		done
		ip -n "$net" link set "br$i" up
	done
}

# link NETWORK up|down: connects the nodes to one of the two networks, or cuts them off.
link() {
	local n
	for n in "${nodes[@]}"; do ip -n "$net" link set "tap$1$n" "$2"; done
}

# isolated on|off N...: nodes that are isolated reach the lock servers and other nodes, but not each other.
isolated() {
	local how=$1 i n
	shift
	for i in 0 1; do
		for n in "$@"; do ip -n "$net" link set "tap$i$n" type bridge_slave isolated "$how"; done
	done
}

# --- lock servers ---

server() { # NAME...
	local s
	for s in "$@"; do
		# Not by within: the process that is noted would be a shell.
		ip netns exec "$net" "$dir/bin/lock_gulmd" --config "$dir/conf" --name "$s" --data-dir "$dir/data/$s" --agent-path "$dir/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
			--run-dir "$dir/run/$s" --membership-dir "$dir/membership/$s" \
			--tls-cert "$dir/tls/$s.pem" --tls-key "$dir/tls/$s.key" --tls-ca "$dir/tls/ca.pem" >>"$dir/$s.log" 2>&1 &
		echo $! >"$dir/$s.pid"
		disown
	done
	soon 60 gulm status
}

# unplug NAME...: ends lock servers without a warning.
unplug() {
	local s
	for s in "$@"; do kill -9 "$(<"$dir/$s.pid")"; done
}

gulm() {
	COLUMNS=100000 within "$dir/bin/gulm_tool" --config "$dir/conf" --tls-cert "$dir/tls/operator.pem" --tls-key "$dir/tls/operator.key" --tls-ca "$dir/tls/ca.pem" "$@"
}

master() { gulm status 2>/dev/null | sed -n '1s/^cluster .*: master \([^,]*\),.*/\1/p'; }

# is N STATES: the node is in one of these states for the lock servers. The status may have problems beside that.
is() { { gulm status 2>/dev/null || true; } | grep -E "^node$1 +($2) " >/dev/null; }

# commit_index prints the index of the newest committed log entry. It waits for a master.
commit_index() {
	local end=$((SECONDS + 60))
	until { gulm status --json 2>/dev/null || true; } | jq '[.servers[] | select(.role == "master") | .commit_index] | max // empty' | grep .; do
		((SECONDS < end)) || die "no master for 60 s"
		sleep 0.1
	done
}

# failures INDEX prints, on one line, what the lock servers have recorded about failed nodes after this log entry.
failures() {
	gulm events --json | jq -r --argjson after "$1" '[.events[] | select(.index > $after) |
		select(.kind | test("^node_(expired|fenced|acknowledged)")) | "\(.kind) \(.node)"] | join(", ")'
}

# fenced_at prints when the latest fence was proved, in seconds.
fenced_at() {
	date +%s.%N -d "$(grep -h 'msg="fence agent succeeded".*action=off' "$dir"/lk?.log | sort | tail -n 1 | sed 's/^time=\([^ ]*\).*/\1/')"
}

# --- nodes ---

# boot N...: starts nodes. `memory=256 boot 2` gives one 256 MB until its next boot.
boot() {
	local n jobs=()
	for n in "$@"; do
		rm -f "$dir/node$n"/*
		run_machine "$n" "${memory:-${MEMORY:-$default_memory}}" </dev/null >>"$dir/kernel$n.log" 2>&1 &
		disown
	done
	for n in "$@"; do
		daemon "$n" &
		jobs+=($!)
	done
	all_succeed "${jobs[@]}"
}

# daemon N: starts the node daemon, and again whenever it ends, as systemd does, unless /run/hold exists.
# It returns when file systems can be mounted.
daemon() {
	[[ ! -e $dir/noded$1.log ]] || mv "$dir/noded$1.log" "$dir/noded$1.$SECONDS.log"
	on "$1" "(while :; do [[ -e /run/hold ]] || nice -n -10 /share/bin/gulm_noded --servers 10.9.0.101,10.9.0.102,10.9.0.103 --group '' --tls-cert /share/tls/node$1.pem \
		--tls-key /share/tls/node$1.key --tls-ca /share/tls/ca.pem || true; sleep 0.1; done) >>/share/noded$1.log 2>&1 &"
	soon $((60 + 2 * EXPIRY)) started "$1" 1
}

# started N TIMES: the node daemon was started so often in this boot, and controls the DLM.
started() { (($(starts "$1") >= $2)); }
starts() { grep -c 'file systems can be mounted' "$dir/noded$1.log"; }

power_off() { # N...
	local n
	for n in "$@"; do end_machine "node$n"; done
}

# signal NAME N...: freezes nodes as they are (STOP), and wakes them (CONT).
signal() {
	local name=$1 n kernel traced
	shift
	for n in "$@"; do
		find_machine "node$n"
		kill "-$name" "${kernel[@]}" # without a kernel that traces them, the others do nothing
	done
}

# on N COMMAND: runs a command in a node and prints its output.
on() {
	local folder=$dir/node$1 i=1
	while [[ -e $folder/$i.run ]]; do ((i++)); done
	echo "$2" >"$folder/new"
	mv "$folder/new" "$folder/$i.run"
	soon "${limit:-$((120 + 3 * EXPIRY))}" test -e "$folder/$i.status"
	cat "$folder/$i.out"
	return "$(<"$folder/$i.status")"
}

# each "N ..." COMMAND: runs it in several nodes at the same time.
each() {
	local n jobs=()
	for n in $1; do
		on "$n" "$2" &
		jobs+=($!)
	done
	all_succeed "${jobs[@]}"
}

all_succeed() { # PROCESS...
	local p
	for p in "$@"; do wait "$p" || return; done
}

# --- files ---

certificate() { # NAME ROLE
	openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.csr"
	openssl x509 -req -in "$1.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -out "$1.pem" -extfile <(
		printf '%s\n' "subjectAltName=URI:gulm://e2e/$2/$1" extendedKeyUsage=serverAuth,clientAuth keyUsage=digitalSignature
	)
	chmod 600 "$1.key"
}

certificates() {
	local s
	cd "$dir/tls" || return
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=CA -keyout ca.key -out ca.pem
	for s in "${servers[@]}"; do certificate "$s" server; done
	for s in "${nodes[@]}"; do certificate "node$s" node; done
	certificate operator admin
}

configuration() {
	local n
	cat >"$dir/conf/cluster.ccs" <<-CCS
		cluster { name = "e2e" lock_gulm {
		  servers = ["lk1", "lk2", "lk3"] fence_servers = "no" breaker_nodes = 0 breaker_percent = 100
		  heartbeat_rate = 2.0 allowed_misses = $((EXPIRY / 2 - 1)) dlm_master = "$MASTER"
		} }
	CCS
	echo 'fence_devices { host { agent = "fence_machine" } }' >"$dir/conf/fence.ccs"
	cat >"$dir/conf/nodes.ccs" <<-CCS
		nodes {
		  lk1 { ip_interfaces { eth0 = "10.9.0.101" } }
		  lk2 { ip_interfaces { eth0 = "10.9.0.102" } }
		  lk3 { ip_interfaces { eth0 = "10.9.0.103" } }
		$(for n in "${nodes[@]}"; do
			echo "  node$n { nodeid = $n ip_interfaces { eth0 = \"10.9.0.$n\" } fence { power { host { plug = $n } } } }"
		done)
		}
	CCS
	cat >"$dir/bin/fence_machine" <<-AGENT
		#!/bin/bash
		# Ends a node, as a power switch does. While the file no-power exists, it does not answer.
		[[ ! -e $dir/no-power ]] || exit 1
		. $PWD/deploy/ci/steps.sh
		net=$net
		while IFS='=' read -r key value; do declare "\$key=\$value"; done
		case \$action in
		off) ! find_machine "node\$plug" || echo "\$plug" >>$dir/switched-off; end_machine "node\$plug" ;;
		on) ;; # the stories boot their nodes themselves
		status) if find_machine "node\$plug"; then echo ON; else echo OFF; exit 2; fi ;;
		*) exit 1 ;;
		esac
	AGENT
	chmod +x "$dir/bin/fence_machine"
}
