# What boot.sh does with its machines.
# shellcheck shell=bash

# install_volume follows deploy/docs/volumes.md: a file system on a shared volume, and a program that writes to it.
install_volume() {
	step "install: a shared volume group with GFS2"
	writer >"$dir/share/writer.service"
	each on 'systemctl enable --now lvmlockd lvmlocks' >>"$dir/install.log"
	on fs1 'vgcreate --shared vg /dev/ubdb
		lvcreate -asy -L 900M -n data --addtag shared vg
		mkfs.gfs2 -O -p lock_dlm -t farm:data -j 3 -J 8 /dev/vg/data' >>"$dir/install.log"
	each on 'vgchange --lock-start vg; lvchange -asy vg/data
		echo "/dev/vg/data  /data  gfs2  _netdev,x-systemd.device-timeout=0,x-systemd.mount-timeout=0  0 0" >>/etc/fstab
		cp /share/writer.service /etc/systemd/system/
		systemctl daemon-reload
		systemctl enable --now writer' >>"$dir/install.log"
	# A story may cut the power at once. The product has to sync its own files.
	each on 'sync /etc/fstab /etc/systemd/system/{writer.service,multi-user.target.wants}'
	each writes
}

# writer prints a unit that creates, syncs and removes small files, and counts them. A rename could crash these kernels.
writer() {
	cat <<-'UNIT'
		[Unit]
		RequiresMountsFor=/data
		After=gulm_noded.service
		[Service]
		ExecStart=/bin/bash -c 'for ((i = 1; ; i++)); do echo $$i >/data/%H.new && sync /data/%H.new && rm /data/%H.new && echo $$i >/data/%H || exit; sleep 2; done'
		[Install]
		WantedBy=multi-user.target
	UNIT
}

# writes MACHINE: its file system is mounted, and its program writes there.
writes() {
	on "$1" 'until mountpoint -q /data && systemctl -q is-active writer; do sleep 1; done
		before=$(cat /data/$(hostname)); until [[ $(cat /data/$(hostname)) != "$before" ]]; do sleep 0.5; done'
}

# fenced MACHINE...: these were switched off by fence agents since the cluster began, and no others.
fenced() { check "fenced machines" "$*" "$(sed -n 's/.*: off \(.*\): .*/\1/p' "$dir/switch.log" | sort -u | xargs)"; }

restart() {
	step "restart: the node daemon with a mounted file system, twice"
	for _ in 1 2; do
		each on 'systemctl restart gulm_noded && mountpoint /data && systemctl is-active writer' >>"$dir/restart.log"
		each writes
	done
	fenced
}

reboot() {
	step "reboot: the second machine, while the others go on"
	: >"$dir/fs2.log"
	on fs2 'systemctl reboot'
	soon 600 grep -q 'Linux version' "$dir/fs2.log"
	in_order fs2
	each writes
	fenced
}

shutdown() {
	local m
	step "shutdown: one machine, then the others at the same time"
	for m in "${machines[@]}"; do : >"$dir/$m.log"; done
	on fs3 'systemctl poweroff'
	is_off fs3
	in_order fs3
	writes fs1
	writes fs2
	power_on fs3
	each writes
	: >"$dir/fs3.log"
	everywhere on 'systemctl poweroff'
	everywhere is_off
	each in_order
	power_on "${machines[@]}" "${dedicated[@]}"
	each writes
	fenced
}

is_off() { # MACHINE: it has switched itself off
	soon 600 has_ended "$1"
}
has_ended() { ! find_machine "$1"; }

# in_order MACHINE: it has stopped what uses the file system, then unmounted it, left the locks of LVM, and logged out.
in_order() {
	local found
	found=$(grep -ao 'Stopped writer\|Unmounted data.mount\|Stopped lvmlocks\|Stopped gulm_noded' "$dir/$1.log" | head -n 4 | xargs)
	check "order in which $1 has stopped" "Stopped writer Unmounted data.mount Stopped lvmlocks Stopped gulm_noded" "$found"
	found=$(grep -ao 'Stopped systemd-user-sessions\|Unmounting data.mount' "$dir/$1.log" | head -n 2 | xargs)
	check "order in which $1 has ended logins" "Stopped systemd-user-sessions Unmounting data.mount" "$found"
}

outage() {
	step "outage: all machines lose their power"
	power_off "${machines[@]}" "${dedicated[@]}"
	power_on "${machines[@]}" "${dedicated[@]}"
	each writes
	fenced
	step "outage: they lose it again, and the second one stays off"
	power_off "${machines[@]}" "${dedicated[@]}"
	power_on fs1 fs3 "${dedicated[@]}"
	writes fs1
	writes fs3
	fenced fs2
	step "outage: the second machine is back"
	power_on fs2
	each writes
}
