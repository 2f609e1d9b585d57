# Nodes with Debian's Linux 6.12 or later, under QEMU without KVM. machine.sh describes these functions.
# shellcheck shell=bash disable=SC2034,SC2153,SC2154 # kernel.sh and its other parts set and read them

default_memory=512
debs+=(busybox-static)

# The modules that a node can load. They are decompressed beforehand, which would take seconds on an emulated CPU.
modules=(arch/x86/crypto crypto lib fs/{9p,configfs,dlm,ext4,gfs2,jbd2,mbcache.ko.xz,netfs,ocfs2,overlayfs,quota}
	net/{9p,core,ipv4,ipv6,netfilter,sched,sctp} drivers/{block,md,net/{net_failover,virtio_net}.ko.xz,watchdog/softdog.ko.xz})
# Those that the initramfs loads.
boot_modules=(virtio_blk virtio_net 9pnet_virtio 9p overlay crypto-crc32c dm-mod md-mod)

# release_of is what uname -r prints, by the value of KERNEL or KERNEL2.
declare -A release_of=()

# apt_for KERNEL PROGRAM ARGUMENT... runs apt-get or apt-cache where that kernel is: in Debian 12, or in the backports of Debian 13.
apt_for() { if [[ $1 == 6.12 ]]; then "${@:2}"; else in_suite trixie-backports "${@:2}"; fi; }

# newest_release KERNEL reads the names of packages.
newest_release() {
	local series=${1/./\\.}
	[[ $1 != newest ]] || series='[0-9]+\.[0-9]+'
	sed -En "s/^linux-image-($series\.[0-9]+\+[a-z0-9]+-amd64)\$/\1/p" | sort -V | tail -n 1 | grep .
}

install_kernel() {
	local kernel names parts
	for kernel in "$KERNEL" ${KERNEL2:+"$KERNEL2"}; do
		names=$(apt_for "$kernel" apt-cache pkgnames linux-)
		release_of[$kernel]=$(newest_release "$kernel" <<<"$names") ||
			die "Debian has no kernel $kernel; for 6.12, enable bookworm-security and run apt-get update"
		# Since 6.19 linux-image only depends on the other three.
		mapfile -t parts < <(grep -Fx -e"linux-"{image,base,binary,modules}"-${release_of[$kernel]}" <<<"$names" | sort)
		download "${parts[*]}" apt_for "$kernel"
		install_cached unpack_kernel "${parts[@]}"
	done
	[[ $KERNEL == 6.12 ]] || install_newer_mdadm
}

# install_newer_mdadm gives the nodes the mdadm of Debian 13, which belongs to its kernels. It needs a newer C library than this machine has.
install_newer_mdadm() {
	local DEBS=$DEBS/trixie parts=(mdadm libc6 libudev1 libcap2) lib=$dir/pkg/usr/lib/trixie
	mkdir -p "$DEBS" "$lib"
	download "${parts[*]}" in_suite trixie
	unpack "$dir/trixie" "${parts[@]}"
	cp "$dir"/trixie/usr/{sbin/mdadm,lib/x86_64-linux-gnu/{ld-linux-x86-64.so.2,libc.so.6,libudev.so.1,libcap.so.2}} "$lib/"
	cp "$dir"/trixie/usr/lib/udev/rules.d/* "$dir/pkg/usr/lib/udev/rules.d/"
	install /dev/stdin "$dir/pkg/usr/sbin/mdadm" <<-'WRAPPER'
		#!/bin/sh
		lib=${0%/*}/../lib/trixie
		exec "$lib/ld-linux-x86-64.so.2" --library-path "$lib" "$lib/mdadm" "$@"
	WRAPPER
}

unpack_kernel() { # DIRECTORY PACKAGE...
	local release
	unpack "$@"
	release=$(echo "$1"/usr/lib/modules/*)
	[[ -e $release/vmlinuz ]] || mv "$1"/boot/vmlinuz-* "$release/vmlinuz"
	mv "$release/kernel" "$1/all"
	mkdir "$release/kernel"
	(cd "$1/all" && cp -a --parents "${modules[@]}" "$release/kernel/")
	rm -r "$1/all"
	find "$release" -name '*.xz' -exec xz -d {} +
	index_modules "$1"
}

prepare_boot() {
	local release
	for release in "$dir"/pkg/usr/lib/modules/*; do initramfs "${release##*/}"; done
	# Only for the initramfs: some scripts prefer it to the real tools when they find it.
	rm "$dir/pkg/usr/bin/busybox"
}

