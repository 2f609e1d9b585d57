# What nodes do with GFS2, OCFS2, Cluster MD and Cluster LVM. Every command that a node runs can use these functions.
#
# Each of the four has: make (on one node), open, close, write ITEM, read NODE COUNT, and check (on one node, when it is closed
# everywhere). The items of a node are the numbers 1, 2, 3 ...; they are synced when write returns.
# A story can set journals, journal_mb, quotas, the mount options of the file systems, and md_first_mb in node_settings.
# shellcheck shell=bash

gfs2_make() { disk linear && mkfs.gfs2 -q -O -p lock_dlm -t e2e:data -j "${journals:-3}" -J "${journal_mb:-8}" /dev/mapper/disk; }
gfs2_open() { # Nodes add their files to the common count when they unmount, not every 30 s: see init in machine.sh.
	mkdir -p /gfs2 && disk linear && mount -t gfs2 -o "statfs_quantum=900${quotas:+,quota=on}${options:+,$options}" /dev/mapper/disk /gfs2
}
gfs2_close() { umount /gfs2; }
gfs2_write() { # On Linux 7.3, the fsync whose journal write fails and causes the withdrawal reports success.
	local sysfs=/sys/fs/gfs2/e2e:data
	file_write /gfs2 "$1" || return
	[[ ! -e $sysfs/tune/withdraw_helper_timeout || $(<$sysfs/withdraw) == 0 ]]
}
gfs2_read() { file_read /gfs2 "$1" "$2"; }
gfs2_check() { gfs2_fsck /dev/mapper/disk && gfs2_trim; }
gfs2_fsck() { # DEVICE
	local miscounted='' device=$1
	! rm /share/miscounted 2>/dev/null || miscounted=yes
	fsck.gfs2 -n "$device" >/run/fsck 2>&1 && return
	cat /run/fsck
	only_leaks /run/fsck "$miscounted" || return
	[[ -z $miscounted ]] || fsck.gfs2 -y "$device" >/run/fsck 2>&1 || (($? == 1)) # 1: repaired, so that the next check is exact
}

# gfs2_trim erases the free blocks. If one with the inode of a deleted file leaked, fsck.gfs2 could not tell that from a lost directory entry.
gfs2_trim() { mount -t gfs2 -o lockproto=lock_nolock /dev/mapper/disk /gfs2 && fstrim /gfs2 && umount /gfs2; }

# only_leaks REPORT MISCOUNTED: fsck.gfs2 has found only leaked blocks. Unless MISCOUNTED is empty, the counts for df may be wrong too.
# Linux creates a file in steps: it reserves a block, asks the other nodes for the lock, and writes the block. A node that fails between
# them leaves a block that belongs to no file, one too many in each count. Nothing else may be wrong.
only_leaks() {
	local half report
	report=$(tr '\r' '\n' <"$1") # progress messages end without a newline
	mapfile -t half < <(sed -n 's/^Found invalid inode at block \([0-9]*\) .*/\1/p' <<<"$report")
	[[ -n $2 ]] || awk -v "half=${#half[@]}" '/^dinodes:/ { wrong = $2 - wrong } END { exit half == 0 || wrong != -half }' <<<"$report" || return
	! sed '/^The statfs file is wrong/,/was not fixed/d' <<<"$report" |
		grep -vE "^$|complete|^(Initializing|Validating|Level 1|\(level|Starting|Reconciling|Found invalid inode) |\
^(Block|Bitmap at block) ($(IFS='|' && echo "${half[*]}")) |^The bitmap inconsistency was ignored|^RG #.* count inconsistent|^Resource group counts left"
}

# append_records appends the numbers 1, 2, 3 ... to one file of GFS2 without a pause, and notes on the host which are synced.
# Only a crash ends it.
append_records() {
	perl -MIO::Handle -e 'open my $file, ">", "/gfs2/records.$ENV{NODE}" or die $!; open my $noted, ">", "/share/written/records.$ENV{NODE}" or die $!;
		for (my $i = 1; ; $i++) { syswrite $file, "$i\n" and $file->sync and syswrite $noted, "$i\n" or die $! }'
}
records_read() { head -n "$2" "/gfs2/records.$1"; }

# churn runs churn.pl until stop.
churn() {
	touch /run/writing.churn
	perl /share/churn.pl write >"/share/churn$NODE.log" 2>&1 || touch /run/failed
	rm /run/writing.churn
}

# replayed_journals prints the kernel's line for each journal of GFS2 that it has replayed.
replayed_journals() { dmesg | sed -n 's/.*\(gfs2: .* Replayed [0-9]* of [0-9]* blocks\)/\1/p'; }

