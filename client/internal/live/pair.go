package live

import (
	"encoding/binary"
	"hash/crc32"
)

// PairBytes is the length of two encoded numbers and their checksum. The files in the run directory that hold
// such a pair are overwritten in place, so a reader may see half of a change.
const PairBytes = 8 + 8 + 4

// EncodePair returns PairBytes bytes.
func EncodePair(first, second uint64) []byte {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, PairBytes), first)
	b = binary.LittleEndian.AppendUint64(b, second)
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// DecodePair returns false unless b is a whole result of EncodePair.
func DecodePair(b []byte) (first, second uint64, ok bool) {
	if len(b) != PairBytes || crc32.ChecksumIEEE(b[:16]) != binary.LittleEndian.Uint32(b[16:]) {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), true
}
