package names

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"lock_gulmd/proto/ranges"
)

// lockspacePrefix begins the names of lockspaces that stand for one of the kernel.
const lockspacePrefix = "dlm:"

// Lengths in bytes: the longest name that the lock servers accept, and the hash in a name that is shortened to it.
const (
	maxLockspace = 64
	hashBytes    = 16
)

// KernelLockspace returns the lockspace of the lock servers that stands for a lockspace of the kernel. A name of more than 60 bytes is
// shortened to its beginning, a slash and a hash. No name in the kernel's sysfs has a slash, so that cannot be another one's.
func KernelLockspace(kernel string) string {
	name := lockspacePrefix + kernel
	if len(name) <= maxLockspace {
		return name
	}
	sum := sha256.Sum256([]byte(kernel))
	end := fmt.Sprintf("/%x", sum[:hashBytes])
	return strings.ToValidUTF8(name[:maxLockspace-len(end)], "") + end
}

// InKernel returns the lockspace of the kernel for which a lockspace of the lock servers stands, if it stands for one. A name that
// Lockspace has shortened stays so.
func InKernel(lockspace string) (name string, ok bool) {
	return strings.CutPrefix(lockspace, lockspacePrefix)
}

// StandsFor says for people what a file system locks with a resource. inode is the number of the file that it concerns, 0 for
// none. Names that say it themselves, such as those of Cluster MD, and unknown ones have no text.
func StandsFor(name []byte) (text string, inode uint64) {
	if number, ok := ranges.Delegated(name); ok {
		first := uint64(number) * ranges.RangeInodes
		return fmt.Sprintf("delegation of inodes %d to %d", first, first+ranges.RangeInodes-1), 0
	}
	switch {
	case len(name) == gfs2Name:
		return gfs2StandsFor(string(name))
	case len(name) == ocfs2Name:
		return ocfs2StandsFor(name)
	case string(name) == "GLLK":
		return "global lock of LVM", 0
	case string(name) == "VGLK":
		return "volume group", 0
	}
	return "", 0
}

// gfs2Name is the length of a name of GFS2: a type and a number, with spaces before them.
const gfs2Name = 24

// Texts for the types of GFS2. %d is the number.
var gfs2Types = map[uint64]string{
	2: "inode %d", 3: "resource group %d", 4: "metadata block %d", 5: "inode %d, open", 6: "inode %d, flock",
	8: "quota %d", 9: "journal %d",
}

// gfs2Others are the locks of type 1, by number.
var gfs2Others = []string{"first mount", "mounts", "freeze", "renamed directories", "recovery", "mounted"}

func gfs2StandsFor(name string) (text string, inode uint64) {
	const typeDigits = 8
	kind, kindErr := strconv.ParseUint(strings.TrimLeft(name[:typeDigits], " "), 16, 32)
	number, numberErr := strconv.ParseUint(strings.TrimLeft(name[typeDigits:], " "), 16, 64)
	format := gfs2Types[kind]
	switch {
	case kindErr != nil || numberErr != nil:
		return "", 0
	case kind == 1 && number < uint64(len(gfs2Others)):
		return gfs2Others[number], 0
	case format == "":
		return "", 0
	case strings.HasPrefix(format, "inode"):
		inode = number
	}
	return fmt.Sprintf(format, number), inode
}

// ocfs2Name is the length of a name of OCFS2: a letter for the type, six zeros, the number of the inode and its generation. The
// name of a directory entry has the inode's number as bytes.
const ocfs2Name = 31

// Texts for the types of OCFS2 that have an inode.
var ocfs2Types = map[byte]string{
	'M': "inode %d", 'D': "inode %d, data", 'W': "inode %d, writes", 'O': "inode %d, open", 'F': "inode %d, flock", 'N': "inode %d, names",
	'Q': "quota file %d", 'T': "shared blocks %d",
}

// ocfs2Others are the locks of the whole file system.
var ocfs2Others = map[byte]string{'S': "super block", 'R': "renamed directories", 'Y': "NFS export", 'P': "search for orphans", 'I': "trim"}

func ocfs2StandsFor(name []byte) (text string, inode uint64) {
	const numberBegins, numberEnds, entryBegins = 7, 23, 18
	if text := ocfs2Others[name[0]]; text != "" {
		return text, 0
	}
	format := ocfs2Types[name[0]]
	number, err := strconv.ParseUint(string(name[numberBegins:numberEnds]), 16, 64)
	if name[0] == 'N' {
		number, err = binary.BigEndian.Uint64(name[entryBegins:]), nil
	}
	switch {
	case format == "" || err != nil || name[0] != 'N' && !bytes.HasPrefix(name[1:], []byte("000000")):
		return "", 0
	case strings.HasPrefix(format, "inode"):
		inode = number
	}
	return fmt.Sprintf(format, number), inode
}

// SpectatorUse precedes the use that a node reports for a lockspace, such as "GFS2 /srv", if its mount is a spectator.
const SpectatorUse = "spectator "

// MarkSpectator returns what a node reports as the use of a lockspace that it has mounted as a spectator.
func MarkSpectator(use string) string { return SpectatorUse + use }

// CutSpectator returns a reported use without the mark of MarkSpectator, and whether it had that.
func CutSpectator(reported string) (use string, spectator bool) {
	return strings.CutPrefix(reported, SpectatorUse)
}