# dlm_peers prints with which addresses the DLM has TCP connections. Those on loopback are the node daemon's.
dlm_peers() {
	ss -Htn state established '( sport = :21064 or dport = :21064 )' | awk '{ sub(/:[0-9]+$/, "", $4); print $4 ~ /^127\./ ? "gulm_noded" : $4 }' | sort -u
}

# disk linear|error: the disk of GFS2 works on this node, or fails.
disk() {
	local table
	table="0 $(blockdev --getsz /dev/ubda) $1"
	[[ $1 == error ]] || table+=" /dev/ubda 0"
	if [[ -e /dev/mapper/disk ]]; then
		dmsetup reload disk --table "$table" && dmsetup suspend --noflush --nolockfs disk && dmsetup resume disk
	else
		dmsetup create disk --table "$table"
	fi
}

ocfs2_make() {
	mkfs.ocfs2 -q -N "${journals:-3}" -J "size=${journal_mb:-8}M" ${quotas:+"--fs-features=usrquota,grpquota"} \
		--cluster-stack=pcmk --cluster-name=e2e /dev/ubdb </dev/null
}
ocfs2_open() { mkdir -p /ocfs2 && mount -t ocfs2 ${options:+-o "$options"} /dev/ubdb /ocfs2; }
ocfs2_close() { umount /ocfs2; }
ocfs2_write() { file_write /ocfs2 "$1"; }
ocfs2_read() { file_read /ocfs2 "$1" "$2"; }
ocfs2_check() { fsck.ocfs2 -fn /dev/ubdb; }

# ocfs2_orphans prints how many deleted files still have their space. fsck.ocfs2 -n does not report them.
ocfs2_orphans() {
	local slot
	for ((slot = 0; slot < ${journals:-3}; slot++)); do debugfs.ocfs2 -R "ls -l //orphan_dir:$(printf %04d "$slot")" /dev/ubdb; done |
		awk -v "slots=${journals:-3}" '$NF == ".." { listed++ } length($NF) >= 16 { n++ } END { if (listed != slots) exit 1; print n + 0 }'
}

file_write() { # FOLDER ITEM
	echo "$2" >"$1/$NODE.$2" && sync "$1/$NODE.$2"
}

file_read() { # FOLDER NODE COUNT
	seq -f "$1/$2.%.0f" "$3" | xargs -r cat
}

