package logloss

import (
	"context"
	"crypto/subtle"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// No agent fences an expired node that has only leases or locks under the manual policy. A doubt does not wait for that lease or
// operator. The node's rejected calls report its position, and without a report it is fenced like a machine that was not logged in.

// awaitsNoFence reports whether a node is expired, and no agent is going to fence it.
func awaitsNoFence(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	return n.State == member.Expired && !s.NeedsAgents(node)
}

// takesReport reports whether an open doubt accepts the report of an expired node. The old cluster of a recovery may have served
// it for any length of time.
func takesReport(s *state.State, node string) bool {
	return s.Doubt().Open() && !s.Doubt().Former && awaitsNoFence(s, node)
}

// accountExpired takes the report of a process on the expired boot of such a node, whose position this log contains. It clears the
// session with that login ID, and accounts for the node once all are cleared: a direct login may keep a position of its own.
// What the log has for the node stays retained. It reports whether the caller has to keep its session and call again: this
// call may be too early, and the next master needs a report of its own.
func (t *Doubt) accountExpired(node string, loginID []byte, isDaemon bool) (again bool) {
	t.View(func(s *state.State) {
		// A process may yet read a grant of the former master. One expiry time later it cannot use that without a new
		// acknowledgement, and its next attach is judged first.
		outdated := time.Since(t.waitsSince) > tenure.LongestExpiry(t.Cluster(), s)
		isOwn := func(x *member.Session) bool { return subtle.ConstantTimeCompare(x.LoginID[:], loginID) == 1 }
		takes := takesReport(s, node)
		if again = takes && !s.Doubt().Late && s.Members().FirstSession(node, isOwn) != nil; !takes || !outdated {
			return
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if _, refused := t.refused[node]; refused {
			return
		}
		silent := false
		for x := range s.Members().SessionsOf(node) {
			switch {
			case isOwn(x):
				t.cleared[x.Number] = true
				t.nodeDaemons[x.Number] = t.nodeDaemons[x.Number] || isDaemon
			case x.Program.Daemon == 0 && !x.Flags.Has(member.Server) && !t.cleared[x.Number]:
				silent = true
			}
		}
		if !silent || s.LoginPresumed(node) { // no process has a presumed session
			t.accounted[node] = true
		}
	})
	return again
}

// reportAgain returns the error for a caller that accountExpired needs again. After a final one it would forget its session.
func reportAgain(node string) error {
	return gulmerr.New(gulmerr.ErrUnavailable, "the lock servers may have lost entries, and need the log position of node %s until grants resume", node)
}

// canFence reports whether the master can get a node fenced while a doubt is open. Only a pinned watchdog counts then.
func (t *Doubt) canFence(s *state.State, node string) bool {
	pin := s.Members().Pin(node)
	byPin := pin.Counts && t.FencesByPin(node, pin) && !t.IsAhead(s, node)
	return slices.ContainsFunc(t.planOf(node).Methods, func(m fence.Method) bool {
		isProof := byPin || !m.UsesWatchdog()
		return isProof && !m.IsVoid()
	})
}

// requireFence makes agents fence a node for which awaitsNoFence holds. It is no error if the state refuses.
func (t *Doubt) requireFence(ctx context.Context, v verdict) error {
	result, err := t.Do(ctx, state.RequireFence{Term: t.Number, NodeID: v.NodeID})
	if err == nil && result.Reason == reason.None {
		t.Log.Warn("expired node is fenced despite its policies", "node", v.Node, "reason", v.why.String())
	}
	return err
}
