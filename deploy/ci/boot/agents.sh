# Fence agents in the sandbox of the lock server's unit: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154 # machines.sh sets them

# agents lets stock agents fence something of each kind from within the sandbox: a board with IPMI, a disk's registration, and a virtual
# machine, by ssh.
agents() {
	step "agents: IPMI, SCSI and a hypervisor by ssh, in the sandbox of lock_gulmd.service"
	devices >"$dir/share/devices"
	fence_devices >"$dir/share/agents"
	# As fencing.md asks for fence_scsi.
	on fs1 'bash -ex /share/devices && cd /etc/systemd/system && cp lock_gulmd.service agents.service && mkdir -p agents.service.d
		printf "[Service]\n%s\n" Type=oneshot Restart=no SuccessExitStatus= ExecStart= "ExecStart=/bin/bash -ex /share/agents" \
			AmbientCapabilities=CAP_SYS_RAWIO SupplementaryGroups=disk >agents.service.d/agents.conf
		systemctl daemon-reload && systemctl start agents || { journalctl --no-pager -u agents; false; }' >"$dir/agents.log" 2>&1
}

# devices prints what makes them. The disk is there twice, as two machines see it, and both are registered.
devices() {
	cat <<-'DEVICES'
		mkdir -p /etc/board /var/lib/board
		cat >/etc/board/lan.conf <<'END'
		name "board"
		set_working_mc 0x20
		startlan 1
		addr 127.0.0.1 623
		priv_limit admin
		allowed_auths_admin none md2 md5 straight
		guid a123456789abcdefa123456789abcdef
		endlan
		chassis_control "/etc/board/chassis"
		user 2 true "admin" "secret" admin 10 none md2 md5 straight
		END
		printf '%s\n' 'mc_setbmc 0x20' 'mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02' 'mc_enable 0x20' >/etc/board/commands
		cat >/etc/board/chassis <<'END'
		#!/bin/bash
		case $1 in
		get) echo "power:$(</etc/board/power)" ;;
		set) echo "$3" >/etc/board/power ;;
		esac
		END
		chmod +x /etc/board/chassis
		echo 1 >/etc/board/power
		ipmi_sim -c /etc/board/lan.conf -f /etc/board/commands -s /var/lib/board -n </dev/null >/dev/null 2>&1 &

		modprobe -a sd_mod sg iscsi_tcp
		systemctl start tgt iscsid
		truncate -s 64M /root/disk
		tgtadm --lld iscsi --op new --mode target --tid 1 -T iqn.2026-01.farm:disk
		tgtadm --lld iscsi --op new --mode logicalunit --tid 1 --lun 1 -b /root/disk
		tgtadm --lld iscsi --op bind --mode target --tid 1 -I ALL
		iscsiadm -m iface -I other --op=new
		iscsiadm -m iface -I other --op=update -n iface.initiatorname -v iqn.2026-01.farm:other
		iscsiadm -m discovery -t sendtargets -p 127.0.0.1 -I default -I other
		iscsiadm -m node --login
		until [[ $(stat -c %G /dev/sda /dev/sdb | xargs) == "disk disk" ]]; do sleep 0.5; done
		fence_scsi --action=on --devices=/dev/sdb --key=b2
		fence_scsi --action=on --devices=/dev/sda --key=a1

		echo running >/etc/board/guest
		cat >/usr/bin/virsh <<'END'
		#!/bin/bash
		case $* in
		"domstate guest") cat /etc/board/guest ;;
		"destroy guest") echo shut off >/etc/board/guest ;;
		esac
		END
		chmod +x /usr/bin/virsh
		id hyper || useradd --create-home --shell /bin/bash hyper
		chown hyper /etc/board/guest
		[[ -e /etc/board/key ]] || ssh-keygen -q -N '' -f /etc/board/key
		install -D -o hyper -m 600 /etc/board/key.pub /home/hyper/.ssh/authorized_keys
		chown gulm /etc/board/key
		systemctl start ssh
	DEVICES
}

# fence_devices prints what runs in the sandbox.
fence_devices() {
	cat <<-'AGENTS'
		id
		fence_ipmilan --ip=127.0.0.1 --lanplus --username=admin --password=secret --action=off
		[[ $(</etc/board/power) == 0 ]]
		fence_virsh --ip=127.0.0.1 --login-timeout=60 --username=hyper --identity-file=/etc/board/key --plug=guest --action=off
		[[ $(</etc/board/guest) == "shut off" ]]
		fence_scsi --devices=/dev/sda --key=b2 --action=status
		# What fence_scsi does for off, but that it also aborts commands, which this disk cannot.
		sg_persist --out --preempt --param-rk=0xa1 --param-sark=0xb2 --prout-type=5 /dev/sda
		sg_persist --in --read-keys /dev/sda >/tmp/keys
		grep 0xa1 /tmp/keys && ! grep 0xb2 /tmp/keys
	AGENTS
}
