package slab

import "encoding/binary"

// MaxName is the length of the longest name, in bytes.
const MaxName = 255

// inlineName is how many bytes of a name fit into its record.
const inlineName = 26

// Name is a name of 1 to MaxName bytes within a record. Short ones stand there, others in tables of their own.
type Name struct {
	length uint8
	bytes  [inlineName]byte // or the slot of a mediumName or longName, little endian
}

// mediumName has room for a UUID and what an application writes before it.
type mediumName struct{ bytes [64]byte }

type longName struct{ bytes [MaxName]byte }

// Names keeps the names of an arena's records. The zero value is empty.
type Names struct {
	medium Arena[mediumName]
	long   Arena[longName]
}

// Set keeps a name in a record that has none.
func (t *Names) Set(n *Name, name []byte) {
	n.length = uint8(len(name))
	var slot uint32
	switch {
	case len(name) <= inlineName:
		copy(n.bytes[:], name)
		return
	case len(name) <= len(mediumName{}.bytes):
		var m *mediumName
		slot, m = t.medium.Alloc()
		copy(m.bytes[:], name)
	default:
		var l *longName
		slot, l = t.long.Alloc()
		copy(l.bytes[:], name)
	}
	binary.LittleEndian.PutUint32(n.bytes[:], slot)
}

// Get returns a name; the bytes belong to the table.
func (t *Names) Get(n *Name) []byte {
	switch {
	case int(n.length) <= inlineName:
		return n.bytes[:n.length]
	case int(n.length) <= len(mediumName{}.bytes):
		return t.medium.Get(n.slot()).bytes[:n.length]
	}
	return t.long.Get(n.slot()).bytes[:n.length]
}

// Drop gives up what a name needs beside its record, which is about to be released.
func (t *Names) Drop(n *Name) {
	switch {
	case int(n.length) <= inlineName:
	case int(n.length) <= len(mediumName{}.bytes):
		t.medium.Release(n.slot())
	default:
		t.long.Release(n.slot())
	}
}

// slot returns where a name stands that is not in its record.
func (n *Name) slot() uint32 { return binary.LittleEndian.Uint32(n.bytes[:]) }

// Clone returns a copy for reading only.
func (t *Names) Clone() Names { return Names{t.medium.Clone(), t.long.Clone()} }
