# The commands of the GFS2 guide and of the renewal of certificates, taken from the pages: boot.sh reads this file.
#
# The workstation is a chroot with the machines' Debian, so apt-get, ssh and scp are real. The PDU's agent is a stand-in, and for a
# busy host the timeouts are longer.
# shellcheck shell=bash disable=SC2154,SC2016,SC2034 # boot.sh and machines.sh share the variables; commands are expanded in the machines

guide() {
	local page=deploy/docs/filesystems.md n
	machines=(fs1 fs2 fs3 witness) dedicated=() subnet=192.0.2 bridge=192.0.2.200
	guide_machines for_guide

	step "guide: install the packages"
	from_page $page 'Set up GFS2' 1
	step "guide: init, and three joins"
	from_page $page 'Set up GFS2' 2 <<<private
	from_page $page 'Set up GFS2' 3
	from_page $page 'Set up GFS2' 4
	grep -q 'All is well' "$dir/desk.out" || die "the cluster is not healthy: $(<"$dir/desk.out")"
	check "outlets that are on" 2 "$(grep -cE '^fs[12] .* on( |$)' "$dir/desk.out")"

	step "guide: mkfs and mount"
	from_page $page 'Set up GFS2' 5
	check "what fs2 reads" hello "$(tail -n 1 "$dir/desk.out")"
	on_desk "gulm_tool config show | grep 'dlm_master = .$MASTER.'; gulm_tool lockspaces | grep data"

	step "guide: a fourth machine"
	on_desk 'scp ../*.deb root@fs3:/var/tmp/; ssh root@fs3 "apt-get install -y /var/tmp/*gulm*.deb"'
	check "number of commands" 2 "$(blocks $page 'Add a node' 1 | wc -l)"
	for n in 1 2; do from_page $page 'Add a node' $n; done
	check "what fs3 reads" hello "$(tail -n 1 "$dir/desk.out")"
	on_desk 'gulm_tool config diff . | grep "nothing differs"'
	# On a busy host, the TLS handshakes of a machine can take longer than status waits.
	for n in fs1 witness fs3; do soon 600 is_well ssh root@$n; done

	renewal
	next_failures fs3 fs2
}

# next_failures CHANGED OTHER: each of them crashes, and then each reboots. Every time, it mounts the file system again by itself.
next_failures() {
	local m
	for m in "$@"; do
		step "guide: $m crashes"
		on "$m" 'systemctl enable -q writer; echo synced >/data/before-$(hostname); sync'
		power_off "$m"
		check "what $m had synced" synced "$(on fs1 "cat /data/before-$m")"
		writes fs1
		power_on "$m"
		writes "$m"
	done
	fenced fs2 fs3
	: >"$dir/switch.log"
	for m in "$@"; do
		step "guide: $m reboots"
		: >"$dir/$m.log"
		on "$m" 'systemctl reboot'
		soon 600 grep -q 'Linux version' "$dir/$m.log"
		writes "$m"
	done
	soon 600 is_well
	fenced
}

# is_well [ssh HOST]: status has no problem but the one of this kernel, whose nftables cannot filter IP.
is_well() {
	on_desk "$* gulm_tool status --check" && return
	on_desk "$* gulm_tool status --json 2>/dev/null" || return
	jq -e '[.problems[] | .kind == "node_dlm_filter" and (tostring | test("not supported"))] | unique == [true]' "$dir/desk.out"
}

