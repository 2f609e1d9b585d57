# Machines that reset themselves, with the kernel's softdog and with sbd: boot.sh reads this file. Both run only in the machines.
# shellcheck shell=bash disable=SC2154,SC2016 # machines.sh sets them; commands are expanded in the machines

# softdog names the agent by the path of older packages, where these machines have Pacemaker's fence_watchdog.
softdog() {
	step "softdog: a partitioned machine is reset before its journal is replayed"
	on fs1 'dpkg --verify pacemaker && test -x /usr/sbin/fence_watchdog'
	fence_fs3_by agent=/usr/sbin/fence_watchdog never_paused=yes
	rehearsal_fails 'armed'
	arm fs3
	rehearsal_passes
	resets_before_replay
	fence_fs3_by
}

pause() {
	local m
	step "pause: no machine is reset while the network is down for three minutes"
	fence_fs3_by agent=fence_watchdog never_paused=yes
	each arm
	rehearsal_passes
	: >"$dir/switch.log"
	for m in "${machines[@]}"; do : >"$dir/$m.log"; done
	gulm --timeout 60s fence pause --reason "switch maintenance" | tee "$dir/pause.log"
	grep -q 'keep feeding them: fs1, fs2, fs3$' "$dir/pause.log" || die "not all nodes have suspended their watchdogs"
	everywhere partition
	sleep 60
	on fs2 'systemctl restart --no-block gulm_noded'
	on fs3 'systemctl kill --kill-whom=main --signal=KILL gulm_noded'
	sleep 120
	everywhere reconnect
	gulm --timeout 120s fence resume --yes | tee "$dir/resume.log"
	! grep -q WARNING "$dir/resume.log" || die "not all nodes have resumed their watchdogs"
	sleep $((EXPIRY + 2 * watchdog_timeout))
	for m in "${machines[@]}"; do ! has_reset "$m" || die "$m was reset"; done
	each writes
	fenced

	step "pause: after the resume a partitioned machine is reset before its journal is replayed"
	resets_before_replay
	fence_fs3_by
	for m in fs1 fs2; do disarm "$m"; done
}

idle() {
	step "idle: a machine that holds nothing survives a partition with watchdog_feed_idle"
	fence_fs3_by agent=fence_watchdog never_paused=yes
	on fs3 'systemctl stop writer && umount /data && systemctl stop lvmlocks lvmlockd && [[ -z $(ls /sys/kernel/dlm) ]]'
	arm fs3 'watchdog_feed_idle = true'
	rehearsal_passes
	: >"$dir/fs3.log"
	sleep "$EXPIRY" # the master confirms that the node is idle
	partition fs3
	sleep $((EXPIRY + 3 * watchdog_timeout))
	! has_reset fs3 || die "the idle machine was reset"
	reconnect fs3

	step "idle: with a mounted file system it is reset"
	on fs3 'until gulm_tool run --wait 10s --lock trial -- true; do sleep 1; done
		systemctl start lvmlockd lvmlocks && vgchange --lock-start vg && lvchange -asy vg/data && systemctl start writer' >>"$dir/reset.log"
	writes fs3
	resets_before_replay
	fence_fs3_by
}

# sbd is told to stop first, which it must not do while the machine holds locks.
sbd() {
	step "sbd: a partitioned machine is reset before its journal is replayed"
	corosync_configuration >"$dir/share/corosync.conf"
	on fs3 "sbd -d /dev/ubdd -1 $watchdog_timeout -4 $msgwait create && sbd -d /dev/ubdd allocate fs3" >>"$dir/reset.log"
	fence_fs3_by agent=fence_sbd devices=/dev/ubdd plug=fs3 never_paused=yes
	rehearsal_fails 'does not answer a ping'

	# No Pacemaker runs, so nothing but the message on the disk makes sbd reset the machine.
	{ blocks deploy/docs/fencing.md SBD 2 && printf '%s\n' SBD_DEVICE=/dev/ubdd "SBD_WATCHDOG_DEV=$watchdog"; } >"$dir/share/sbd"
	on fs3 "modprobe softdog && cp /share/corosync.conf /etc/corosync/ && cat /share/sbd >>/etc/default/sbd &&
		systemctl enable --runtime sbd && systemctl start corosync" >>"$dir/reset.log"
	soon 60 on fs3 'systemctl is-active sbd' # it starts beside corosync, not before it
	rehearsal_passes
	on fs3 'systemctl stop --no-block corosync; until journalctl -b -u sbd | grep -q "sbd keeps running"; do sleep 1; done'
	resets_before_replay "$msgwait"
	fence_fs3_by
}

# /dev/watchdog is that of User-Mode Linux, which would run a program on the host. The next one is softdog.
watchdog=/dev/watchdog1 watchdog_timeout=15 msgwait=35

