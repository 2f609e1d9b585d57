# Three machines that run systemd on real kernels, and a witness, in one folder: boot.sh reads this file.
#
# They are installed without packages, as in deploy/docs/install.md: fs1 and fs2 are lock servers and nodes, fs3 is only a node. Their kernel is
# Debian's, as User-Mode Linux. What they have written to their disks survives the loss of power. The witness is a process of this machine.
# shellcheck shell=bash

machines=(fs1 fs2 fs3)
# number is the last part of a machine's addresses.
declare -A number=([fs1]=1 [fs2]=2 [fs3]=3 [witness]=100)
subnet=10.9.0 bridge=10.9.0.100
declare -A units=([fs1]="lock_gulmd gulm_noded" [fs2]="lock_gulmd gulm_noded" [fs3]=gulm_noded)

clean() {
	local status=$? p
	power_off "${machines[@]}"
	for p in $(ip netns pids "$net" 2>/dev/null) $switch; do kill -9 "$p" 2>/dev/null || true; done
	ip netns delete "$net" 2>/dev/null || true
	if ((status)); then echo "FAILED: logs are in $dir" >&2; else rm -rf "$dir"; fi
}

# --- the disk with which all machines begin ---

# host_mirror prints the URL from which this machine gets Debian 12.
host_mirror() {
	local url
	# shellcheck disable=SC2016 # a field of apt
	url=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Codename: bookworm' 'Component: main' | sed -n 1p)
	url=${url%/}
	# Debian's cloud images name a file with a list of mirrors, which debootstrap cannot read.
	[[ $url != mirror+file:* ]] || url=$(awk '/^[a-z]/ { print $1; exit }' "${url#mirror+file:}")
	[[ -n $url ]] || die "apt has no source for Debian 12 (bookworm main): add one to /etc/apt/sources.list, and run apt-get update"
	echo "$url"
}

# debian makes the root folder of a Debian, unless it is there.
debian() {
	local mirror proxy=''
	[[ ! -e $DEBIAN ]] || return 0
	mirror=$(host_mirror)
	eval "$(apt-config shell proxy Acquire::http::Proxy)"
	[[ $proxy != http* ]] || local -x http_proxy=$proxy
	rm -rf --one-file-system "$DEBIAN.new" # of an interrupted run
	(cd "$dir" && apt-get -q -o APT::Sandbox::User=root download debootstrap)
	dpkg -x "$dir"/debootstrap_*.deb "$dir/tool"
	DEBOOTSTRAP_DIR=$dir/tool/usr/share/debootstrap sh "$dir/tool/usr/sbin/debootstrap" --variant=minbase \
		--include=systemd-sysv,udev,dbus,kmod,iproute2,procps,gfs2-utils,lvm2-lockd bookworm "$DEBIAN.new" "$mirror"
	apt-config dump Acquire::http Acquire::https >"$DEBIAN.new/etc/apt/apt.conf.d/90host" # such as a proxy
	printf '#!/bin/sh\nexit 101\n' >"$DEBIAN.new/usr/sbin/policy-rc.d" # starts nothing
	chmod +x "$DEBIAN.new/usr/sbin/policy-rc.d"
	DEBIAN_FRONTEND=noninteractive chroot "$DEBIAN.new" apt-get install -qy --no-install-recommends \
		corosync pacemaker pacemaker-cli-utils crmsh pcs sbd resource-agents psmisc fence-agents ipmitool openipmi openssh-server open-iscsi sg3-utils tgt nftables
	rm "$DEBIAN.new/usr/sbin/policy-rc.d"
	mv "$DEBIAN.new" "$DEBIAN"
}

