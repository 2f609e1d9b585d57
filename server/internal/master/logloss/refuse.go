package logloss

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// A running node is not expired at once. It is refused first: its heartbeats are no longer acknowledged, so that it
// knows an expiry time later that its locks are lost.

// maxToldExpiry bounds what a node can say about its expiry time.
const maxToldExpiry = time.Hour

// cause says why a node is refused, expired or fenced after a possible log loss.
type cause uint8

const (
	// positionUnknown: a running node is neither cleared nor ahead.
	positionUnknown cause = iota + 1
	// sawLoss: the node is ahead of the log.
	sawLoss
	// notReturned: the node has not come since the cluster started.
	notReturned
)

// String returns the reason for operators.
func (c cause) String() string {
	return [...]string{
		positionUnknown: "it has not shown its log position since entries may have been lost",
		sawLoss:         "it has seen log entries that the lock servers have lost",
		notReturned:     "it has not come since entries were lost, and its login may be among them",
	}[c]
}

// refusal says since when a node is not acknowledged any more, and why.
type refusal struct {
	// heard is when the node last gave a reason for it, and never before at.
	at, heard time.Time
	// claimed is when another boot of a machine that is ahead first came, zero if none has.
	claimed time.Time
	why     cause
	// expiry is for how long the node trusts its locks without an acknowledgement, if that is known.
	expiry time.Duration
	// incarnation is the node's newest one at that time.
	incarnation uint64
}

// isOver reports whether the node knows that its locks are lost. longest is the longest expiry that the servers
// know.
func (r *refusal) isOver(longest time.Duration) bool {
	return time.Since(r.at) > max(longest, r.expiry)
}

// refusalOf returns why a node is refused, false if it is not.
func (t *Doubt) refusalOf(node string) (refusal, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, refused := t.refused[node]
	return r, refused
}

// refuse stops acknowledging the heartbeats of a node. s is the state that has led to this: a later one
// may have the node's next incarnation.
func (t *Doubt) refuse(s *state.State, node string, why cause, expiry time.Duration) {
	n, _ := s.Members().Node(node)
	t.mu.Lock()
	defer t.mu.Unlock()
	_, recorded := s.Doubt().AheadOf(node)
	_, marked := t.unrecorded[node]
	if isAhead := recorded || marked; why == sawLoss && !isAhead {
		return // its reboot or fence has overtaken this call
	}
	r, known := t.refused[node]
	if !known {
		t.Beats.Refuse(node) // first, so that no acknowledgement is newer than r.at
		r = refusal{at: time.Now(), incarnation: n.Incarnation}
		if why == sawLoss {
			t.Log.Error("node has seen log entries that the servers have lost, its calls are rejected", "node", node)
		}
	}
	r.heard, r.why, r.expiry = time.Now(), why, max(r.expiry, min(expiry, maxToldExpiry))
	t.refused[node] = r
	delete(t.accounted, node)
	delete(t.reported, node)
}

// endRefusal undoes refuse, except for sessions whose expiry is final. The caller holds mu.
func (t *Doubt) endRefusal(s *state.State, node string) {
	if n, _ := s.Members().Node(node); n.State != member.LoggedIn && !n.Fence.Revocable {
		t.endAcks(s, node)
	}
	delete(t.refused, node)
	t.Beats.EndRefusal(node)
}

// endAcks stops acknowledging the present sessions of a node, but not later ones.
func (t *Doubt) endAcks(s *state.State, node string) {
	for x := range s.Members().SessionsOf(node) {
		t.Beats.EndAcks(x.Number)
	}
}

// NoteLogin ends the refusal of an incarnation that a login has replaced.
func (t *Doubt) NoteLogin() { t.View(t.forgetRefusals) }

// forgetRefusals drops what this term knows about incarnations and boots that are over.
func (t *Doubt) forgetRefusals(s *state.State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, r := range t.refused {
		n, _ := s.Members().Node(node)
		lives := n.State == member.LoggedIn && n.Incarnation == r.incarnation
		if isSettled(s, node) || !s.Doubt().Open() && !lives {
			delete(t.unrecorded, node)
		}
		_, recorded := s.Doubt().AheadOf(node)
		if _, marked := t.unrecorded[node]; !marked && !recorded && !lives {
			t.endRefusal(s, node)
		}
	}
}

