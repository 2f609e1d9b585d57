package lock

import (
	"math"
	"slices"
)

// Value blocks, as in the DLM. A resource has one once it was written,
// of the length that its lockspace gives it. With ValBlk:
//
//	held \ granted   NL    CR    CW    PR    PW    EX
//	nothing, NL      read  read  read  read  read  read
//	CR               -     read  read  read  read  read
//	CW               -     -     read  read  read  read
//	PR               -     -     -     read  read  read
//	PW               write write write write write read
//	EX               write write write write write write
//
// and an Unlock of PW or EX writes. IvValBlk, where a write would be, marks the
// block as not valid instead, and so does the end of a session or node that held
// PW or EX (see lostWriteLevel). Until the next write every grant that looks at the
// block is told so (ValNotValid), and still gets the old bytes. When log entries may
// be lost, all blocks are marked; see InvalidateValues.

// Lengths of value blocks, in bytes.
const (
	DefaultValueLen = 32
	MaxValueLen     = 255
)

// valueRecord is one value block.
type valueRecord struct {
	version uint64 // number of writes
	length  uint8
	invalid bool
	bytes   [MaxValueLen]byte
}

// lostValue stands in resourceRecord.value for a block that has no known write and is not valid. It
// takes no memory: most resources never have a block.
const lostValue = math.MaxUint32

// hasValue reports whether the resource has a valueRecord.
func (r *resourceRecord) hasValue() bool { return r.value != 0 && r.value != lostValue }

// valueUse is what a change of mode does with the value block.
type valueUse uint8

const (
	valueNone valueUse = iota
	valueRead
	valueWrite
)

// valueUseOf reads the table above; `first` is true for a lock that held
// nothing before.
func valueUseOf(first bool, held, granted Mode) valueUse {
	switch {
	case first || held == NL:
		return valueRead
	case held == EX || held == PW && granted < EX:
		return valueWrite
	case granted >= held:
		return valueRead
	}
	return valueNone
}

// useValue does with the value block what a grant to a lock that held `held` asks for, and
// returns the bytes if they were read, and the status.
func (t *Table) useValue(l *lockRecord, first bool, held Mode, value []byte) ([]byte, Status) {
	if l.flags&(ValBlk|IvValBlk) == 0 {
		return nil, 0
	}
	use := valueUseOf(first || l.isTakenOver() && t.level >= lostWriteLevel, held, l.granted)
	if use == valueWrite {
		flags := l.flags
		if l.queue == QueueConverting && t.level >= lostWriteLevel {
			flags |= IvValBlk // PW has waited for EX and gets an alternative mode, but the queue keeps no value
		}
		t.writeValue(l.resource, flags, value)
		return nil, 0
	}
	if l.flags&ValBlk == 0 {
		return nil, 0
	}
	read, status := t.readValue(l.resource)
	if use == valueNone {
		return nil, status
	}
	return read, status
}

// readAdopted completes the reply for a lock that was taken over with these flags: like a new lock, it reads the value block.
func (t *Table) readAdopted(slot uint32, flags Flags, reply Reply) Reply {
	if flags&ValBlk == 0 || t.level < lostWriteLevel {
		return reply
	}
	l := t.locks.Mut(slot)
	l.flags |= ValBlk
	if reply.Outcome == Granted {
		value, status := t.readValue(l.resource)
		reply.Value, reply.Status = value, reply.Status|status
	}
	return reply
}

// readValue returns a copy of the value block and whether it is not valid.
func (t *Table) readValue(resource uint32) ([]byte, Status) {
	r, status := t.resources.Get(resource), Status(0)
	if !r.hasValue() {
		if t.firstWriteLost(r) {
			status = ValNotValid
		}
		return make([]byte, t.valueLen(resource)), status
	}
	v := t.values.Get(r.value)
	if v.invalid {
		status = ValNotValid
	}
	return slices.Clone(v.bytes[:v.length]), status
}

// writeValue writes the value block, or marks it as not valid, as the flags say.
func (t *Table) writeValue(resource uint32, flags Flags, value []byte) {
	switch {
	case flags&IvValBlk != 0 && t.level >= 2: // also a block that was never written
		t.ensureValue(resource).invalid = true
	case flags&IvValBlk != 0:
		t.invalidateValue(resource)
	case flags&ValBlk != 0:
		v := t.ensureValue(resource)
		clear(v.bytes[copy(v.bytes[:v.length], value):])
		v.version++
		v.invalid = false
	}
}

// invalidateValue marks the value block as not valid: a lock in PW or EX
// was revoked, whose holder may have changed what the block describes.
func (t *Table) invalidateValue(resource uint32) {
	if r := t.resources.Get(resource); r.hasValue() {
		t.values.Mut(r.value).invalid = true
	} else if t.level >= lostWriteLevel {
		t.resources.Mut(resource).value = lostValue
	}
}

// InvalidateValues marks the value block of every resource as not valid, written or not: log entries
// before the given term, which is not 0, may be lost. In lockspaces with KeepValues that includes
// resources that come later, since the lost entries may have created them, or the lockspace.
func (t *Table) InvalidateValues(term uint64) {
	if invariants {
		defer t.mustHold()
	}
	t.valuesLost = max(t.valuesLost, term)
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		switch r := t.resources.Get(slot); {
		case r.lockspace == 0:
		case r.value == 0:
			t.resources.Mut(slot).value = lostValue
		default:
			t.invalidateValue(slot)
		}
	}
}

// ensureValue returns the value block for writing.
func (t *Table) ensureValue(resource uint32) *valueRecord {
	if r := t.resources.Get(resource); r.hasValue() {
		return t.values.Mut(r.value)
	}
	slot, v := t.values.Alloc()
	v.length = uint8(t.valueLen(resource))
	t.resources.Mut(resource).value = slot
	return v
}

func (t *Table) valueLen(resource uint32) int {
	return t.space(t.resources.Get(resource).lockspace).valueBytes()
}

// valueFits reports whether a value fits into the value block of a resource.
func (t *Table) valueFits(resource uint32, value []byte) bool {
	return len(value) <= t.valueLen(resource)
}