# A mirror, in which each node has 32 MB.
md_make() { # [DISK...]; level=10 makes it a RAID10
	(($#)) || set -- /dev/ubdc /dev/ubdd
	mdadm --create /dev/md0 --run --assume-clean --bitmap=clustered --nodes=3 "--level=${level:-1}" --size=128M "--raid-devices=$#" \
		"--uuid=$(sed -n 's/.*UUID=\([^ ]*\).*/\1/p' /etc/mdadm/mdadm.conf)" "$@"
	mdadm --stop /dev/md0
}
md_open() { # [ARRAY]: these nodes have no systemd, so they run the command of the unit.
	local start
	read -ra start < <(sed -n 's/^ExecStart=//p' /lib/systemd/system/cluster-md@.service)
	"${start[@]//%i/${1:-md0}}"
}
md_close() { # A node that has assembled the array during another one's write resynchronizes it. mdadm can miss the end of that.
	until timeout 5 mdadm --wait /dev/md0 || (($? != 124)); do :; done
	mdadm --stop /dev/md0
}
md_write() { block_write /dev/md0 $((${md_first_mb:-0} * 256 + NODE * 8192 + $1)) "$1"; }
md_read() { block_read /dev/md0 $((${md_first_mb:-0} * 256 + $1 * 8192)) "$2"; }
md_check() { cmp -i "$((${md_first_mb:-0} + 8))M" -n 120M /dev/ubdc /dev/ubdd; } # the data begins after 1 MB at the latest

# A volume group, in which each node has a volume. It is active on the node that writes it.
lvm_make() {
	local n
	lvm_lockd
	vgcreate --shared vg /dev/ubde
	for n in 1 2 3; do lvcreate -an -Zn -Wn -L 32M -n "n$n" vg; done
	lvm_close
}
lvm_open() { # vgchange also succeeds if the group gets no lockspace
	lvm_lockd && vgchange --lock-start vg && [[ -e /sys/kernel/dlm/lvm_vg ]]
}
lvm_close() { vgchange --lock-stop vg; }
lvm_write() {
	lvm_active "$NODE" || lvchange -aey "vg/n$NODE" || return
	block_write "/dev/mapper/vg-n$NODE" "$1" "$1"
}
lvm_read() { # It waits until no other node has the volume.
	until lvchange -aey "vg/n$1" >/dev/null 2>&1; do pause 0.5; done
	block_read "/dev/mapper/vg-n$1" 0 "$2"
	lvchange -an "vg/n$1" >&2
}
lvm_check() { lvm_open && vgck vg && lvm_close; }
lvm_active() { [[ -e /dev/mapper/vg-n$1 ]]; }
lvm_lockd() {
	pgrep lvmlockd >/dev/null || lvmlockd || return
	until lvmlockctl -i >/dev/null 2>&1; do pause 0.1; done
}

# A GFS2 on a volume of that group, which is active on all nodes.
shared_make() {
	lvm_open
	lvcreate -L 96M -Wn -Zn -asy -n data vg
	mkfs.gfs2 -q -O -p lock_dlm -t e2e:shared -j 3 -J 8 /dev/mapper/vg-data
}
shared_open() { lvm_open && lvchange -asy vg/data && mkdir -p /shared && mount -t gfs2 -o statfs_quantum=900 /dev/mapper/vg-data /shared; }
shared_close() { umount /shared && lvchange -an vg/data; }
shared_write() { file_write /shared "$1"; }
shared_read() { file_read /shared "$1" "$2"; }
shared_check() { lvm_open && lvchange -aey vg/data && gfs2_fsck /dev/mapper/vg-data && lvremove -f vg/data && lvm_close; }

block_write() { # DEVICE BLOCK ITEM
	echo "$3" | dd "of=$1" bs=4k "seek=$2" conv=sync,notrunc oflag=direct status=none
}

block_read() { # DEVICE BLOCK COUNT: those after the block
	dd "if=$1" bs=4k skip=$(($2 + 1)) "count=$3" iflag=direct status=none | tr -d '\0'
}

# --- for all of them ---

# pause SECONDS waits without a new process, which costs these nodes a lot.
pause() { read -rt "$1" <>/run/never || true; }

open() { # USER...
	local u
	for u in "$@"; do "${u}_open" || return; done
}

close() { # USER...
	local u
	for u in "$@"; do "${u}_close" || return; done
}

# start USER...: opens them, and writes until stop.
start() { open "$@" && resume "$@"; }

resume() { # USER...
	local u
	rm -f /run/stop /run/failed
	for u in "$@"; do
		touch "/run/writing.$u"
		keep_writing "$u" &
	done
}

# keep_writing USER: notes on the host what is synced.
keep_writing() {
	local noted=/share/written/$1.$NODE i=0
	if [[ -s $noted ]]; then i=$(tail -n 1 "$noted"); fi
	until [[ -e /run/stop ]]; do
		"$1_write" $((i += 1)) || { echo "$1: write failed" | tee /run/failed && break; }
		echo "$i" >>"$noted"
		pause "${PAUSE:?}"
	done
	rm "/run/writing.$1"
}

# stop returns when nothing is written any more. Other nodes can then read all.
stop() {
	touch /run/stop
	while compgen -G '/run/writing.*' >/dev/null; do pause 0.1; done
	! lvm_active "$NODE" || lvchange -an "vg/n$NODE"
	[[ ! -e /run/failed ]]
}

# has USER NODE COUNT: so many items of a node are there.
has() {
	"$1_read" "$2" "$3" | cmp - <(seq "$3") || { echo "$1: items of node $2 are missing, $3 were synced" && return 1; }
}

# recoveries USER...: prints when this kernel has recovered what a failed node used, the latest time for each user.
recoveries() {
	local -A last=([gfs2]='gfs2: .* Journal replayed' [ocfs2]='ocfs2: End replay journal' [md]='md-cluster: .* Initiating recovery|md: md0: resync done'
		[lvm]='dlm: lvm_vg: dlm_recover .* done')
	local u now=/share/now$NODE
	# The kernel's log has a clock of its own, and the node's is late. A new file has the time of the host.
	rm -f "$now"
	echo "time is noted" >/dev/kmsg && : >"$now"
	for u in "$@"; do
		dmesg | tr -d '[]' | awk -v "u=$u" -v "last=${last[$u]}" -v "now=$(stat -c %.Y "$now")" '$0 ~ last { at = $1 } /time is noted$/ { diff = now - $1 }
			END { if (at) printf "%s %.2f\n", u, at + diff }'
	done
}

kill_daemon() { kill -9 "$(</run/gulm/pid)"; }

# reset_connections kernel|servers waits until the node daemon has such a connection, and resets it.
reset_connections() { until perl /share/reset.pl "$1" 2>/dev/null; do pause 0.05; done; }
