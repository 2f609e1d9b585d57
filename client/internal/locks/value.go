package locks

import (
	"cmp"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/proto/gulmerr"
)

// MaxValueLen is the greatest length of value blocks, bytes.
const MaxValueLen = 255

// Status returns the status of the newest grant.
func (l *Lock) Status() lockstate.Status {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.user() != l {
		return 0
	}
	if l.rules != nil {
		status, _ := l.rules.Shown(&l.state)
		return status
	}
	return l.state.Status()
}

// Value returns a copy of the resource's value block as this lock has read or written it last, nil if it has done neither.
func (l *Lock) Value() []byte {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.user() != l {
		return nil
	}
	if l.rules != nil {
		if _, hasValue := l.rules.Shown(&l.state); !hasValue {
			return nil
		}
	}
	return l.state.Value()
}

// SetValue sets what the next unlock or conversion that can write the value block writes to it.
func (l *Lock) SetValue(value []byte) {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if !l.isKept() {
		l.state.SetValue(value)
	}
}

// isKernels reports whether the lock is one of the kernel's, which keep the DLM's rules for flags and value blocks.
func (l *Claim) isKernels() bool { return l.number >= stream.FirstOwnNumber }

// valueFlag returns Value if a request with these flags that takes the lock to mode next, NL for an unlock, uses the value block
// without its caller's flag: because it may write what SetValue was given.
func (l *Claim) valueFlag(next Mode, flags Flag) Flag {
	from := l.CallerMode()
	switch {
	case l.rules != nil:
		return l.rules.ValueFlag(&l.state, next)
	case l.isKernels() || !l.state.Unwritten():
		return 0
	case lockstate.Writes(from, next) || mayWriteInstead(from, flags):
		return Value
	}
	return 0
}

// releaseFlag is valueFlag for Unlock and Weaken, which read nothing.
func (l *Claim) releaseFlag(next Mode) Flag {
	if l.CallerMode() < PW {
		return 0
	}
	return l.valueFlag(next, 0)
}

// mayWriteInstead reports whether a conversion that would read the block writes it if it gets its alternative mode.
func mayWriteInstead(from Mode, flags Flag) bool {
	return from == PW && flags&(OrShared|OrDeferred) != 0
}

// toWrite returns what a request with these flags carries that takes the lock to mode next, NL for an unlock.
func (l *Claim) toWrite(flags Flag, next Mode) (lockstate.Write, error) {
	w := l.state.ToWrite(uint32(flags))
	if limit := cmp.Or(l.space.valueLen, MaxValueLen); len(w.Value) > limit {
		return w, gulmerr.New(gulmerr.ErrInvalid, "value has %d bytes, at most %d", len(w.Value), limit)
	}
	// The DLM writes whatever the caller's buffer has. For others, what was read may be outdated or not valid.
	if l.isKernels() || l.state.Unwritten() || !w.Stores() {
		return w, nil
	}
	switch from := l.CallerMode(); {
	case lockstate.Writes(from, next):
		flags &^= Value
	case mayWriteInstead(from, flags):
		flags |= SpoilValue // the servers would write zeros
	}
	return lockstate.Write{Flags: uint32(flags)}, nil
}

// errValueDropped is the result of an unlock that has succeeded, but could not write what SetValue was given.
var errValueDropped = gulmerr.New(gulmerr.ErrInvalid, "unlocked without writing the value of SetValue, which needs mode PW or EX")

// dropsValue reports whether an unlock with these flags loses a value, and its caller has had no error that explains that.
func (l *Claim) dropsValue(flags Flag) bool {
	return l.state.Unwritten() && l.CallerMode() < PW && flags&SpoilValue == 0 && !l.state.Demoted() && l.rules == nil && !l.isKernels()
}
