#!/bin/sh
# Usage: rename-busy.sh [gfs2|ocfs2]
#
# Renames a file while another process reads it with direct I/O from a disk that takes 200 ms. One machine is enough: there is no
# cluster and no lock manager. THIS CAN CRASH THE KERNEL, so run it in a virtual machine.
#
# It needs root, the modules loop and dm-delay, dmsetup, mkfs.gfs2 or mkfs.ocfs2, and 100 MB in TMPDIR. It uses no existing disk.
# A good kernel waits for the reader, and the script prints "renamed". A bad one logs "kernel BUG at fs/gfs2/glock.c" below gfs2_rename.
set -eu

type=${1:-gfs2}
case $type in
gfs2) mkfs='mkfs.gfs2 -q -O -p lock_nolock -J 8' ;;
ocfs2) mkfs='mkfs.ocfs2 -q -M local -b 4096 -J size=8M' ;;
*) echo "usage: $0 [gfs2|ocfs2]" >&2 && exit 2 ;;
esac

modprobe -a loop dm-delay
work=$(mktemp -d)
name=rename-busy-$$
truncate -s 100M "$work/disk"
loop=$(losetup --find --show "$work/disk")
sectors=$(blockdev --getsz "$loop")
$mkfs "$loop" </dev/null
dmsetup create "$name" --table "0 $sectors linear $loop 0"
mkdir "$work/mnt"
mount -t "$type" "/dev/mapper/$name" "$work/mnt"
dd if=/dev/zero of="$work/mnt/file" bs=64k count=100 conv=fsync status=none

# From here on each read takes 200 ms, during which the reader holds the file's lock. Writes are not delayed.
dmsetup reload "$name" --table "0 $sectors delay $loop 0 200 $loop 0 0"
dmsetup resume "$name"
dd if="$work/mnt/file" of=/dev/null bs=64k iflag=direct status=none &
reader=$!
sleep 3

# A rename that comes just before the end of a read does not wait long enough, so there are several.
# After a BUG, mv is killed and the file system cannot be unmounted, so the script exits here.
echo "renaming on $type with Linux $(uname -r)"
file=$work/mnt/file
for i in 1 2 3 4 5 6; do
	kill -0 "$reader" # without a reader the rename would show nothing
	mv "$file" "$work/mnt/file$i"
	file=$work/mnt/file$i
	sleep 0.3
done

wait "$reader"
umount "$work/mnt"
dmsetup remove --retry "$name"
losetup --detach "$loop"
rm -r "$work"
echo renamed
