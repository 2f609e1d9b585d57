# The hosts before deploy/docs/kvm.md begins: san.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # san.sh and its other parts share the variables; commands are expanded in the hosts

dedicated=() subnet=192.0.2 bridge=192.0.2.200 disks=() memory=1200

hosts_up() {
	guide_machines for_hypervisors
	kill "$switch"
	recording_switch &
	switch=$!
	disown
	array_up
	each on 'echo "InitiatorName=iqn.2026-01.example:$(hostname)" >/etc/iscsi/initiatorname.iscsi'
	corosync_ring >/dev/null
}

# recording_switch is a power switch at which a host stops counting as the writer of its images. Until then it does, even after a crash.
recording_switch() {
	# shellcheck disable=SC2317 # power_switch calls it
	power_off() {
		end_machine "$1"
		rm -f "$dir"/share/load/open/*."$1"
	}
	power_switch
}

# for_hypervisors ROOT adds the page's Debian packages, since the hosts have no mirror, the storage networks, corosync and the guest.
for_hypervisors() {
	local root=$1 m network rules
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d" # starts nothing
	chroot "$root" apt-get -q update
	DEBIAN_FRONTEND=noninteractive chroot "$root" apt-get install -qy --no-install-recommends \
		multipath-tools qemu-system-x86 qemu-utils libvirt-daemon-system libvirt-clients netcat-openbsd virtinst
	rm "$root/usr/sbin/policy-rc.d"
	for_guide "$root"
	for m in "${machines[@]}"; do
		for network in "${storage_networks[@]}"; do echo "Address=$network.${number[$m]}/24"; done >>"$root/etc/systemd/network/$m.network"
	done
	sed -i /pam_systemd/d "$root/etc/pam.d/common-session" # a user manager for each ssh command costs seconds
	# So do udev's programs for partitions, of which there are none.
	for rules in 60-kpartx 56-dm-parts 68-del-part-nodes; do
		ln -s /dev/null "$root/etc/udev/rules.d/$rules.rules"
	done
	echo SHUTDOWN_TIMEOUT=10 >>"$root/etc/default/libvirt-guests" # the guest ignores its power button
	corosync_conf >"$root/etc/corosync/corosync.conf"
	chroot "$root" systemctl -q enable corosync
	install deploy/ci/san/images.pl "$root/usr/local/bin/images"
	as --32 -o "$dir/guest.o" deploy/ci/san/guest.s
	ld -m elf_i386 -Ttext 0x7c00 --oformat binary -o "$root/root/guest.img" "$dir/guest.o"
	truncate -s 4M "$root/root/guest.img"
}

corosync_conf() {
	local m
	printf 'totem {\nversion: 2\ncluster_name: other\ntoken: %d000\n}\nquorum {\nprovider: corosync_votequorum\n}\nnodelist {\n' "$EXPIRY"
	for m in "${machines[@]}"; do printf 'node {\nring0_addr: %s\nname: %s\nnodeid: %d\n}\n' "$subnet.${number[$m]}" "$m" "${number[$m]}"; done
	echo '}'
}

# corosync_ring waits until corosync has all hosts, and prints what any change of its membership would change.
corosync_ring() { on fs1 'until corosync-quorumtool 2>&1 | grep -q "^Nodes: *3"; do sleep 2; done; corosync-quorumtool | grep "^Ring ID"'; }
