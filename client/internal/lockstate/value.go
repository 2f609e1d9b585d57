package lockstate

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// block is what a lock knows of its value block. The bytes never change, so requests share them.
type block struct {
	// value was read or written last, nil for neither.
	value []byte
	// next is from SetValue, nil unless that was called since the last write.
	next []byte
	// sent is the value in the request of the newest call that may write.
	sent []byte
}

func (l *Lock) ownBlock() *block {
	if l.block == nil {
		l.block = &block{}
	}
	return l.block
}

// Write has the flags and the value of a request.
type Write struct {
	Flags uint32
	Value []byte
}

func (w Write) has(flag gulmv1.Flag) bool { return w.Flags&uint32(flag) != 0 }

// Stores reports whether the request of a writer makes its value the valid block.
func (w Write) Stores() bool {
	return w.has(gulmv1.Flag_FLAG_VALBLK) && !w.has(gulmv1.Flag_FLAG_IVVALBLK)
}

// Writes reports whether a change of mode writes the value block, and does not read it.
func Writes(from, to Mode) bool { return from == EX || from == PW && to < EX }

// ToWrite returns what a conversion or an unlock with these flags carries. The value is nil if none was read or set.
func (l *Lock) ToWrite(flags uint32) Write {
	w := Write{Flags: flags}
	switch {
	case !w.has(gulmv1.Flag_FLAG_VALBLK):
	case l.Unwritten():
		w.Value = slices.Clone(l.block.next)
	default:
		w.Value = l.Value()
	}
	return w
}

// allowed drops the write of a reader. The servers may have a writer's mode for it, from the cache.
func (l *Lock) allowed(w Write) Write {
	if l.used < PW {
		return Write{}
	}
	return w
}

// wrote records a write. A value that was set since its request waits for the next one.
func (l *Lock) wrote(value []byte) {
	b := l.ownBlock()
	if b.value = value; slices.Equal(b.next, value) {
		b.next = nil
	}
}

// Value returns a copy of the block as it was read or written last, nil for neither.
func (l *Lock) Value() []byte {
	if l.block == nil {
		return nil
	}
	return slices.Clone(l.block.value)
}

// SetValue sets the value of the next write, and copies it.
func (l *Lock) SetValue(value []byte) { l.ownBlock().next = append([]byte{}, value...) }

// Unwritten reports whether a value of SetValue waits for its write.
func (l *Lock) Unwritten() bool { return l.block != nil && l.block.next != nil }

// DropUnwritten undoes SetValue.
func (l *Lock) DropUnwritten() {
	if l.block != nil {
		l.block.next = nil
	}
}

// ZeroInvalid replaces a block that was read as not valid by zeros, as GULM does.
func (l *Lock) ZeroInvalid() {
	if l.block != nil && l.status&statusNotValid != 0 {
		l.block.value = make([]byte, len(l.block.value))
	}
}
