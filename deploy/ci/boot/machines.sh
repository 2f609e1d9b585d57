# Machines that run systemd on real kernels, in one folder: boot.sh reads this file.
#
# They get the files of the packages, and join a cluster made by gulm_tool init. Their kernel is Debian's, as User-Mode Linux. What they
# have written to their disks survives the loss of power.
# shellcheck shell=bash

# shellcheck source=deploy/ci/debian.sh
. deploy/ci/debian.sh

: "${SUITE:=bookworm}"
# machines are the nodes, and dedicated those of the lock servers that are no nodes.
machines=(fs1 fs2 fs3) servers=(fs1 fs2 fs3) dedicated=()
[[ ${LAYOUT-} != dedicated ]] || servers=(lk1 lk2 lk3) dedicated=(lk1 lk2 lk3)
# number is the last part of a machine's addresses.
declare -A number=([fs1]=1 [fs2]=2 [fs3]=3 [lk1]=11 [lk2]=12 [lk3]=13 [witness]=100)
subnet=10.9.0 bridge=10.9.0.100
# disks are shared, as /dev/ubdb, /dev/ubdc and so on. absent lists those without which a machine boots.
disks=(shared plain sbd)
declare -A absent=()
# password is that of root, for the console.
password=console

clean() {
	local status=$? p
	power_off "${machines[@]}" "${dedicated[@]}"
	for p in $(ip netns pids "$net" 2>/dev/null) $switch; do kill -9 "$p" 2>/dev/null || true; done
	ip netns delete "$net" 2>/dev/null || true
	if ((status)); then echo "FAILED: logs are in $dir" >&2; else rm -rf "$dir"; fi
}

# --- the disk with which all machines begin ---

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
		--include=systemd-sysv,udev,dbus,kmod,iproute2,procps,gfs2-utils,lvm2-lockd "$SUITE" "$DEBIAN.new" "$mirror"
	apt-config dump Acquire::http Acquire::https >"$DEBIAN.new/etc/apt/apt.conf.d/90host" # such as a proxy
	printf '#!/bin/sh\nexit 101\n' >"$DEBIAN.new/usr/sbin/policy-rc.d" # starts nothing
	chmod +x "$DEBIAN.new/usr/sbin/policy-rc.d"
	DEBIAN_FRONTEND=noninteractive chroot "$DEBIAN.new" apt-get install -qy --no-install-recommends \
		corosync pacemaker pacemaker-cli-utils crmsh pcs sbd dlm-controld resource-agents psmisc fence-agents ipmitool openipmi openssh-server libpam-systemd open-iscsi sg3-utils tgt nftables mdadm
	rm "$DEBIAN.new/usr/sbin/policy-rc.d"
	mv "$DEBIAN.new" "$DEBIAN"
}

# tree_packages builds the packages of this tree, unless they are there.
tree_packages() {
	[[ ! -e $PACKAGES ]] || return 0
	deploy/package/build.sh 99.0.0 "$PACKAGES.new" >>"$dir/packages.log"
	mv "$PACKAGES.new" "$PACKAGES"
}

# release_packages VERSION FOLDER builds the packages of a release, unless they are there.
release_packages() {
	local source=$dir/source-$1
	[[ ! -e $2 ]] || return 0
	deploy/tools/migrate/unpack-release.sh "$PWD" "$(awk -v version="$1" '$1 == version { print $3 }' deploy/ci/released/releases)" "$source"
	go list -C "$source" -mod=mod -m all >>"$dir/packages.log" # completes go.sum for the substituted raft
	"$source/deploy/package/build.sh" "$1" "$2.new" >>"$dir/packages.log"
	mv "$2.new" "$2"
}

