# Hosts with the kernel that deploy/docs/kvm.md installs, under QEMU: san.sh reads this file for KERNEL=newest.
# It replaces the functions of boot/machines.sh that depend on User-Mode Linux.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # san.sh and its other parts share the variables; commands are expanded in the hosts

SUITE=trixie

# add_kernel ROOT runs the page's commands in the root directory, since the hosts have no mirror. Their first boot is the page's reboot.
add_kernel() {
	local root=$1 code
	code=$(blocks deploy/docs/kvm.md 'Install a kernel for GFS2' 1) || die "kvm.md does not install a kernel"
	code=${code/fs1 fs2 fs3/all}
	code=${code/systemctl reboot/}
	echo 'APT::Install-Recommends "false";' >"$root/etc/apt/apt.conf.d/90few"
	# An emulated CPU would take long to unpack all drivers.
	mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
	echo MODULES=list >"$root/etc/initramfs-tools/conf.d/few"
	printf '%s\n' virtio_blk virtio_net 9pnet_virtio ext4 >"$root/usr/share/initramfs-tools/modules.d/few"
	DEBIAN_FRONTEND=noninteractive chroot "$root" bash -ec 'ssh() { bash -c "$2"; }'$'\n'"${code/YOUR-MIRROR/$(host_mirror)}"
	cp "$root"/boot/vmlinuz-* "$dir/vmlinuz"
	cp "$root"/boot/initrd.img-* "$dir/initrd"
	# The daemon's watchdog allows for a real CPU.
	mkdir "$root/etc/systemd/system/gulm_noded.service.d"
	printf '[Service]\nWatchdogSec=30\n' >"$root/etc/systemd/system/gulm_noded.service.d/slow.conf"
}

mount_share() { echo "/usr/bin/mount -t 9p -o msize=262144 share /share"; }

run_machine() { # MACHINE MAC PARAMETER...
	local disk=$dir/disk/$1
	[[ -e $disk ]] || cp --sparse=always "$dir/root.img" "$disk"
	run_qemu "$1" "$memory" "root=/dev/vda rw fsck.mode=skip printk.time=0 systemd.getty_auto=no systemd.mask=modprobe@drm.service systemd.default_timeout_start_sec=300 ${*:3}" \
		-kernel "$dir/vmlinuz" -initrd "$dir/initrd" -serial stdio \
		-drive "file=$disk,format=raw,if=virtio,cache=unsafe" \
		-netdev "tap,id=net,ifname=tap${number[$1]},script=no,downscript=no" -device "virtio-net-pci,netdev=net,romfile=,mac=$2" \
		-virtfs "local,mount_tag=share,path=$dir/share,security_model=none"
}

# page_kernel checks what the page says of the hosts' kernel.
page_kernel() {
	local oldest
	kvm 'Install a kernel for GFS2' 2
	check "hosts that name their kernel" 3 "$(grep -cE '^[0-9]+\.[0-9]+\.' "$dir/desk.out")"
	oldest=$(sort -V - "$dir/desk.out" <<<7.3 | sed -n 1p)
	[[ $oldest == 7.3 ]] || die "want Linux 7.3 or later, got $oldest"
}
