# Nodes with Linux 6.1, as User-Mode Linux. machine.sh describes these functions.
# shellcheck shell=bash disable=SC2034,SC2154 # kernel.sh and its other parts set and read them

default_memory=320

install_kernel() {
	download user-mode-linux
	install_cached unpack_kernel user-mode-linux
}

unpack_kernel() { # DIRECTORY PACKAGE
	unpack "$@"
	mkdir -p "$1/usr/lib/modules"
	mv "$1"/usr/lib/uml/modules/* "$1/usr/lib/modules/"
	index_modules "$1"
}

prepare_boot() {
	prepare_uml "$dir/pkg"
	cat >"$dir/first" <<-'INIT'
		#!/bin/bash
		export PATH=/usr/sbin:/usr/bin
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
	INIT
	chmod +x "$dir/first"
}

run_machine() { # N MEGABYTES
	run_uml "$dir/pkg" "$1" "mem=$2M" rootfstype=hostfs rootflags=/ ro "init=$dir/first" con=null con0=null,fd:1 \
		"umid=node$1" "uml_dir=$dir/control/" "eth0=tuntap,tap0$1,$(mac 0 "$1")" "eth1=tuntap,tap1$1,$(mac 1 "$1")" \
		"ubd0c=$dir/disk/a" "ubd1c=$dir/disk/b" "ubd2c=$dir/disk/c" "ubd3c=$dir/disk/d" "ubd4c=$dir/disk/e" "DIR=$dir" "NODE=$1"
}

log_blocked_tasks() { uml_console "$dir/control/node$1" 'sysrq w'; } # N
