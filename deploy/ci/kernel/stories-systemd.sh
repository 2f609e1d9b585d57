# Planned restarts on a node whose first process is systemd, with the units of the packages. This machine needs the package systemd.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

evicting_setup() {
	[[ -x /lib/systemd/systemd ]] || die "missing prerequisite: package systemd"
	nodes=(1 2) users=(ocfs2) default_memory=512
	mkdir "$dir/old"
	deploy/tools/migrate/unpack-release.sh "$PWD" "$(<deploy/ci/released/commit)" "$dir/release"
	build "$dir/release" "$dir/old"
	cp deploy/package/systemd/{gulm_noded,lock_gulmd}.service deploy/package/scripts/node-installed.sh "$dir/"
	touch "$dir/systemd1" # see init in machine.sh
}

# install_unit NAME CERTIFICATE SOURCE ARGUMENTS installs a unit on node 1. The pause in each restart lets the eviction begin.
install_unit() {
	cat >"$dir/$1.conf" <<-UNIT
		[Unit]
		DefaultDependencies=no
		[Service]
		ExecStart=
		ExecStart=/usr/sbin/$1 --tls-cert /etc/gulm/$2.pem --tls-key /etc/gulm/$2.key --tls-ca /etc/gulm/ca.pem $4
		ExecStopPost=
		ExecStopPost=/bin/sleep 0.3
		$(grep ^ExecStopPost= "$dir/$1.service")
		WatchdogSec=0
		StandardOutput=append:/share/$1.log
	UNIT
	on 1 "mkdir -p /etc/gulm /run/units/$1.service.d; cp /share/tls/{$2.*,ca.pem} /etc/gulm/
		cp $3/$1.service /run/units/; cp /share/$1.conf /run/units/$1.service.d/; systemctl daemon-reload"
}

# while_evicting UNIT COMMAND runs a command on node 1 that restarts the unit. The kernel evicts inodes from the moment at which the
# old process exits. Both nodes have written the files, so the lock servers know their locks.
while_evicting() {
	local n old
	step "$2"
	for n in 2 1; do on $n 'for i in {1..10}; do echo >>/ocfs2/evicted$i; done; sync'; done
	old=$(on 1 "systemctl show -P MainPID $1")
	on 1 "(while [[ -e /proc/$old/exe ]]; do pause 0.02; done; echo 3 >/proc/sys/vm/drop_caches) &
		$2
		wait
		until systemctl -q is-active $1; do pause 1; done"
	check "processes of $1" "$(on 1 "systemctl show -P MainPID $1")" "$(on 1 "pgrep -P 1 -f '^/usr/sbin/$1 --tls'")"
	step "restarts that were bridged so far: $(grep -c 'restart is delayed' "$dir/$1.log")"
}

# move_server makes lk3 a unit of node 1, and necessary for the quorum.
move_server() {
	local pid
	pid=$(<"$dir/lk3.pid")
	kill "$pid"
	soon 60 test ! -e "/proc/$pid/exe"
	ip -n "$net" address delete 10.9.0.103/24 dev br0
	install_unit lock_gulmd lk3 /share "--name lk3"
	on 1 'id gulm &>/dev/null || useradd --system --user-group gulm
		cp /share/bin/lock_gulmd /usr/sbin/; cp /share/conf/*.ccs /etc/gulm/; cp -rT /share/data/lk3 /var/lib/gulm
		chown -R gulm: /etc/gulm /var/lib/gulm; chmod 600 /etc/gulm/fence.ccs
		ip address add 10.9.0.103/24 dev eth0
		systemctl start lock_gulmd'
	on 2 'ip neighbour flush all'
	unplug lk1
}

evicting() { # story: systemd upgrades and restarts the daemons of a node while OCFS2 evicts inodes (MASTER=servers only)
	local index
	soon 60 on 1 'systemctl list-jobs'
	install_unit gulm_noded node1 /share/release/deploy/package/systemd "--servers 10.9.0.101,10.9.0.102,10.9.0.103 --group ''"
	on 1 'cp /share/old/gulm_noded /usr/sbin/; touch /run/hold; kill_daemon; pause 1; systemctl start gulm_noded'
	index=$(commit_index)
	use 1 2
	each "1 2" stop
	on 1 'install /share/bin/gulm_noded /usr/sbin/; cp /share/gulm_noded.service /run/units/; rm -f /usr/sbin/policy-rc.d'
	while_evicting gulm_noded 'sh /share/node-installed.sh'
	while_evicting gulm_noded 'systemctl restart gulm_noded'
	while_evicting gulm_noded 'if systemctl stop gulm_noded; then exit 1; fi'
	while_evicting gulm_noded 'kill $(</run/gulm/pid)'
	move_server
	while_evicting lock_gulmd 'systemctl restart lock_gulmd'
	while_evicting lock_gulmd 'systemctl restart gulm_noded lock_gulmd'
	check "failed nodes" "" "$(failures "$index")"
	server lk1
	on 1 'systemctl stop lock_gulmd; ! pgrep -af "^/usr/sbin/lock_gulmd --tls"' || die "a stop leaves a lock server running"
	finish 1 2
}
