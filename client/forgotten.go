package client

import (
	"slices"

	"lock_gulmd/proto/gulmerr"
)

// errForgotten refuses a request that could only wait for a forgotten lock: one that is still held after
// the locks were in doubt, although its context has ended.
var errForgotten = gulmerr.New(ErrDeadlock, "this process still holds a lock on it, whose context ended when the locks were in doubt: "+
	"unlock that one first, or go on with it in a new Lock.Context")

// waitsForForgotten reports whether a request for a new lock waits for a forgotten lock of this process.
func (l *claim) waitsForForgotten(mode Mode) bool {
	n := l.space.node
	if losses := n.live.Losses(); losses != n.forgottenAt {
		n.forgotten, n.forgottenAt = nil, losses
		for _, o := range n.locks {
			n.forgotten = append(n.forgotten, o)
		}
	}
	n.forgotten = slices.DeleteFunc(n.forgotten, func(o *claim) bool {
		return o.phase != lockHeld || o.ctx == nil || o.ctx.Err() == nil
	})
	return slices.ContainsFunc(n.forgotten, func(o *claim) bool {
		return o.space == l.space && o.name == l.name && o.mode.conflicts(mode)
	})
}
