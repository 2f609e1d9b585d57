# What status says about shared storage that hangs or fails.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

# storage_is TEXT: status lists exactly these storage problems, as KIND:NODE.
storage_is() {
	local got
	got=$({ gulm status --json || true; } | jq -er '[.problems[] | select(.kind | test("storage")) | "\(.kind):\(.node)"] | join(" ")') && [[ $got == "$1" ]]
}
storage_says() { { gulm status || true; } | grep -E "$1" >/dev/null; }

stuck_setup() { nodes=(1 2); }

stuck() { # story: status names each node and device whose reads hang or fail, also after restarts, and no node is fenced
	local index
	index=$(commit_index)
	stuck_file_system
	stuck_other_users
	check "failures" '' "$(failures "$index")"
	not_fenced
}

stuck_file_system() {
	local starts
	on 1 'gfs2_make; gfs2_open' >>"$dir/use.log"
	on 2 'gfs2_open; echo one >/gfs2/file; sync'
	soon 30 storage_is ''

	step "the disk of node2 hangs while it holds a lock"
	on 2 'echo two >>/gfs2/file; dmsetup suspend --nolockfs --noflush disk'
	on 1 '(cat /gfs2/file >/run/read) &'
	soon 105 storage_is node_storage:node2
	soon 30 storage_says 'node2 reports for lockspace "dlm:data": /dev/mapper/disk does not answer'
	on 1 'test ! -s /run/read' || die "node1 is not blocked"

	step "its daemon restarts, and adds no read"
	for _ in 1 2 3; do
		starts=$(starts 2)
		on 2 kill_daemon
		soon 60 started 2 $((starts + 1))
		soon 30 storage_is node_storage:node2
	done
	soon 30 on 2 '(($(pgrep -cx -r D,R,S gulm_storage) == 2))'
	check "opens of the disk: the mount and one read" 2 "$(on 2 'dmsetup info -c --noheadings -o open disk')"

	step "the disk hangs on all nodes, and returns"
	on 1 'dmsetup suspend --nolockfs --noflush disk'
	soon 105 storage_is storage_outage:
	soon 30 storage_says 'on all nodes that use it'
	gulm status >>"$dir/use.log" 2>&1 || true
	each "1 2" 'dmsetup resume disk'
	soon 60 storage_is ''
	soon 60 on 1 'grep -q two /run/read'
	soon 30 on 2 '(($(pgrep -cx -r D,R,S gulm_storage) == 1))'
	each "1 2" 'gfs2_close; dmsetup remove disk'
}

stuck_other_users() {
	step "disks below OCFS2, an array and a logical volume hang"
	on 1 'ocfs2_make
		for d in b c e; do dmsetup create lun$d --table "0 $(blockdev --getsz /dev/ubd$d) linear /dev/ubd$d 0"; done
		mkdir -p /ocfs2; mount -t ocfs2 /dev/mapper/lunb /ocfs2
		md_make /dev/mapper/lunc /dev/ubdd; mdadm --assemble /dev/md0 /dev/mapper/lunc /dev/ubdd' >>"$dir/use.log"
	local lvm='--devices /dev/mapper/lune'
	on 1 "lvm_lockd; vgcreate $lvm --shared my-vg /dev/mapper/lune; lvcreate $lvm -Zn -Wn -L 32M -n lv my-vg" >>"$dir/use.log"
	soon 30 storage_is ''
	on 1 'dmsetup suspend --nolockfs --noflush lunb lunc lune'
	soon 105 storage_says '"dlm:[0-9A-F]{32}": /dev/mapper/lunb does not answer'
	soon 30 storage_says '"dlm:[-0-9a-f]{36}": /dev/mapper/lunc does not answer'
	soon 30 storage_says '"dlm:lvm_my-vg": /dev/mapper/lune does not answer'
	check "opens of the volume" 0 "$(on 1 'dmsetup info -c --noheadings -o open my--vg-lv')"

	step "one returns errors"
	on 1 'dmsetup table lune >/run/table; dmsetup reload lune --table "0 $(blockdev --getsz /dev/ubde) error"; dmsetup resume lunb lunc lune'
	soon 30 storage_says '/dev/mapper/lune cannot be read: input/output error'
	gulm status >>"$dir/use.log" 2>&1 || true
	on 1 'dmsetup reload lune /run/table; dmsetup resume lune'
	soon 30 storage_is ''
	on 1 "ocfs2_close; dmsetup remove lunb; md_close; dmsetup remove lunc
		lvchange $lvm -an my-vg/lv; vgchange $lvm --lock-stop my-vg; dmsetup remove lune" >>"$dir/use.log"
}
