# What the nodes are made of: this machine's files, with one of Debian's kernels and the packages of cluster file systems over
# them. What they write there stays in their memory. With each kernel a node has the disks /dev/ubda to /dev/ubde, the interfaces
# eth0 and eth1, and the directory of the run at /share.
#
# What depends on the kernel is in machine-uml.sh and machine-qemu.sh:
#
#   default_memory            of a node, in MB
#   install_kernel            downloads it and adds it to the nodes' files, with the modules in usr/lib/modules
#   prepare_boot              writes what mounts the root and executes /share/init
#   run_machine N MEGABYTES   runs a node, in processes that find_machine finds: signals freeze it and power it off
#   log_blocked_tasks N       makes its kernel log the stacks of blocked tasks
# shellcheck shell=bash disable=SC2034,SC2153,SC2154 # kernel.sh and its other parts set and read them

debs=(kmod procps libproc2-0 dmsetup libdevmapper1.02.1 gfs2-utils ocfs2-tools mdadm lvm2 lvm2-lockd dmeventd
	libdlm3 libaio1 libsanlock-client1 libdevmapper-event1.02.1 liblvm2cmd2.03 ctdb sqlite3 libsqlite3-0 libreadline8
	stress-ng lib{apparmor1,bsd0,drm2,egl1,expat1,gbm1,gles2,glvnd0,ipsec-mb1,jpeg62-turbo,judydebian1,md0,sctp1,wayland-server0,xxhash0})

# download "PACKAGE..." [WRAPPER...] fetches the packages that $DEBS lacks. The wrapper runs apt-get.
# Several runs may share $DEBS, so everything gets there by a rename.
download() {
	local p new missing=()
	for p in $1; do compgen -G "$DEBS/${p}_*.deb" >/dev/null || missing+=("$p"); done
	((${#missing[@]})) || return 0
	new=$(mktemp -d "$DEBS/.$net.XXXXXX")
	(cd "$new" && "${@:2}" apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download "${missing[@]}") ||
		die "cannot download the packages of the nodes: check the network, and run apt-get update"
	mv "$new"/*.deb "$DEBS/"
}

deb_file() { printf '%s\n' "$DEBS/$1"_*.deb | sort -V | tail -n 1; } # PACKAGE

unpack() { # DIRECTORY PACKAGE...
	local to=$1 p
	for p in "${@:2}"; do dpkg -x "$(deb_file "$p")" "$to"; done
	# /bin is /usr/bin, as on this machine.
	for p in bin sbin lib; do
		if [[ -e $to/$p ]]; then cp -a "$to/$p" "$to/usr/" && rm -r "${to:?}/$p"; fi
	done
}

index_modules() { (exec -a depmod "$dir/pkg/usr/bin/kmod" -b "$1/usr" "$(basename "$1"/usr/lib/modules/*)"); } # DIRECTORY

# install_cached FUNCTION PACKAGE... adds to the nodes' files what the function unpacks. $DEBS keeps that until a package or the
# code changes.
install_cached() {
	local p cache new
	cache=$DEBS/$1-$({
		declare -f "$1" unpack && echo "${modules[*]-}"
		for p in "${@:2}"; do basename "$(deb_file "$p")"; done
	} | sha256sum | head -c 16)
	if [[ ! -d $cache ]]; then
		new=$(mktemp -d "$DEBS/.$net.XXXXXX")
		"$1" "$new" "${@:2}"
		chmod 755 "$new"
		mv -T "$new" "$cache" || [[ -d $cache ]] # another run was faster
	fi
	cp -a "$cache/." "$dir/pkg/"
}

packages() {
	local pkg=$dir/pkg
	mkdir -p "$pkg"/etc/{lvm,mdadm}
	install -D -t "$pkg/usr/libexec/gulm" deploy/package/systemd/cluster-md-start
	install -D -m 644 -t "$pkg/usr/lib/systemd/system" deploy/package/systemd/cluster-md@.service
	echo 'ARRAY /dev/md0 metadata=1.2 UUID=6b1d7c52:0e94a3f8:5d27c610:9fa3e4b7' >"$pkg/etc/mdadm/mdadm.conf"
	cc -shared -fPIC "-Wl,-soname,libcmap.so.4,--version-script=deploy/package/cmap/libcmap.map" \
		-o "$pkg/usr/lib/x86_64-linux-gnu/libcmap.so.4" deploy/package/cmap/libcmap.c
	cat >"$pkg/etc/lvm/lvm.conf" <<-'LVM'
		global { use_lvmlockd = 1 }
		activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
		devices { filter = [ "a|^/dev/ubde$|", "r|.*|" ] types = [ "ubd", 16 ] obtain_device_list_from_udev = 0 }
	LVM
	init >"$dir/init"
	chmod +x "$dir/init"
	prepare_boot
}

# mac NETWORK N prints a node's address. The lock servers know a machine by its network card, unless that has a private one (02:...).
mac() { printf '00:1b:21:00:%02x:%02x\n' "$1" "$2"; }

# init prints the first process of a node. It runs the commands that the host puts into the node's directory.
init() {
	cat <<-'INIT'
		#!/bin/bash
		export PATH=/usr/sbin:/usr/bin HOME=/root BASH_ENV=/share/users.sh DM_DISABLE_UDEV=1
		. "$BASH_ENV"
		mount -t proc proc /proc
		mount -t sysfs sys /sys
		mount -t devtmpfs dev /dev
		ln -s /proc/self/fd /dev/fd
		mount -t tmpfs run /run
		mkfifo /run/never # for pause in users.sh
		mkdir -p /run/lock /run/lvm /run/mdadm /dev/misc
		rm -f /.dockerenv # this machine may be a container, the node is none
		modprobe dlm
		mount -t configfs config /sys/kernel/config
		ip link set lo up
		for i in 0 1; do
			ip address add "10.9.$i.$NODE/24" dev "eth$i"
			ip link set "eth$i" up
		done
		# In the place of udev.
		while pause 0.2; do
			for d in /dev/dlm*; do [[ -e /dev/misc/${d##*/} ]] || ln -sf "$d" /dev/misc/; done
		done &
		# Linux counts the files of a GFS2 for df. A node that has replayed a journal goes on with the number of then, and what others
		# add until its next count is lost. Here it counts at once, before others do, so that fsck finds the right number.
		dmesg --follow | grep --line-buffered 'recover jid .* result success' | while read -r _; do
			for d in /sys/fs/gfs2/*:*/statfs_sync; do echo 1 >"$d"; done
		done &
		cd "/share/node$NODE"
		for ((i = 1; ; i++)); do
			trap - INT QUIT # which a background job would ignore
			until [[ -e $i.run ]]; do pause 0.1; done
			bash -e "$i.run" >"$i.out" 2>&1
			echo $? >"$i.new"
			mv "$i.new" "$i.status"
		done &
		if [[ -e /share/systemd$NODE ]]; then # with none of this machine's units and generators
			mkdir /run/units
			echo '[Unit]' >/run/units/default.target
			SYSTEMD_UNIT_PATH=/run/units SYSTEMD_GENERATOR_PATH=/run/none exec /lib/systemd/systemd --log-target=kmsg
		fi
		wait
	INIT
}