// spareUnknown acknowledges heartbeats again if the missing servers have ended the doubt before the expiry.
func (t *Doubt) spareUnknown() {
	t.View(func(s *state.State) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for node, r := range t.refused {
			if r.why == positionUnknown {
				t.endRefusal(s, node)
			}
		}
	})
}

// refuseUnknown refuses a running node that has had its time to be cleared.
func (t *Doubt) refuseUnknown(s *state.State, node string) {
	if _, refused := t.refusalOf(node); !refused {
		t.refuse(s, node, positionUnknown, 0)
		t.Log.Error("locks of a node are still unknown, it is expired soon", "node", node, "reason", positionUnknown.String())
	}
}

// expireRefused expires the refused nodes that know that their locks are lost. One that is ahead is expired even if it is
// not logged in, and is fenced whatever its policies are.
func (t *Doubt) expireRefused(ctx context.Context) error {
	if err := t.claimForServers(ctx); err != nil {
		return err
	}
	if err := t.judging.Acquire(ctx, 1); err != nil {
		return err
	}
	defer t.judging.Release(1)
	var due, unfenced []verdict
	t.View(func(s *state.State) {
		t.forgetRefusals(s)
		for _, m := range s.Doubt().Ahead {
			if _, refused := t.refusalOf(m.Node); !refused {
				t.refuse(s, m.Node, sawLoss, 0)
			}
		}
		if t.IsIncomplete(s) {
			return
		}
		longest := tenure.LongestExpiry(t.Cluster(), s)
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, node := range slices.Sorted(maps.Keys(t.refused)) {
			r := t.refused[node]
			isDue := r.isOver(longest) && !r.isRebooting(longest)
			if isDue && t.mayExpire(s, node) {
				due = append(due, verdictOn(s, node, r.why))
			} else if isDue && t.mayRequireFence(s, node) {
				unfenced = append(unfenced, verdictOn(s, node, sawLoss))
			}
		}
	})
	for _, v := range due {
		if _, err := t.expireUnheard(ctx, v); err != nil {
			return err
		}
	}
	for _, v := range unfenced {
		if err := t.requireFence(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

// mayRequireFence reports whether requireFence would lead to the fence of a node.
func (t *Doubt) mayRequireFence(s *state.State, node string) bool {
	return s.Doubt().Open() && !s.Breaker().Paused && awaitsNoFence(s, node) && t.canFence(s, node)
}

// mayExpire reports whether the state would accept the expiry of a refused node.
func (t *Doubt) mayExpire(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	if s.ClusterLease() > 0 {
		return n.State == member.LoggedIn
	}
	_, fenceable := t.Cluster().FencePlan(node)
	presumable := fenceable && s.Doubt().Open() && n.State != member.Expired && !n.Ledger.Held
	return !s.Breaker().Paused && (n.State == member.LoggedIn || presumable)
}

// expireForgotten takes one node at a time that is neither cleared nor ahead, within the limits of the breaker. It expires one
// that has not come since the cluster started, since its login may be lost, refuses one that runs, and has one fenced that is expired without a fence.
func (t *Doubt) expireForgotten(ctx context.Context) error {
	t.assessPlans()
	var absent, unfenced verdict
	t.View(func(s *state.State) {
		if t.pause.Note(s.Breaker()); !t.mayFenceAnother(s) {
			return
		}
		for _, a := range t.Awaited(s).Nodes {
			node := a.Name
			n, _ := s.Members().Node(node)
			_, refused := t.refusalOf(node)
			switch {
			case refused || n.Ledger.Held:
			case t.mayRequireFence(s, node) && t.hasListened(s):
				unfenced = verdictOn(s, node, positionUnknown)
				return
			case a.Expired:
			case !a.LoggedIn || t.lacksDaemon(s, node):
				if !a.Fenceable {
					continue // an expiry would only reject the login that ends the wait
				}
				absent = verdictOn(s, node, notReturned)
				absent.seen = s.Index() // it has had no warning, so any login since spares it
				return
			case t.hasListened(s):
				t.refuseUnknown(s, node)
				return
			}
		}
	})
	if unfenced.Node != "" {
		return t.requireFence(ctx, unfenced)
	}
	if absent.Node == "" {
		return nil
	}
	_, err := t.expireUnheard(ctx, absent)
	return err
}

// mayFenceAnother reports whether the nodes have had their time to come, and the breaker allows one more fence.
func (t *Doubt) mayFenceAnother(s *state.State) bool {
	if t.Cluster().LeasesOnly() || s.Breaker().Paused || t.IsIncomplete(s) {
		return false
	}
	unfenced := 1 // the next one
	for _, n := range s.Members().Nodes() {
		_, refused := t.refusalOf(n.Name)
		awaitsFence := n.State == member.Expired && s.NeedsAgents(n.Name)
		if awaitsFence || refused && n.State == member.LoggedIn {
			unfenced++
		}
	}
	waited := t.returnBy(s) == 0 && min(time.Since(t.waitsSince), t.pause.Since()) > tenure.LongestExpiry(t.Cluster(), s)
	return waited && !expiry.BreakerTrips(t.Cluster(), len(s.Vanished())+1, unfenced, len(t.fencedNodes()))
}

// hasListened reports whether a running node has had time to report to this master: one expiry time to find it, and one more
// since an expired node reports only after that. The longer wait for machines to boot is in the state, so no failover restarts it.
func (t *Doubt) hasListened(s *state.State) bool {
	return min(time.Since(t.waitsSince), t.pause.Since(), t.Beats.SteadyFor()) > 2*tenure.LongestExpiry(t.Cluster(), s)
}

// lacksDaemon reports whether a node daemon runs on the machine of a lock server, and the state does not
// have its login.
func (t *Doubt) lacksDaemon(s *state.State, server string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.daemons[server] && s.Members().FirstSession(server, func(x *member.Session) bool {
		return !x.Flags.Has(member.Server)
	}) == nil
}

// returnBy is state.State.ReturnBy for the nodes that an open doubt waits for. It is 0 if all of them were known to have
// failed, and hold up living sessions. A fenced node has to be fenced again, since a later login may be lost. While the
// doubt waits for others, that would only interrupt its boot.
func (t *Doubt) returnBy(s *state.State) int64 {
	mayBeBooting := func(node string) bool {
		n, _ := s.Members().Node(node)
		switch n.State {
		case member.Expired:
			return awaitsNoFence(s, node) // it is expired even while it has time to come back
		case member.Fenced:
			return n.Fence.State == member.FenceLeaseEnded
		}
		return true
	}
	if s.ReturnBy() == 0 || t.arrivals.NodesBack(s) && !slices.ContainsFunc(t.unaccounted(s), mayBeBooting) {
		return 0
	}
	return s.ReturnBy()
}

// verdict is a decision against one incarnation. The state rejects its command if the node has another one by then.
type verdict struct {
	// NodeID has the incarnation 0 for a node without sessions, whose login may be lost.
	member.NodeID
	why cause
	// seen is as in state.Expire.
	seen uint64
}

// verdictOn takes the incarnation from the same state as the decision.
func verdictOn(s *state.State, node string, why cause) verdict {
	v := verdict{NodeID: member.NodeID{Node: node}, why: why, seen: math.MaxUint64}
	if n, _ := s.Members().Node(node); n.State == member.LoggedIn || n.State == member.Expired {
		v.Incarnation = n.Incarnation
	}
	return v
}

// expireUnheard expires a node. It is no error if the state refuses, as it does while fencing is paused or if the node is expired already.
func (t *Doubt) expireUnheard(ctx context.Context, v verdict) (reason.Reason, error) {
	result, err := t.Do(ctx, state.Expire{
		Term: t.Number, NodeID: v.NodeID, Seen: v.seen, Reason: v.why.String(), Unknown: t.feedsIdle(v.NodeID), Heard: t.Clock(), Number: t.numberOf(v.NodeID),
	})
	if err == nil && result.Reason == reason.None {
		t.Counters.Expired.Add(1)
		t.Log.Warn("node expired", "node", v.Node, "reason", v.why.String())
	}
	return result.Reason, err
}

// numberOf returns state.Expire.Number, which only a node without a login needs.
func (t *Doubt) numberOf(l member.NodeID) (number member.Numbering) {
	if l.Incarnation == 0 {
		number = tenure.NumberOf(t.Cluster(), l.Node)
	}
	return number
}

// feedsIdle reports whether a node's watchdog resets it only while its node daemon holds something, or may do so.
func (t *Doubt) feedsIdle(l member.NodeID) (feeds bool) {
	t.View(func(s *state.State) {
		g := s.Members().Guard(l)
		feeds = g.FeedsIdle || g.AsksIdle
	})
	return feeds
}