renewal() {
	local m before
	step "guide: renew all certificates under load"
	writer >"$dir/share/writer.service"
	for m in fs1 fs2 fs3; do
		on $m 'cp /share/writer.service /etc/systemd/system/ && systemctl start writer &&
			systemd-run -q --unit holder gulm_tool run --lock "held-$(hostname)" -- sleep infinity'
		writes $m
	done
	soon 300 on_desk '(($(gulm_tool locks --prefix held- | grep -o "held-fs." | sort -u | wc -l) == 3))'
	before=$(processes)
	cp -r "$dir/desk/packages/farm" "$dir/before"

	from_page deploy/docs/certificates.md 'Renew certificates' 1
	check "machines with new credentials" 4 "$(grep -c 'has new credentials' "$dir/desk.out")"
	soon 600 is_well
	for m in server-fs1 server-fs2 server-witness node-fs1 node-fs2 node-fs3; do
		! cmp -s "$dir"/{before,desk/packages/farm}/$m.pem || die "$m is not renewed"
		check "certificate $m" "$(<"$dir/desk/packages/farm/$m.pem")" "$(on "${m#*-}" "cat /etc/gulm/${m%-*}.pem")"
	done
	for m in fs1 fs2 witness; do on $m 'journalctl -u lock_gulmd | grep -q "certificates changed"' || die "$m does not use its new certificate"; done
	for m in fs1 fs2 fs3; do writes $m; done
	check "daemons, writers and lock holders" "$before" "$(processes)"
	check "exit status of a rival for a held lock" 124 "$(on fs2 'gulm_tool run --wait 60s --lock held-fs1 -- true 2>/dev/null; echo $?')"
	fenced
}

# processes prints what a restart of a daemon, a failed write or a lost lock would change.
processes() {
	local m
	for m in "${machines[@]}"; do on "$m" 'systemctl show -p Id,MainPID,ActiveState lock_gulmd gulm_noded writer holder' | xargs; done
}

# from_page PAGE HEADING N runs a code block on the workstation.
from_page() {
	local code
	code=$(blocks "$@") || die "$1 has no block $3 in \"$2\""
	on_desk "$code" || die "$code"$'\n'"$(tail -n 40 "$dir/desk.out")"
}

# on_desk COMMANDS runs them on the workstation, in the directory where the last ones ended. Their output is in desk.out.
on_desk() {
	local status=0 flags="--set allowed_misses=$((EXPIRY / 2 - 1))"
	[[ $MASTER == nodes ]] || flags+=" --dlm-master $MASTER" # as the guide says
	echo "$1" >"$dir/desk/commands"
	within timeout 1800 unshare --mount --pid --fork --kill-child --mount-proc="$dir/desk/proc" chroot "$dir/desk" env -i HOME=/root COLUMNS=200 \
		PATH=/usr/sbin:/usr/bin "FLAGS=$flags" bash -euc '
		gulm_tool() { if [[ $1 == init ]]; then command gulm_tool "$@" $FLAGS; else command gulm_tool "$@"; fi; }
		cd "$(</cwd)"; . /commands; status=$?; pwd >/cwd; exit $status' >"$dir/desk.out" 2>&1 || status=$?
	cat "$dir/desk/commands" "$dir/desk.out" >>"$dir/desk.log"
	return $status
}

# guide_machines [PREPARE] boots machines that have nothing of ours.
guide_machines() {
	mkdir -p "$dir"/{disk,uml,share/{fs1,fs2,fs3,witness,power}}
	chmod 777 "$dir/share/power"
	step "guide: packages and machines"
	tree_packages
	commands >"$dir/share/commands"
	debian >>"$dir/setup.log" 2>&1
	image "${1:-for_guide}" >>"$dir/setup.log" 2>&1
	truncate -s 1G "$dir"/disk/{shared,plain,sbd}
	network
	power_switch &
	switch=$!
	power_on "${machines[@]}"
	each on 'systemctl start ssh'
	step "$(on "${machines[0]}" 'echo "Debian $(</etc/debian_version), Linux $(uname -r), $(systemctl --version | head -n 1)"')"
}

# for_guide ROOT adds the shared disk's name and the PDU's agent, and copies the result for the workstation.
for_guide() {
	local root=$1
	rm -rf "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/archives/*.deb # there is no mirror
	cp -a "$root" "$dir/desk"
	cp -r "$PACKAGES" "$dir/desk/packages"
	echo /packages >"$dir/desk/cwd"

	echo 'KERNEL=="ubdb", SYMLINK+="disk/by-id/YOUR-DISK"' >"$root/etc/udev/rules.d/70-shared.rules"
	printf '%s = "5s"\n' heartbeat_timeout election_timeout leader_lease >"$root/etc/gulm/lock_gulmd.toml"
	fence_switch | install /dev/stdin "$root/usr/local/sbin/fence_switch"
	install /dev/stdin "$root/usr/local/sbin/fence_apc_snmp" <<-'AGENT'
		#!/bin/bash
		call=$(cat)
		if [[ $call == *=metadata* ]]; then # Python would take too long
			fence_switch <<<action=metadata | sed 's|<parameters>|&<parameter name="ip"/><parameter name="community"/><parameter name="port"/>|; s/ required="1"//'
			exit
		fi
		grep -qx community=private <<<"$call" || { echo "wrong community" >&2; exit 1; }
		sed -E 's/^(port|plug)=/plug=fs/' <<<"$call" | fence_switch
	AGENT
}
