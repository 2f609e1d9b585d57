package record

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Record is a type that lists its fields, by ascending number, each from 1 to 1<<28 - 1.
type Record interface{ Fields(c *Coder) }

// Errors of Read.
var (
	// ErrUnknown: a field that this version does not know, or that stands out of order.
	ErrUnknown = errors.New("unknown field")
	// ErrDamaged: bytes that are no record, or a value that its field cannot have.
	ErrDamaged = errors.New("damaged record")
)

// Coder visits the fields of a record, to write or to read them. A field that is zero is
// not written, and one that is missing stays as it is.
type Coder struct {
	// Level is that of the newest field that was written or read, at least 1.
	Level uint32

	out    []byte // while writing
	since  uint32 // the level of the fields that are visited
	newest int    // where the first of them stands

	reading bool
	in      []byte // up to the end of the present record
	at      int    // after the key of the next field
	next    uint32 // the next field, with isSized if it has a length; 0 at the end and while writing
	err     error  // the first one
}

// Append appends the bytes of a record to b.
func Append(b []byte, r Record) []byte { return new(Coder).Append(b, r) }

// Read reads a record into r, which must be a zero value; its slices may have spare room.
// Byte slices of r point into data. On an error, which says which field is wrong, r is
// half filled.
func Read(data []byte, r Record) error { return new(Coder).Read(data, r) }

// Append appends the bytes of a record to b. A Coder that is used for many records saves an
// allocation for each.
func (c *Coder) Append(b []byte, r Record) []byte {
	*c = Coder{Level: 1, out: b}
	c.visit(r)
	b, c.out = c.out, nil
	return b
}

// Read reads a record into r under the conditions of the package's function. A Coder that is
// used for many records saves an allocation for each.
func (c *Coder) Read(data []byte, r Record) error {
	*c = Coder{Level: 1, reading: true, in: data}
	c.readFields(r)
	c.in = nil
	return c.err
}

// Find returns the bytes of the field with that number, which has a length, and skips all others;
// nil if there is none. It is for what must be found in the records of later versions.
func Find(data []byte, field uint32) ([]byte, error) {
	c := Coder{reading: true, in: data}
	for c.readKey(); c.next != 0; c.readKey() {
		switch {
		case c.next == field|isSized:
			return c.readSized(field), c.err
		case c.next&isSized != 0:
			c.readSized(c.next &^ isSized)
		default:
			c.readVarint(c.next)
		}
	}
	return nil, c.err
}

// Since stands in a list before the fields that came with a level of the cluster; those before
// the first Since have level 1.
func (c *Coder) Since(level uint32) {
	c.noteLevel()
	c.since, c.newest = level, c.position()
}

// noteLevel raises Level if one of the fields since the last Since has a value.
func (c *Coder) noteLevel() {
	if c.since > c.Level && c.position() > c.newest {
		c.Level = c.since
	}
}

func (c *Coder) position() int {
	if c.reading {
		return c.at
	}
	return len(c.out)
}

// visit visits the fields of a record, which may be within another one.
func (c *Coder) visit(r Record) {
	since, newest := c.since, c.newest
	c.since = 1
	r.Fields(c)
	c.noteLevel()
	c.since, c.newest = since, newest
}

// Fail makes Read return an error about a field: the bytes are a record, but one that
// cannot be.
func (c *Coder) Fail(field uint32, err error) {
	if c.err == nil {
		c.err = fmt.Errorf("field %d: %w", field, err)
	}
	c.in, c.at, c.next = nil, 0, 0
}

// The wire types of protobuf that are used.
const (
	varint = 0
	sized  = 2
)

// isSized marks a field with a length in Coder.next.
const isSized = 1 << 31

// readFields reads the record that fills what is left.
func (c *Coder) readFields(r Record) {
	c.readKey()
	c.visit(r)
	if c.next != 0 {
		c.Fail(c.next&^isSized, ErrUnknown)
	}
}

// readKey reads the key of the next field.
func (c *Coder) readKey() {
	if c.at == len(c.in) {
		c.next = 0
		return
	}
	key := uint64(c.in[c.at])
	if key < 0x80 {
		c.at++
	} else {
		key = c.readVarint(0)
	}
	c.next = uint32(key>>3) | uint32(key&sized)<<30 // which is isSized
	if key < 1<<3 || key >= 1<<31 || key&7&^sized != varint {
		c.Fail(uint32(key>>3), ErrDamaged)
	}
}

// readVarint reads a number that belongs to a field.
func (c *Coder) readVarint(field uint32) uint64 {
	v := uint64(0)
	for i, b := range c.in[c.at:] {
		if i == 9 && b > 1 {
			break // more than 64 bits
		}
		v |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			c.at += i + 1
			return v
		}
	}
	c.Fail(field, ErrDamaged)
	return 0
}

// readSized reads the bytes of a field that has a length.
func (c *Coder) readSized(field uint32) []byte {
	n := c.readVarint(field)
	if n > uint64(len(c.in)-c.at) {
		c.Fail(field, ErrDamaged)
		return nil
	}
	c.at += int(n)
	return c.in[c.at-int(n) : c.at : c.at]
}

// countSized returns how many fields with this number and a length follow each other, beginning with the next one.
func (c *Coder) countSized(field uint32) (n int) {
	ahead := Coder{reading: true, in: c.in, at: c.at, next: c.next}
	for ahead.next == field|isSized {
		n++
		ahead.readSized(field)
		ahead.readKey()
	}
	return n
}

// number visits a number that is not zero, or is the next field.
func number[T unsigned](c *Coder, field uint32, v T) T {
	if !c.reading {
		c.out = binary.AppendUvarint(binary.AppendUvarint(c.out, uint64(field)<<3|varint), uint64(v))
		return v
	}
	if c.next != field {
		return v
	}
	wide := c.readVarint(field)
	if v = T(wide); uint64(v) != wide {
		c.outOfRange(field, wide)
	}
	c.readKey()
	return v
}

func (c *Coder) outOfRange(field uint32, v any) {
	c.Fail(field, fmt.Errorf("%d is out of range: %w", v, ErrDamaged))
}

// begin writes the key of a field with a length, and one byte for that.
func (c *Coder) begin(field uint32) int {
	c.out = append(binary.AppendUvarint(c.out, uint64(field)<<3|sized), 0)
	return len(c.out)
}

// finish writes the length of what was written since start. Lengths over 127 bytes need
// more than the one byte that begin left for them.
func (c *Coder) finish(start int) {
	n := len(c.out) - start
	if n < 0x80 {
		c.out[start-1] = byte(n)
		return
	}
	var length [binary.MaxVarintLen64]byte
	size := binary.PutUvarint(length[:], uint64(n))
	c.out = append(c.out, length[1:size]...)
	copy(c.out[start-1+size:], c.out[start:start+n])
	copy(c.out[start-1:], length[:size])
}

// readNested reads a record that has a length, and the key after it.
func (c *Coder) readNested(field uint32, r Record) {
	n := len(c.readSized(field))
	if c.err != nil {
		return
	}
	after, outer := c.at, c.in

	c.at, c.in = after-n, outer[:after]
	c.readFields(r)
	if c.err != nil {
		c.err = fmt.Errorf("field %d: %w", field, c.err)
		return
	}

	c.at, c.in = after, outer
	c.readKey()
}