initramfs() { # RELEASE
	local root=$dir/initramfs-$1 release=$1 module
	mkdir -p "$root"/{bin,modules,host,pkg,rw,new}
	cp "$dir/pkg/usr/bin/busybox" "$root/bin/"
	(exec -a modprobe "$dir/pkg/usr/bin/kmod" -d "$dir/pkg/usr" -S "$release" -a --show-depends "${boot_modules[@]}") |
		awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
		cp "$module" "$root/modules/"
		echo "${module##*/}" >>"$root/modules/order"
	done
	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		/bin/busybox --install -s /bin
		dmesg -n 7
		for module in $(cat /modules/order); do insmod "/modules/$module"; done
		mount -t 9p -o ro,cache=loose,msize=262144 host /host
		mount -t 9p -o ro,cache=loose,msize=262144 pkg /pkg
		mount -t tmpfs rw /rw
		mkdir /rw/up /rw/work
		mount -t overlay -o lowerdir=/pkg:/host,upperdir=/rw/up,workdir=/rw/work root /new
		mkdir /new/share
		mount -t 9p -o msize=262144 share /new/share
		# From the cached mount: otherwise each start of the daemon reads it again, and QEMU translates it again.
		mount --bind "/host$DIR/bin/gulm_noded" /new/share/bin/gulm_noded
		# The stories know the disks by the names that User-Mode Linux gives them. All mounts of devtmpfs show the same files.
		mount -t devtmpfs dev /dev
		for disk in a b c d e; do cp -a "/dev/vd$disk" "/dev/ubd$disk"; done
		exec switch_root /new /share/init
	INIT
	chmod +x "$root/init"
	(cd "$root" && find . | bin/busybox cpio -o -H newc) >"$dir/initrd-$release"
}

run_machine() { # N MEGABYTES
	local devices=() i release=${release_of[$KERNEL]}
	(($1 != 2)) || release=${release_of[${KERNEL2:-$KERNEL}]}
	for i in a b c d e; do devices+=(-drive "file=$dir/disk/$i,format=raw,if=virtio,cache=unsafe,discard=unmap,file.locking=off"); done
	for i in 0 1; do
		devices+=(-netdev "tap,id=net$i,ifname=tap$i$1,script=no,downscript=no" -device "virtio-net-pci,netdev=net$i,romfile=,mac=$(mac "$i" "$1")")
	done
	for i in host,path=/,readonly=on "pkg,path=$dir/pkg,readonly=on" "share,path=$dir"; do
		devices+=(-virtfs "local,mount_tag=$i,security_model=none,multidevs=remap")
	done
	run_qemu "node$1" "$2" "quiet panic=-1 sysrq_always_enabled DIR=$dir NODE=$1" -no-reboot "${devices[@]}" \
		-chardev "file,id=console,path=$dir/kernel$1.log,append=on" -serial chardev:console -monitor "unix:$dir/control/node$1,server,nowait" \
		-kernel "$dir/pkg/usr/lib/modules/$release/vmlinuz" -initrd "$dir/initrd-$release"
}

log_blocked_tasks() { # N
	perl -MIO::Socket::UNIX -e 'my $s = IO::Socket::UNIX->new(shift) or exit 1; print $s "sendkey alt-sysrq-w\n"; sleep 1' "$dir/control/node$1"
}
