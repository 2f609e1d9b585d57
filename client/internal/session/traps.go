package session

import (
	"slices"
	"time"
)

// Some documented behaviour is seldom what a caller wants, and the calls that lead to it are often deferred, so that nobody reads their
// result. This file warns of it in Config.mistakes.

func (l *claim) warn(message, remedy string) {
	l.space.node.cfg.mistakes.Warn(message, "lockspace", l.space.name, "resource", l.name, "remedy", remedy)
}

// warnOfBusy logs only the first such unlock in a lockspace: it may be in a loop.
func (l *claim) warnOfBusy() {
	if !l.space.warnedOfBusy && !l.isKernels() {
		l.space.warnedOfBusy = true
		l.warn("lock stays held: unlock came during another call for it", "cancel that call before Unlock")
	}
}

// warnOfLength is for a write that the servers have rejected after its call had returned.
func (l *claim) warnOfLength() {
	l.warn("value is too long for the lockspace and is not written", "set JoinOptions.ValueLen to get an error instead")
}

// warnOfForgotten is for a queued call. It may wait for a lock of this process whose holder has taken the end of its context for an unlock, or
// is still rolling back.
func (l *claim) warnOfForgotten() {
	n := l.space.node
	if losses := n.core.Live.Losses(); losses != n.forgottenAt {
		n.forgotten, n.forgottenAt = nil, losses
		for _, o := range n.locks {
			n.forgotten = append(n.forgotten, o)
		}
	}
	n.forgotten = slices.DeleteFunc(n.forgotten, func(o *claim) bool {
		return !o.isHeld() || o.ctx == nil || o.ctx.Err() == nil
	})
	i := slices.IndexFunc(n.forgotten, func(o *claim) bool {
		return o != l && o.space == l.space && o.name == l.name && o.mode().conflicts(l.call.mode)
	})
	if i >= 0 {
		n.forgotten = slices.Delete(n.forgotten, i, i+1)
		l.warn("request waits for a lock of this process whose context has ended", "Unlock that one, or continue with a new Lock.Context")
	}
}

// overdueLimit is how long a call for a range outlasts its context without a warning.
const overdueLimit = time.Second

func (c *rangeCall) warnOverdue() {
	c.space.node.core.Log.Warn("range lock outlasts its context: it waits until a lock server confirms the cancel, or the node's locks are lost",
		"lockspace", c.space.name, "resource", c.name)
}

// warnOfClose is for a Close without Logout.
func (n *Node) warnOfClose() {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if warning := n.login.CloseWarning(); warning != "" && len(n.core.Spaces()) > 0 { // there are none after the end
		n.cfg.mistakes.Warn(warning, "remedy", "call Logout instead of Close")
	}
}
