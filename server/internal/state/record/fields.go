package record

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Each of these functions visits the field with that number, whose value is at p. Only a read changes that, so several
// goroutines may write the same record.

type unsigned interface {
	~uint8 | ~uint16 | ~uint32 | ~uint64
}

// pointer is the pointer to a type, if that pointer is a record.
type pointer[T any] interface {
	*T
	Record
}

// Uint visits an unsigned number.
func Uint[T unsigned](c *Coder, field uint32, p *T) {
	if c.next == field {
		*p = number(c, field, *p)
	} else if *p != 0 {
		number(c, field, *p)
	}
}

// Int visits a signed number.
func Int[T ~int | ~int32 | ~int64](c *Coder, field uint32, p *T) {
	if *p == 0 && c.next != field {
		return
	}
	v := number(c, field, uint64(int64(*p))<<1^uint64(int64(*p)>>63))
	if !c.reading {
		return
	}
	signed := int64(v>>1) ^ -int64(v&1)
	*p = T(signed)
	if int64(*p) != signed {
		c.outOfRange(field, signed)
	}
}

// Bool visits a truth value.
func Bool(c *Coder, field uint32, p *bool) {
	if *p || c.next == field {
		v := number(c, field, uint8(1))
		if v > 1 {
			c.outOfRange(field, v)
		}
		if c.reading {
			*p = v == 1
		}
	}
}

// Bytes visits a byte slice. Empty and nil are the same.
func Bytes(c *Coder, field uint32, p *[]byte) {
	if c.next == field|isSized {
		if b := c.readSized(field); len(b) > 0 {
			*p = b
		}
		c.readKey()
	} else if len(*p) > 0 && !c.reading {
		c.out = binary.AppendUvarint(c.out, uint64(field)<<3|sized)
		c.out = binary.AppendUvarint(c.out, uint64(len(*p)))
		c.out = append(c.out, *p...)
	}
}

// Array visits the bytes of an array, all[:]: either all are zero, or all are written.
func Array(c *Coder, field uint32, all []byte) {
	if c.next == field|isSized {
		b := c.readSized(field)
		if len(b) != len(all) {
			c.Fail(field, fmt.Errorf("%d bytes instead of %d: %w", len(b), len(all), ErrDamaged))
		}
		copy(all, b)
		c.readKey()
	} else if slices.ContainsFunc(all, func(b byte) bool { return b != 0 }) {
		Bytes(c, field, &all)
	}
}

// String visits a text. What is written is valid UTF-8: replies to nodes and tools may
// contain nothing else.
func String[T ~string](c *Coder, field uint32, p *T) {
	if *p != "" && !c.reading {
		c.writeText(field, string(*p))
	} else if c.next == field|isSized {
		*p = T(c.readText(field))
	}
}

// Strings visits a list of texts.
func Strings(c *Coder, field uint32, p *[]string) {
	if !c.reading {
		for _, s := range *p {
			c.writeText(field, s)
		}
	}
	for c.next == field|isSized {
		*p = append(*p, c.readText(field))
	}
}

func (c *Coder) writeText(field uint32, s string) {
	s = strings.ToValidUTF8(s, "\uFFFD")
	c.out = binary.AppendUvarint(c.out, uint64(field)<<3|sized)
	c.out = binary.AppendUvarint(c.out, uint64(len(s)))
	c.out = append(c.out, s...)
}

func (c *Coder) readText(field uint32) string {
	b := c.readSized(field)
	if !utf8.Valid(b) {
		c.Fail(field, ErrDamaged)
	}
	c.readKey()
	return string(b)
}

// Uints visits a list of unsigned numbers.
func Uints[T unsigned](c *Coder, field uint32, p *[]T) {
	if len(*p) > 0 && !c.reading {
		start := c.begin(field)
		for _, v := range *p {
			c.out = binary.AppendUvarint(c.out, uint64(v))
		}
		c.finish(start)
	}

	if c.next != field|isSized {
		return
	}
	for b := c.readSized(field); len(b) > 0; {
		v, n := binary.Uvarint(b)
		if n <= 0 || uint64(T(v)) != v {
			c.Fail(field, ErrDamaged)
			return
		}
		*p = append(*p, T(v))
		b = b[n:]
	}
	c.readKey()
}

// Nested visits a record within the record. If all of its fields are zero, it is not
// written.
func Nested(c *Coder, field uint32, r Record) {
	if c.next == field|isSized {
		c.readNested(field, r)
	} else if !c.reading {
		before := len(c.out)
		start := c.begin(field)
		c.visit(r)
		if len(c.out) == start {
			c.out = c.out[:before]
			return
		}
		c.finish(start)
	}
}

// List visits a list of records.
func List[T any, P pointer[T]](c *Coder, field uint32, p *[]T) {
	if !c.reading {
		for i := range *p {
			start := c.begin(field)
			c.visit(P(&(*p)[i]))
			c.finish(start)
		}
	}
	if c.next == field|isSized {
		*p = slices.Grow(*p, c.countSized(field))
	}
	for c.next == field|isSized {
		var zero T
		*p = append(*p, zero)
		c.readNested(field, P(&(*p)[len(*p)-1]))
	}
}
