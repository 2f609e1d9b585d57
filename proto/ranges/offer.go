package ranges

import "encoding/binary"

// StatusSharing is in the status of each grant of a delegation from level 3 on.
const StatusSharing = 0x80

// From level 3 on, two combinations of gulm.v1.Flag name conversions of a delegation. A request has exactly these flags, and
// the second one does not have its usual meaning.
const (
	// FlagsSettle, DELEGATION with REPORT, converts an exclusive delegation, and excludes the inodes with granted locks. The
	// holder has no other locks on those.
	FlagsSettle = 0x8000000 | 0x10000000
	// FlagsTakeBack, DELEGATION with ORPHAN, converts a delegation to EX, and covers and lists the inodes that only its
	// session locks.
	FlagsTakeBack = 0x8000000 | 0x4000
)

// HasCopy reports whether the value block of a resource that can be delegated only repeats what is on the disk. That is OCFS2's lock
// for an inode: it leaves EX only after a checkpoint, always writes the block then, and reads the inode if it finds zeros.
func HasCopy[T string | []byte](name T) bool { return len(name) == ocfs2Name && name[0] == 'M' }

// Offered is a lock that the holder of a delegation may take back from the servers. A list of them follows the InodeSet in a grant.
type Offered struct {
	Lock uint64
	// Inode counts from the start of the range.
	Inode Inode
	// Value is the value block, nil if it has only zeros.
	Value   []byte
	Invalid bool
}

// offeredBytes is the length of an Offered without its Value.
const offeredBytes = 12

// Append appends the encoding.
func (o Offered) Append(b []byte) []byte {
	invalid := byte(0)
	if o.Invalid {
		invalid = 1
	}
	b = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint64(b, o.Lock), uint16(o.Inode))
	return append(append(b, invalid, byte(len(o.Value))), o.Value...)
}

// ParseOffer returns the list in b. It returns nil for an incomplete one, which could lack a lock of a listed inode.
func ParseOffer(b []byte) (offer []Offered) {
	for len(b) > 0 {
		if len(b) < offeredBytes || len(b) < offeredBytes+int(b[11]) {
			return nil
		}
		end := offeredBytes + int(b[11])
		offer = append(offer, Offered{
			Lock: binary.LittleEndian.Uint64(b), Inode: Inode(binary.LittleEndian.Uint16(b[8:])), Invalid: b[10] != 0,
			Value: append([]byte(nil), b[offeredBytes:end]...),
		})
		b = b[end:]
	}
	return offer
}

// IsBlank reports whether a value block reads like one that was never written.
func IsBlank(value []byte) bool {
	for _, b := range value {
		if b != 0 {
			return false
		}
	}
	return true
}