# unpack_uml gets the kernel of the machines' Debian.
unpack_uml() {
	local kernel=$dir/uml/usr/bin/linux.uml libraries=/usr/lib/x86_64-linux-gnu
	(cd "$dir" && in_suite "$SUITE" apt-get -q download user-mode-linux)
	dpkg -x "$dir"/user-mode-linux_*.deb "$dir/uml"
	prepare_uml "$dir/uml"
	[[ $SUITE != bookworm ]] || return 0
	# It needs a newer C library than this machine has.
	mv "$kernel" "$kernel.real"
	install /dev/stdin "$kernel" <<-WRAPPER
		#!/bin/sh
		exec unshare --mount --propagation slave sh -c 'mount --bind "$DEBIAN$libraries" $libraries && exec "\$@"' - "$kernel.real" "\$@"
	WRAPPER
}

# add_kernel ROOT gets the machines' kernel, and installs its modules. san/qemu.sh replaces it, mount_share and run_machine.
add_kernel() {
	local root=$1 modules
	unpack_uml
	modules=$(echo "$dir"/uml/usr/lib/uml/modules/*)
	mkdir -p "$root"/usr/lib/modules
	cp -a "$modules" "$root/usr/lib/modules/"
	chroot "$root" depmod "${modules##*/}"
}

# image PREPARE copies the root folder, adds kernel modules, lets the function PREPARE add to it, and makes a disk of it.
image() {
	local root=$dir/root m
	grep -qx "VERSION_CODENAME=$SUITE" "$DEBIAN/usr/lib/os-release" || die "$DEBIAN is not Debian $SUITE"
	cp -a "$DEBIAN" "$root"
	add_kernel "$root"
	mkdir -p "$root"/{data,share} "$root/etc/gulm"
	host_unit >"$root/etc/systemd/system/host.service"
	for m in "${machines[@]}" "${dedicated[@]}"; do
		echo "$subnet.${number[$m]} $m" >>"$root/etc/hosts"
		printf '[Match]\nMACAddress=00:1b:21:00:00:%02x\n[Network]\nAddress=%s/24\n' "${number[$m]}" "$subnet.${number[$m]}" >"$root/etc/systemd/network/$m.network"
	done
	rm -f "$root"/etc/hostname "$root"/var/lib/dbus/machine-id
	: >"$root/etc/machine-id"
	# Half of the time of a boot would be spent on events of terminals.
	mkdir "$root/etc/systemd/system/systemd-udev-trigger.service.d"
	printf '[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=block --subsystem-match=misc --subsystem-match=net\n' \
		>"$root/etc/systemd/system/systemd-udev-trigger.service.d/few.conf"
	chroot "$root" systemctl -q disable lvmlockd lvmlocks corosync pacemaker dlm sbd sbd_remote pcsd pcsd-ruby logd tgt open-iscsi openipmi {apt-daily,apt-daily-upgrade,fstrim}.timer
	chroot "$root" systemctl -q enable host systemd-networkd
	chroot "$root" systemctl -q mask e2scrub_reap getty-static systemd-update-utmp systemd-update-utmp-runlevel lvm2-monitor
	chroot "$root" chpasswd <<<"root:$password"
	install -d -m 700 "$root/root/.ssh"
	chroot "$root" ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
	cp "$root/root/.ssh/id_ed25519.pub" "$root/root/.ssh/authorized_keys"
	echo "* $(<"$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$root/root/.ssh/known_hosts"
	"$1" "$root"

	truncate -s 5G "$dir/root.img" # Debian 13 with all fence agents takes nearly 3 GB
	mke2fs -q -t ext4 -d "$root" "$dir/root.img"
	rm -r "$root"
}

