# What the nodes are made of: this machine's files, with Debian's kernel as User-Mode Linux and the packages of cluster file
# systems over them. What they write there stays in their memory.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

debs=(user-mode-linux kmod procps libproc2-0 dmsetup libdevmapper1.02.1 gfs2-utils ocfs2-tools mdadm lvm2 lvm2-lockd dmeventd
	libdlm3 libaio1 libsanlock-client1 libdevmapper-event1.02.1 liblvm2cmd2.03 ctdb sqlite3 libsqlite3-0 libreadline8
	stress-ng lib{apparmor1,bsd0,drm2,egl1,expat1,gbm1,gles2,glvnd0,ipsec-mb1,jpeg62-turbo,judydebian1,md0,sctp1,wayland-server0,xxhash0})

# download fetches the packages that $DEBS lacks. An interrupted download leaves no partial file there.
download() {
	local p missing=()
	for p in "${debs[@]}"; do compgen -G "$DEBS/${p}_*.deb" >/dev/null || missing+=("$p"); done
	((${#missing[@]})) || return 0
	mkdir "$dir/download"
	(cd "$dir/download" && apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download "${missing[@]}") ||
		die "cannot download the packages of the nodes: check the network, and run apt-get update"
	mv "$dir"/download/*.deb "$DEBS/"
}

packages() {
	local p pkg=$dir/pkg modules
	for p in "${debs[@]}"; do dpkg -x "$DEBS/$p"_*.deb "$pkg"; done
	# /bin is /usr/bin, as on this machine.
	for p in bin sbin lib; do
		if [[ -e $pkg/$p ]]; then cp -a "$pkg/$p" "$pkg/usr/" && rm -r "${pkg:?}/$p"; fi
	done
	modules=$(echo "$pkg"/usr/lib/uml/modules/*)
	mkdir -p "$pkg"/usr/lib/modules "$pkg"/etc/lvm
	mv "$modules" "$pkg/usr/lib/modules/"
	(exec -a depmod "$pkg/usr/bin/kmod" -b "$pkg/usr" "${modules##*/}")
	cc -shared -fPIC "-Wl,-soname,libcmap.so.4,--version-script=deploy/cmap/libcmap.map" \
		-o "$pkg/usr/lib/x86_64-linux-gnu/libcmap.so.4" deploy/cmap/libcmap.c
	cat >"$pkg/etc/lvm/lvm.conf" <<-'LVM'
		global { use_lvmlockd = 1 }
		activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
		devices { filter = [ "a|^/dev/ubde$|", "r|.*|" ] types = [ "ubd", 16 ] obtain_device_list_from_udev = 0 }
	LVM
	init >"$dir/init"
	chmod +x "$dir/init"
}

# init prints the first process of a node. It makes the root, and runs the commands that the host puts into the node's folder.
init() {
	cat <<-'INIT'
		#!/bin/bash
		export PATH=/usr/sbin:/usr/bin HOME=/root BASH_ENV=/share/users.sh DM_DISABLE_UDEV=1
		if [[ ! -e /old ]]; then
			mount -t tmpfs run /run
			mkdir /run/{host,pkg,up,work,root}
			mount -t hostfs -o / host /run/host
			mount -t hostfs -o "$DIR/pkg" pkg /run/pkg
			(exec -a insmod "$DIR/pkg/usr/bin/kmod" "$DIR"/pkg/usr/lib/modules/*/kernel/fs/overlayfs/overlay.ko)
			mount -t overlay -o lowerdir=/run/pkg:/run/host,upperdir=/run/up,workdir=/run/work root /run/root
			cd /run/root
			mkdir old share
			mount -t hostfs -o "$DIR" share share
			pivot_root . old
			exec chroot . /share/init
		fi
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
			until [[ -e $i.run ]]; do pause 0.1; done
			bash -e "$i.run" >"$i.out" 2>&1
			echo $? >"$i.new"
			mv "$i.new" "$i.status"
		done
	INIT
}
