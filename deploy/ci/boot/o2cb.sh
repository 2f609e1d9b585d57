# The commands of deploy/docs/moving-from-o2cb.md, and those for OCFS2's tools in filesystems.md: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2016 # boot.sh and machines.sh share the variables; commands are expanded in the machines

# with_ocfs2 ROOT installs our files, and an o2cb cluster of the same machines.
with_ocfs2() {
	local root=$1 m
	without_packages "$root"
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d" # starts nothing
	DEBIAN_FRONTEND=noninteractive chroot "$root" apt-get install -qy --no-install-recommends ocfs2-tools
	rm "$root/usr/sbin/policy-rc.d"
	sed -i 's/^O2CB_ENABLED=.*/O2CB_ENABLED=true/' "$root/etc/default/o2cb"
	mkdir -p "$root/etc/ocfs2"
	chroot "$root" o2cb add-cluster ocfs2
	for m in "${machines[@]}"; do chroot "$root" o2cb add-node --ip "$subnet.${number[$m]}" ocfs2 "$m"; done
	echo 'KERNEL=="ubdb", SYMLINK+="sdb"' >"$root/etc/udev/rules.d/70-shared.rules"
}

o2cb() {
	under_o2cb
	leave_o2cb
	crash_with_ocfs2
	ocfs2_tools
	return_to_o2cb
}

o2cb_block() { echo 'set -e' && blocks deploy/docs/moving-from-o2cb.md "$@"; } # HEADING N

# share_volume STACK: the kernels use that stack, the old data is intact, and each machine reads what the others write.
share_volume() {
	local word=$RANDOM
	each on "set -e; mountpoint -q /data; grep -qx $1 /sys/fs/ocfs2/cluster_stack; cmp /bin/bash /data/old
		echo $word >/data/\$(hostname); sync -f /data" || die "the volume does not work with the stack $1"
	check "what the machines read" "$word" "$(each on 'cat /data/fs{1,2,3}' | sort -u)"
}

under_o2cb() {
	step "o2cb: a volume of o2cb, beside the daemons"
	each on 'systemctl start o2cb ocfs2'
	on fs1 'mkfs.ocfs2 -q -N 4 -J size=8M /dev/sdb </dev/null'
	each on 'echo "/dev/sdb /data ocfs2 _netdev 0 0" >>/etc/fstab && systemctl daemon-reload && mount /data'
	on fs1 'cp /bin/bash /data/old'
	share_volume o2cb
}

leave_o2cb() {
	local m heading='Move the volume'
	step "o2cb: the move is rejected while a machine has the volume mounted"
	for m in fs1 fs2; do on $m "$(o2cb_block "$heading" 1)"; done
	on fs1 "$(o2cb_block "$heading" 2 | tail -n 1) || true" | grep -i journal || die "o2cluster reports no dirty journal"
	check "stack on the disk" default "$(on fs1 'o2cluster --show-ondisk /dev/sdb')"
	step "o2cb: the move"
	on fs3 "$(o2cb_block "$heading" 1)"
	on fs1 "$(o2cb_block "$heading" 2)"
	each on "echo '$(o2cb_block "$heading" 3 | tail -n 1)' >/etc/fstab && sync /etc/fstab"
	each on "$(o2cb_block "$heading" 4)"
	share_volume pcmk
	gulm lockspaces | grep "$(on fs1 'tunefs.ocfs2 -Q %U /dev/sdb')"
	fenced
}

crash_with_ocfs2() {
	step "o2cb: a machine crashes, is fenced, and mounts at its boot"
	on fs3 'echo synced >/data/last && sync /data/last'
	power_off fs3
	check "what fs1 reads" synced "$(on fs1 'cat /data/last')"
	fenced fs3
	power_on fs3
	on fs3 'until mountpoint -q /data; do sleep 1; done'
	share_volume pcmk
}

ocfs2_tools() {
	local commands
	commands="set -e; $(blocks deploy/docs/filesystems.md 'Repair or tune OCFS2')"
	step "o2cb: fsck and tunefs without the modules, as after a boot, and only once no machine has the volume mounted"
	on fs3 'umount /data && modprobe -r ocfs2_stack_user ocfs2 && test ! -e /sys/fs/ocfs2'
	! on fs3 "$commands" || die "fsck.ocfs2 repairs a mounted volume"
	each on '! mountpoint -q /data || umount /data'
	on fs3 "$commands"
	check "slots" 5 "$(on fs3 'tunefs.ocfs2 -Q %N /dev/sdb')"
}

return_to_o2cb() {
	step "o2cb: the way back"
	on fs1 "$(o2cb_block 'Go back to o2cb' 1)"
	each on "$(o2cb_block 'Go back to o2cb' 2)"
	share_volume o2cb
	fenced fs3
}