# without_packages ROOT installs our files.
without_packages() {
	local root=$1 p
	install "$dir"/bin/* "$root/usr/sbin/"
	install -D -t "$root/usr/libexec/gulm" "$dir"/libexec/* deploy/package/systemd/{sbd-stop,cluster-md-start} deploy/package/cmap/mdadm
	mkdir -p "$root/usr/lib/gulm"
	cc -shared -fPIC "-Wl,-soname,libcmap.so.4,--version-script=deploy/package/cmap/libcmap.map" -o "$root/usr/lib/gulm/libcmap.so.4" deploy/package/cmap/libcmap.c
	install -m 644 deploy/package/systemd/*.service "$root/etc/systemd/system/"
	mkdir "$root/etc/systemd/system/lock_gulmd.service.d"
	printf '[Service]\nSupplementaryGroups=disk\n' >"$root/etc/systemd/system/lock_gulmd.service.d/sbd.conf"
	for p in blk-availability lvmlockd lvmlocks sbd; do install -D -m 644 "deploy/package/systemd/$p.conf" "$root/etc/systemd/system/$p.service.d/gulm.conf"; done
	install -m 644 deploy/package/udev/*.rules "$root/etc/udev/rules.d/"
	install -D deploy/package/ocf/controld "$root/usr/lib/ocf/resource.d/gulm/controld"
	install -D -m 644 deploy/package/systemd/run-gulm.conf "$root/etc/systemd/system/run-gulm.mount.d/gulm.conf"
	chroot "$root" useradd --system --user-group --home-dir /var/lib/gulm --shell /usr/sbin/nologin gulm
	for_uml "$root"
}

# for_uml ROOT changes the settings that do not suit these machines.
for_uml() {
	local root=$1
	# A busy machine is slow.
	printf '%s = "5s"\n' heartbeat_timeout election_timeout leader_lease >"$root/etc/gulm/lock_gulmd.toml"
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
		ExecStartPre=$(mount_share)
		ExecStart=/bin/bash /share/commands
		KillMode=process
		[Install]
		WantedBy=multi-user.target
	UNIT
}

# mount_share prints the command that mounts /share. The newer system calls for mounts reject an option without a name.
mount_share() { echo "/usr/bin/env LIBMOUNT_FORCE_MOUNT2=always mount -t hostfs -o $dir/share host /share"; }

commands() {
	cat <<-'COMMANDS'
		run() {
			bash "$1.started" >"$1.out" 2>&1
			echo $? >"$1.new"
			mv "$1.new" "$1.status"
		}
		cd "/share/$(hostname)"
		exec 3<> <(:) # never readable: starting sleep this often would keep User-Mode Linux busy
		while ! read -rt 0.2 -u 3; do
			for f in *.run; do
				[[ -e $f ]] || continue
				f=${f%.run}
				mv "$f.run" "$f.started"
				run "$f" 3>&- &
			done
		done
	COMMANDS
}

# describe DIRECTORY [PARAMETER...] runs gulm_tool init. With parameters, such a device is the only fence method of fs3.
describe() {
	local m args=(--dir "$1" --device switch agent=fence_switch proves=power)
	shift
	((!$#)) || args+=(--device itself "$@")
	for m in "${machines[@]}" "${dedicated[@]}"; do
		args+=("$m" "$subnet.${number[$m]}" --fence)
		if [[ $m == fs3 ]] && (($#)); then args+=(itself); else args+=(switch "plug=$m"); fi
	done
	for m in "${dedicated[@]}"; do args+=(--server-only "$m"); done
	"$dir/bin/gulm_tool" init farm --dlm-master "$MASTER" --set "allowed_misses=$((EXPIRY / 2 - 1))" --set "fence_start_delay=$((3 * EXPIRY))" "${args[@]}"
}

# --- power and network ---

within() { ip netns exec "$net" "$@"; }

network() {
	local m
	ip netns add "$net"
	ip -n "$net" link set lo up
	ip -n "$net" link add br0 type bridge
	ip -n "$net" address add "$bridge/24" dev br0
	for m in "${machines[@]}" "${dedicated[@]}"; do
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
	local m
	for m in "$@"; do
		rm -f "$dir/share/$m"/*
		run_machine "$m" "00:1b:21:00:00:$(printf %02x "${number[$m]}")" \
			"systemd.hostname=$m" systemd.journald.forward_to_console=1 systemd.show_status=0 </dev/null >>"$dir/$m.log" 2>&1 &
		disown
	done
	for m in "$@"; do limit=600 on "$m" true; done
}

# run_machine MACHINE MAC PARAMETER... runs it until its power is off, and prints its console.
run_machine() {
	local m=$1 n=${number[$1]} d attached=()
	for d in "${disks[@]}"; do [[ " ${absent[$m]-} " == *" $d "* ]] || attached+=("$(disk_option "$d")"); done
	[[ -p $dir/$m.keyboard ]] || mkfifo "$dir/$m.keyboard"
	run_uml "$dir/uml" "$n" "mem=${memory:-512}M" root=/dev/ubda rw con=null con0=null,fd:1 con1=fd:3,fd:4 \
		"umid=$m" "uml_dir=$dir/uml/" "eth0=tuntap,tap$n,$2" "${@:3}" \
		"ubd0=$dir/disk/$m,$dir/root.img" "${attached[@]}" 3<>"$dir/$m.keyboard" 4>"$dir/$m.screen"
}

# disk_option DISK prints what attaches a shared disk to User-Mode Linux.
disk_option() {
	local i
	for i in "${!disks[@]}"; do [[ ${disks[i]} != "$1" ]] || echo "ubd$((i + 1))c=$dir/disk/$1"; done
}

# plug MACHINE DISK attaches a disk to a running machine.
plug() { uml_console "$dir/uml/$1" "config $(disk_option "$2")"; }

# power_switch does what fence agents ask for in files. A machine whose power is back does not start until its story boots it.
power_switch() {
	local f action plug
	local -A fed
	while sleep 0.3; do
		for f in "$dir"/share/power/*.ask; do
			[[ -e $f ]] || continue
			read -r action plug <"$f"
			[[ $action != off ]] || power_off "$plug"
			[[ $action == status ]] || fed[$plug]=$action
			! find_machine "$plug" || fed[$plug]=running
			if find_machine "$plug" || [[ ${fed[$plug]-} == on ]]; then echo ON; else echo OFF; fi >"$f.new"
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
		echo "$action $plug" >$ask.new
		mv $ask.new $ask.ask
		until [[ -e $ask.done ]]; do sleep 0.2; done
		state=$(<$ask.done)
		rm $ask.done
		case $action in
		off) [[ $state == OFF ]] ;;
		on) [[ $state == ON ]] ;;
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

# everywhere is each, with the dedicated lock servers.
everywhere() {
	local all=("${machines[@]}" "${dedicated[@]}")
	local machines=("${all[@]}")
	each "$@"
}

gulm() { (cd "$dir/conf" && COLUMNS=100000 within "$dir/bin/gulm_tool" "$@"); }

binaries() {
	if [[ -n ${GULM_BIN-} ]]; then
		cp "$GULM_BIN"/{lock_gulmd,gulm_noded,gulm_tool,fence_watchdog} "$dir/bin/"
	else
		CGO_ENABLED=0 go build -o "$dir/bin/" ./cmd/{lock_gulmd,gulm_noded,gulm_tool,fence_watchdog}
	fi
	mv "$dir/bin/fence_watchdog" "$dir/libexec/"
}

# cluster_up [PREPARE] makes the cluster as deploy/docs/quickstart.md does.
cluster_up() {
	mkdir -p "$dir"/{bin,libexec,disk,uml,share/{fs{1,2,3},lk{1,2,3},power}}
	chmod 777 "$dir/share/power"
	step "packages, programs, certificates"
	binaries
	fence_switch >"$dir/bin/fence_switch"
	chmod +x "$dir/bin/fence_switch"
	commands >"$dir/share/commands"
	describe "$dir/conf" >"$dir/setup.log" 2>&1
	debian >>"$dir/setup.log" 2>&1
	image "${1:-without_packages}" >>"$dir/setup.log" 2>&1
	truncate -s '>1G' "${disks[@]/#/$dir/disk/}"

	step "boot"
	network
	power_switch &
	switch=$!
	cp "$dir"/conf/*.bundle "$dir/share/"
	power_on "${machines[@]}" "${dedicated[@]}"
	# shellcheck disable=SC2016 # the machine expands it
	everywhere on 'gulm_tool join - </share/$(hostname).bundle' >>"$dir/setup.log"
	each on 'systemctl start gulm_noded'
	gulm fence rehearse >"$dir/rehearse.log"
}