# fence_fs3_by [PARAMETER...]: this device becomes the only method of fs3. Without one it is the power switch again.
fence_fs3_by() {
	rm -rf "$dir/applied"
	describe "$dir/applied" "$@" >>"$dir/reset.log" 2>&1
	gulm config apply --yes "$dir/applied" >>"$dir/reset.log" 2>&1
}

# arm MACHINE [SETTING] lasts until its next boot.
arm() {
	on "$1" "modprobe softdog && mkdir -p /run/armed /run/systemd/system/gulm_noded.service.d && cp -a /etc/gulm/* /run/armed/ &&
		printf '%s\n' 'watchdog = \"$watchdog\"' 'watchdog_timeout = \"${watchdog_timeout}s\"' '${2-}' >>/run/armed/gulm_noded.toml &&
		printf '%s\n' [Service] ExecStart= 'ExecStart=/usr/sbin/gulm_noded --config /run/armed' >/run/systemd/system/gulm_noded.service.d/armed.conf &&
		systemctl daemon-reload && systemctl restart gulm_noded"
}

# disarm MACHINE reboots it, since later stories take the quorum away.
disarm() {
	on "$1" 'systemctl poweroff'
	is_off "$1"
	power_on "$1"
	each writes
}

rehearse_fs3() { gulm --timeout 120s fence rehearse fs3 >"$dir/rehearse.log" 2>&1; }
rehearsal_passes() { soon 180 rehearse_fs3; }
# rehearsal_fails REASON: on a busy host it may first fail for another one.
rehearsal_fails() {
	local try
	for try in 1 2 3; do
		! rehearse_fs3 || die "the rehearsal passes for a machine that nothing would reset"
		! grep -q "$1" "$dir/rehearse.log" || return 0
	done
	die "the rehearsal has failed $try times for another reason: $(<"$dir/rehearse.log")"
}

partition() { ip -n "$net" link set "tap${number[$1]}" nomaster; }
reconnect() { ip -n "$net" link set "tap${number[$1]}" master br0; }
# has_reset MACHINE: User-Mode Linux has replaced itself by a new kernel, and that has printed its first line. Or it has
# died of softdog's reboot, which comes from an interrupt.
has_reset() {
	! grep -aq 'Core dump limits' "$dir/$1.log" || return 0
	grep -aq 'softdog: Initiating system reboot' "$dir/$1.log" && has_ended "$1"
}
replay_began() { grep -aq 'jid=[0-9]*: Trying to acquire journal g\?lock' "$dir"/fs[12].log; }
replay_ended() { grep -aq 'recover jid [0-9]* result success' "$dir"/fs[12].log; }
synced() { tail -n 1 "$dir/share/synced"; }

# resets_before_replay [SECONDS] partitions fs3 while it writes to a file whose lock it has cached. It must write on, and reset itself
# before another machine touches its journal. With SECONDS, that must not happen earlier than this after its expiry.
resets_before_replay() {
	local m began before expired='' reset=''
	: >"$dir/switch.log"
	: >"$dir/share/synced"
	on fs3 'systemd-run -q bash -c "exec 3>/data/own
		for ((i = 1; ; i++)); do echo \$\$i >&3 && sync /dev/fd/3 && echo \$\$i >>/share/synced || exit; sleep 0.5; done"'
	soon 120 test -s "$dir/share/synced"
	for m in "${machines[@]}" "${dedicated[@]}"; do : >"$dir/$m.log"; done
	partition fs3
	began=$SECONDS before=$(synced)

	until replay_began; do
		((SECONDS < began + 600)) || die "no replay of the journal: $(gulm fence show fs3)"
		if [[ -z $expired ]] && grep -aq 'msg="node expired".* node=fs3' "$dir"/??[123].log; then expired=$SECONDS; fi
		if [[ -z $reset ]] && has_reset fs3; then
			reset=$SECONDS
			power_off fs3 # the next kernel would hang: after a reset from an interrupt it starts with its signals blocked
		fi
		sleep 0.1
	done
	[[ -n $reset ]] || die "the journal was replayed before the machine was reset"
	step "after the partition: expired in $((expired - began)) s, reset in $((reset - began)) s, replay in $((SECONDS - began)) s"
	((SECONDS - expired >= ${1:-0})) || die "the journal was replayed before msgwait"
	(($(synced) > before + 1)) || die "the machine did not write during the partition, so the story shows nothing"

	soon 300 replay_ended
	gulm fence show fs3 >"$dir/fence.log"
	grep -q '/itself' "$dir/fence.log" || die "fenced in another way: $(<"$dir/fence.log")"
	on fs1 "grep -qx $(synced) /data/own" || die "a synced write is lost"
	reconnect fs3
	power_on fs3
	each writes
	fenced
}