# image PREPARE copies the root folder, adds kernel modules, lets the function PREPARE add to it, and makes a disk of it.
image() {
	local root=$dir/root modules m
	cp -a "$DEBIAN" "$root"
	(cd "$dir" && apt-get -q -o APT::Sandbox::User=root download user-mode-linux)
	dpkg -x "$dir"/user-mode-linux_*.deb "$dir/uml"
	modules=$(echo "$dir"/uml/usr/lib/uml/modules/*)
	mkdir -p "$root"/usr/lib/modules "$root"/{data,share} "$root/etc/gulm"
	cp -a "$modules" "$root/usr/lib/modules/"
	chroot "$root" depmod "${modules##*/}"
	host_unit >"$root/etc/systemd/system/host.service"
	for m in "${machines[@]}"; do
		echo "$subnet.${number[$m]} $m" >>"$root/etc/hosts"
		printf '[Match]\nMACAddress=00:1b:21:00:00:%02x\n[Network]\nAddress=%s/24\n' "${number[$m]}" "$subnet.${number[$m]}" >"$root/etc/systemd/network/$m.network"
	done
	rm -f "$root"/etc/hostname "$root"/var/lib/dbus/machine-id
	: >"$root/etc/machine-id"
	# Half of the time of a boot would be spent on events of terminals.
	mkdir "$root/etc/systemd/system/systemd-udev-trigger.service.d"
	printf '[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=block --subsystem-match=misc --subsystem-match=net\n' \
		>"$root/etc/systemd/system/systemd-udev-trigger.service.d/few.conf"
	chroot "$root" systemctl -q disable lvmlockd lvmlocks corosync pacemaker sbd sbd_remote pcsd pcsd-ruby logd ssh tgt open-iscsi openipmi e2scrub_reap {apt-daily,apt-daily-upgrade,fstrim}.timer
	chroot "$root" systemctl -q enable host systemd-networkd
	chroot "$root" systemctl -q mask getty.target systemd-update-utmp systemd-update-utmp-runlevel lvm2-monitor
	"$1" "$root"

	truncate -s 3G "$dir/root.img"
	mke2fs -q -t ext4 -d "$root" "$dir/root.img"
	rm -r "$root"
}

