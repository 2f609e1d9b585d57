package locks

import "slices"

// Some documented behaviour is seldom what a caller wants, and the calls that lead to it are often deferred, so that nobody reads their
// result. This file warns of it in Config.mistakes.

func (l *Claim) warn(message, remedy string) {
	l.space.table.mistakes.Warn(message, "lockspace", l.space.name, "resource", l.name, "remedy", remedy)
}

// warnOfBusy logs only the first such unlock in a lockspace: it may be in a loop.
func (l *Claim) warnOfBusy() {
	if !l.space.warnedOfBusy && !l.isKernels() {
		l.space.warnedOfBusy = true
		l.warn("lock stays held: unlock came during another call for it", "cancel that call before Unlock")
	}
}

// warnOfLength is for a write that the servers have rejected after its call had returned.
func (l *Claim) warnOfLength() {
	l.warn("value is too long for the lockspace and is not written", "set JoinOptions.ValueLen to get an error instead")
}

// warnOfForgotten is for a queued call. It may wait for a lock of this process whose holder has taken the end of its context for an unlock, or
// is still rolling back.
func (l *Claim) warnOfForgotten() {
	t := l.space.table
	if losses := t.core.Live.Losses(); losses != t.forgottenAt {
		t.forgotten, t.forgottenAt = nil, losses
		for _, o := range t.claims {
			t.forgotten = append(t.forgotten, o)
		}
	}
	t.forgotten = slices.DeleteFunc(t.forgotten, func(o *Claim) bool {
		return !o.IsHeld() || o.ctx == nil || o.ctx.Err() == nil
	})
	i := slices.IndexFunc(t.forgotten, func(o *Claim) bool {
		return o != l && o.space == l.space && o.name == l.name && o.mode().Conflicts(l.call.mode)
	})
	if i >= 0 {
		t.forgotten = slices.Delete(t.forgotten, i, i+1)
		l.warn("request waits for a lock of this process whose context has ended", "Unlock that one, or continue with a new Lock.Context")
	}
}
