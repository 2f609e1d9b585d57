package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
)

// Some calls return before their reply. This file waits for those replies before the process gives up its stream.

const (
	// drainLimit bounds the wait. It covers a failover, or a restart of the node daemon.
	drainLimit = 10 * time.Second
	// namedRequests is how many unconfirmed requests an error names.
	namedRequests = 5
)

// unconfirmed describes calls that have returned and may have had no effect.
type unconfirmed struct {
	// names is "" if there is none.
	names string
	// writes: one of them writes a value block, or data in OnGiveBack.
	writes bool
}

// addTo returns the result of a logout whose own result is err.
func (u unconfirmed) addTo(err error) error {
	switch {
	case u.names == "":
		return err
	case err != nil:
		return fmt.Errorf("%w; also not confirmed: %s", err, u.names)
	}
	return fmt.Errorf("session has ended, but the %w: %s", ErrNotConfirmed, u.names)
}

// unconfirmed returns what the end of the stream would lose. The mutex is held.
func (n *Node) unconfirmed() unconfirmed {
	var names []string
	count, writes := 0, n.locks.GivesBack()
	if writes {
		names = append(names, "unlocks that wait for OnGiveBack")
	}
	for r := range n.core.Pipe.NeedingReply {
		writes = writes || stream.AboutLock(r.Msg.GetOp()) && Flag(r.Msg.GetFlags())&Value != 0
		if count++; count > namedRequests {
			continue
		}
		name := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(r.Msg.GetOp().String(), "OP_"), "_", " "))
		if resource, lockspace, ok := locks.Subject(r); ok {
			name = fmt.Sprintf("%s %q in lockspace %q", name, resource, lockspace)
		}
		names = append(names, name)
	}
	if count > namedRequests {
		names = append(names, fmt.Sprintf("and %d more", count-namedRequests))
	}
	return unconfirmed{strings.Join(names, ", "), writes}
}

// drain waits until no request needs a reply, for as long as Logout documents. It calls beforeReplies before each wait for replies.
// The end of ctx does not end it before minimum has passed. It reports false if it has given up.
func (n *Node) drain(ctx context.Context, minimum time.Duration, beforeReplies func()) bool {
	if n.outlastsLogout() {
		minimum = core.LogoutMinimum
	}
	patience, cancel := route.WithMinimum(ctx, minimum)
	defer cancel()
	var limit time.Time
	for patience.Err() == nil {
		progress, bounded := n.drainState()
		if progress == nil {
			return true
		}
		var timeout <-chan time.Time
		if bounded {
			if limit.IsZero() {
				limit = time.Now().Add(drainTime(ctx))
			}
			left := n.login.LimitDrain(time.Until(limit))
			if left <= 0 {
				return false
			}
			beforeReplies()
			timeout = time.After(left)
		}
		select {
		case <-progress:
		case <-timeout:
		case <-patience.Done():
		case <-n.core.Ended():
		}
	}
	return false
}

// outlastsLogout reports whether the loss of an unconfirmed call could still matter after the logout.
func (n *Node) outlastsLogout() bool {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	return n.locks.UsesPersistent() || n.unconfirmed().writes
}

// drainTime leaves half of the caller's time for the logout.
func drainTime(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(drainLimit, max(core.LogoutMinimum, time.Until(deadline)/2))
	}
	return drainLimit
}

// drainState returns what is closed when it is worth asking again, nil if there is nothing to wait for. The wait is not bounded while a logout
// would release a lock that still protects something: data that OnGiveBack writes, or the work of an earlier process with KeepLocks.
func (n *Node) drainState() (progress <-chan struct{}, bounded bool) {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	protects, abandoned := n.locks.GivesBack(), n.hasAbandoned()
	if protects {
		n.locks.BypassCallback()
	}
	protects = protects || abandoned && n.cfg.OnEnd == KeepLocks && !n.core.IsLeaving()
	waits := protects || abandoned || n.core.Pipe.HasUnconfirmed() || n.undoesRanges()
	if n.core.Cause() != nil || !waits {
		return nil, false
	}
	return n.core.NextProgress(), !protects
}

// hasAbandoned reports whether a lock or request that no caller has is still being given back. The mutex is held.
func (n *Node) hasAbandoned() bool {
	for ls := range n.lockspaces {
		if ls.locks.Abandoned() != nil {
			return true
		}
	}
	return false
}

// undoesRanges reports whether a failed call may still have a range. The mutex is held.
func (n *Node) undoesRanges() bool {
	for ls := range n.lockspaces {
		if ls.ranges.IsUndoing() {
			return true
		}
	}
	return false
}

// awaitNoneAbandoned returns when no request for a lock is being withdrawn any more, or when ctx has ended.
func (n *Node) awaitNoneAbandoned(ctx context.Context) {
	n.core.Await(ctx, func() bool { return !n.hasAbandoned() })
}