# without_packages ROOT installs our files.
without_packages() {
	local root=$1 p
	install "$dir"/bin/* "$root/usr/sbin/"
	install -D -t "$root/usr/libexec/gulm" "$dir"/libexec/* deploy/systemd/sbd-stop
	install -m 644 deploy/systemd/*.service "$root/etc/systemd/system/"
	mkdir "$root/etc/systemd/system/lock_gulmd.service.d"
	printf '[Service]\nSupplementaryGroups=disk\n' >"$root/etc/systemd/system/lock_gulmd.service.d/sbd.conf"
	for p in lvmlockd lvmlocks sbd; do install -D -m 644 "deploy/systemd/$p.conf" "$root/etc/systemd/system/$p.service.d/gulm.conf"; done
	install -m 644 deploy/udev/*.rules "$root/etc/udev/rules.d/"
	install -D deploy/ocf/controld "$root/usr/lib/ocf/resource.d/gulm/controld"
	install -m 644 "$dir"/conf/* "$root/etc/gulm/"
	chroot "$root" useradd --system --user-group --home-dir /var/lib/gulm --shell /usr/sbin/nologin gulm
	# LVM does not take the disks of this kernel for disks.
	sed -i 's/# use_lvmlockd = 0/use_lvmlockd = 1/; s/^devices {/&\n\ttypes = [ "ubd", 16 ]/' "$root/etc/lvm/lvm.conf"
}

# host_unit prints the unit that runs the commands that the host puts into the machine's folder.
host_unit() {
	cat <<-UNIT
		[Unit]
		Description=Commands from the host
		After=systemd-networkd.service
		[Service]
		ExecStartPre=/bin/mount -t hostfs -o $dir/share host /share
		ExecStart=/bin/bash /share/commands
		KillMode=process
		[Install]
		WantedBy=multi-user.target
	UNIT
}

commands() {
	cat <<-'COMMANDS'
		run() {
			bash "$1.started" >"$1.out" 2>&1
			echo $? >"$1.new"
			mv "$1.new" "$1.status"
		}
		cd "/share/$(hostname)"
		while sleep 0.2; do
			for f in *.run; do
				[[ -e $f ]] || continue
				f=${f%.run}
				mv "$f.run" "$f.started"
				run "$f" &
			done
		done
	COMMANDS
}

configuration() {
	local m
	cat >"$dir/conf/cluster.ccs" <<-CCS
		cluster { name = "farm" lock_gulm {
		  servers = ["fs1", "fs2", "witness"] fence_servers = "no"
		  heartbeat_rate = 2.0 allowed_misses = $((EXPIRY / 2 - 1)) fence_start_delay = 60.0 dlm_master = "$MASTER"
		} }
	CCS
	echo 'fence_devices { switch { agent = "fence_switch" } }' >"$dir/conf/fence.ccs"
	{
		echo 'nodes {'
		for m in "${machines[@]}"; do
			echo "  $m { nodeid = ${m#fs} ip_interfaces { eth0 = \"10.9.0.${m#fs}\" } fence { power { switch { plug = \"$m\" option = \"off\" } } } }"
		done
		echo '  witness { ip_interfaces { eth0 = "10.9.0.100" } }'
		echo '}'
	} >"$dir/conf/nodes.ccs"
	# A busy machine is slow.
	printf '%s = "5s"\n' heartbeat_timeout election_timeout leader_lease >"$dir/conf/lock_gulmd.toml"
	echo 'servers = ["10.9.0.1", "10.9.0.2", "10.9.0.100"]' >"$dir/conf/gulm_noded.toml"
}

# --- power and network ---

within() { ip netns exec "$net" "$@"; }

network() {
	local m
	ip netns add "$net"
	ip -n "$net" link set lo up
	ip -n "$net" link add br0 type bridge
	ip -n "$net" address add "$bridge/24" dev br0
	for m in "${machines[@]}"; do
		ip -n "$net" tuntap add "tap${number[$m]}" mode tap
		ip -n "$net" link set "tap${number[$m]}" master br0 up
	done
	ip -n "$net" link set br0 up
}

# power_off MACHINE...: without a warning.
power_off() {
	local m
	for m in "$@"; do end_machine "$m"; done
}

# power_on MACHINE...: returns when they take commands. The lock servers know a machine by its network card.
power_on() {
	local m n
	for m in "$@"; do
		n=${number[$m]}
		rm -f "$dir/share/$m"/*
		TMPDIR=/dev/shm within setsid "$dir/uml/usr/bin/linux.uml" mem=512M root=/dev/ubda rw con=null con0=null,fd:1 \
			"umid=$m" "uml_dir=$dir/uml/" "eth0=tuntap,tap$n,00:1b:21:00:00:$(printf %02x "$n")" "systemd.hostname=$m" systemd.journald.forward_to_console=1 systemd.show_status=0 \
			"ubd0=$dir/disk/$m,$dir/root.img" "ubd1c=$dir/disk/shared" "ubd2c=$dir/disk/plain" "ubd3c=$dir/disk/sbd" </dev/null >>"$dir/$m.log" 2>&1 &
		disown
	done
	for m in "$@"; do limit=600 on "$m" true; done
}

witness() {
	ip netns exec "$net" "$dir/bin/lock_gulmd" --config "$dir/conf" --name witness --data-dir "$dir/data" --membership-dir "$dir/membership" --run-dir "$dir/run" --agent-path "$dir/bin:/usr/bin:/bin" \
		--tls-cert "$dir/tls/server-witness.pem" --tls-key "$dir/tls/server-witness.key" --tls-ca "$dir/tls/ca.pem" >>"$dir/witness.log" 2>&1 &
	witness=$!
	disown
}

# power_switch does what fence agents ask for in files.
power_switch() {
	local f action plug
	while sleep 0.3; do
		for f in "$dir"/share/power/*.ask; do
			[[ -e $f ]] || continue
			read -r action plug <"$f"
			[[ $action != off ]] || power_off "$plug"
			if find_machine "$plug"; then echo ON; else echo OFF; fi >"$f.new"
			echo "$SECONDS s: $action $plug: $(<"$f.new")" >>"$dir/switch.log"
			rm "$f"
			mv "$f.new" "${f%.ask}.done"
		done
	done
}

fence_switch() {
	cat <<-'AGENT'
		#!/bin/bash
		# Asks the host to end a machine, as a power switch does. Pacemaker asks for the metadata by an option.
		set -e
		[[ ${1-} != -o ]] || action=$2
		while IFS='=' read -r key value; do declare "$key=$value"; done
		case $action in
		metadata)
			echo '<?xml version="1.0"?><resource-agent name="fence_switch" shortdesc="Switch on the host"><longdesc></longdesc>'
			echo '<parameters><parameter name="plug" required="1"><content type="string"/><shortdesc lang="en">Machine</shortdesc></parameter></parameters>'
			printf '<actions>'
			printf '<action name="%s"/>' off status monitor metadata
			echo '</actions></resource-agent>'
			exit
			;;
		monitor) exit ;;
		esac
		ask=/share/power/$(hostname)$$
		[[ -d /share ]] || ask=${0%/*}/../share/power/witness$$
		echo "$action $plug" >$ask.new
		mv $ask.new $ask.ask
		until [[ -e $ask.done ]]; do sleep 0.2; done
		state=$(<$ask.done)
		rm $ask.done
		case $action in
		off) [[ $state == OFF ]] ;;
		status) echo "$state"; [[ $state == ON ]] || exit 2 ;;
		*) exit 1 ;;
		esac
	AGENT
}

# on MACHINE COMMAND: runs a command there and prints its output.
on() {
	local folder=$dir/share/$1 i=1
	while [[ -e $folder/$i.run || -e $folder/$i.started ]]; do ((i++)); done
	echo "$2" >"$folder/new"
	mv "$folder/new" "$folder/$i.run"
	soon "${limit:-600}" test -e "$folder/$i.status"
	cat "$folder/$i.out"
	return "$(<"$folder/$i.status")"
}

# each FUNCTION ARGUMENT...: calls it for all machines at the same time, with the machine as its first argument.
each() {
	local function=$1 m p jobs=()
	shift
	for m in "${machines[@]}"; do
		"$function" "$m" "$@" &
		jobs+=($!)
	done
	for p in "${jobs[@]}"; do wait "$p"; done
}

gulm() {
	COLUMNS=100000 within "$dir/bin/gulm_tool" --config "$dir/conf" --tls-cert "$dir/tls/admin-me.pem" --tls-key "$dir/tls/admin-me.key" --tls-ca "$dir/tls/ca.pem" "$@"
}

# cluster_up makes the cluster of deploy/docs/filesystems.md.
cluster_up() {
	local m
	mkdir -p "$dir"/{bin,conf,disk,tls,uml,share/{fs1,fs2,fs3,power}}
	chmod 777 "$dir/share/power"
	step "packages, programs, certificates"
	CGO_ENABLED=0 go build -o "$dir/bin/" ./cmd/lock_gulmd ./cmd/gulm_noded ./cmd/gulm_tool
	CGO_ENABLED=0 go build -o "$dir/libexec/" ./cmd/fence_watchdog
	(cd "$dir/tls" && ../bin/gulm_tool cert init farm && ../bin/gulm_tool cert issue server/{fs1,fs2,witness} node/fs{1,2,3} admin/me) >"$dir/setup.log"
	fence_switch >"$dir/bin/fence_switch"
	chmod +x "$dir/bin/fence_switch"
	commands >"$dir/share/commands"
	configuration
	debian >>"$dir/setup.log" 2>&1
	image without_packages >>"$dir/setup.log" 2>&1
	truncate -s 1G "$dir"/disk/{shared,plain,sbd}

	step "boot"
	network
	power_switch &
	switch=$!
	cp -r "$dir/tls" "$dir/share/"
	witness
	power_on "${machines[@]}"
	install_gulm
}

install_gulm() {
	each install_on
	each on 'until systemctl -q is-active gulm_noded; do sleep 1; done'
	gulm fence rehearse >"$dir/rehearse.log"
}

install_on() { # MACHINE
	on "$1" "cd /etc/gulm; cp /share/tls/ca.pem .
		for f in /share/tls/*-$1.*; do r=\${f##*/}; cp \$f \${r/-$1/}; done
		chown -f gulm server.key fence.ccs; chmod 600 *.key fence.ccs
		systemctl enable ${units[$1]} && systemctl start --no-block ${units[$1]}" >"$dir/$1.setup"
}
