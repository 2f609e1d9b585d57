package ranges

import (
	"fmt"
	"strconv"
)

// Lengths of the names of the file systems.
const gfs2Name, ocfs2Name = 24, 31

// RangeInodes is how many inode numbers are delegated together.
const RangeInodes = 512

// InodeRanges is how many ranges there are. Greater inode numbers, beyond 2 PiB with blocks of 4 KiB, are never delegated.
const InodeRanges = 1 << 30

// Inode is the number of an inode of GFS2 or OCFS2.
type Inode uint64

// Range returns the number of the range that has the inode.
func (i Inode) Range() uint32 { return uint32(i / RangeInodes) }

// InodeSet has a bit for each inode of a range, the lowest bit of the first byte for the first inode.
type InodeSet [RangeInodes / 8]byte

// Add adds an inode of the range.
func (s *InodeSet) Add(i Inode) { s[i%RangeInodes/8] |= 1 << (i % 8) }

// Has reports whether the set has an inode of the range.
func (s *InodeSet) Has(i Inode) bool { return s[i%RangeInodes/8]&(1<<(i%8)) != 0 }

// Delegable returns the inode of a resource that can be delegated: a lock that GFS2 or OCFS2 has for each inode.
func Delegable[T string | []byte](name T) (inode Inode, ok bool) {
	switch {
	case len(name) == gfs2Name && string(name[:7]) == "       " && (name[7] == '2' || name[7] == '5' || name[7] == '6'):
		inode, ok = parseHex(name[8:])
	case len(name) != ocfs2Name:
	case name[0] == 'N' && name[17] == 0: // a directory entry: the parent in digits, the inode in bytes
		for i := 18; i < 26; i++ {
			inode = inode<<8 | Inode(name[i])
		}
		_, ok = parseHex(name[1:17])
	case string(name[1:7]) == "000000":
		switch name[0] {
		case 'M', 'D', 'W', 'O', 'F':
			inode, ok = parseHex(name[7:23])
		}
	}
	return inode, ok && inode < InodeRanges*RangeInodes
}

// parseHex reads up to 16 lower-case digits, with spaces before them. It allocates nothing.
func parseHex[T string | []byte](digits T) (n Inode, ok bool) {
	for i := range len(digits) {
		switch c := digits[i]; {
		case c >= '0' && c <= '9':
			n, ok = n<<4|Inode(c-'0'), true
		case c >= 'a' && c <= 'f':
			n, ok = n<<4|Inode(c-'a'+10), true
		case c != ' ' || ok:
			return 0, false
		}
	}
	return n, ok
}

// The name of a delegation is longer than any name of the kernel.
const (
	delegationPrefix = "(delegation of the per-inode locks of a file system, range "
	delegationName   = len(delegationPrefix) + len("00000000)")
)

// InodeDelegation returns the resource whose holders may grant the locks of a range.
func InodeDelegation(number uint32) string { return fmt.Sprintf("%s%08x)", delegationPrefix, number) }

// Delegated returns the range that a resource delegates, if it is a name of Delegation.
func Delegated(name []byte) (number uint32, ok bool) {
	if len(name) != delegationName {
		return 0, false
	}
	n, err := strconv.ParseUint(string(name[len(delegationPrefix):delegationName-1]), 16, 32)
	return uint32(n), err == nil && n < InodeRanges && InodeDelegation(uint32(n)) == string(name)
}
