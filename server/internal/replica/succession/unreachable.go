package succession

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
)

const (
	// deafElections is how many elections long a leader that nodes cannot reach waits for its successor. Its link may lose packets.
	deafElections = 3
)

// SuspectsItself reports whether the silence of nodes may be this leader's fault, so that it is about to hand over.
// If it cannot, that ends after two expiry times.
func (h *Handover) SuspectsItself() bool {
	h.restraint.Lock()
	defer h.restraint.Unlock()
	return h.restraint.urgent.Holds(time.Now(), h.Pace.Expiry())
}

// WatchNodes tells the replica how to learn that the heartbeat of a node is overdue at this leader. missesNodes must not block.
func (h *Handover) WatchNodes(missesNodes func() bool) { h.missesNodes.Store(&missesNodes) }

// watchDeafness hands leadership over when nodes cannot reach this server, or not in time, and can reach another. Raft does not
// notice that, since the leader opens its connections.
func (h *Handover) watchDeafness() {
	served := time.Now() // when no node was known to need another master
	for h.sleep(timing.PollPause(reachPoll)) {
		l := h.LeadershipNow()
		v := h.probes.ReachView(l)
		failing, better := v.Failing(h.Server), v.Successors()
		h.probes.setAccused(len(failing) > 0)
		h.restraint.Lock()
		h.restraint.other.Observe(time.Now(), l.Term, false, h.Pace.Expiry())
		h.restraint.urgent.Observe(time.Now(), l.Term, len(better) > 0 || v.IsUndecided(), h.Pace.Expiry())
		h.restraint.Unlock()
		isDeaf, reason := len(better) > 0, "its link is slow"
		if isDeaf {
			reason = "its client port does not answer " + strings.Join(failing, ", ")
		} else if better = h.closerServers(l); len(better) == 0 {
			served = time.Now()
			continue
		}

		why, isHarm := h.harmToNodes(time.Since(served), isDeaf)
		if !isHarm || !h.Transfer.isIdleFor(h.ElectionTimeout) {
			continue
		}
		if successor, err := h.FindSuccessor(l, why, h.allBut(l, better)); err == nil && h.MayHandOver(why) {
			h.Go(func() { h.handOverDeaf(l.Term, successor.Name, reason) })
		}
	}
}

// harmToNodes tells harm from a suspicion, after nodes have turned to the standbys for some time. A node does that after any
// slow answer, but keeps doing so only if it is locked out or in jeopardy. Beside a slow link, a late heartbeat shows nothing new.
func (h *Handover) harmToNodes(asking time.Duration, isDeaf bool) (why Cause, isHarm bool) {
	if misses := h.missesNodes.Load(); isDeaf && misses != nil && (*misses)() {
		return SilentNodes, true
	}
	return BlockedWork, asking > 2*AskedTime
}

// handOverDeaf does not wait for TransferPause: the commands that it protects do not arrive.
func (h *Handover) handOverDeaf(term uint64, successor, reason string) {
	log := h.Log.With(slog.String("server", h.Server), slog.String("peer", successor))
	log.Warn("master is unreachable and hands over", slog.String("reason", reason))
	if err := h.handOver(context.Background(), term, successor, 0, deafElections*h.ElectionTimeout); err != nil {
		log.Warn("master is unreachable, and its successor does not take over", slog.Any("err", err))
	}
}

// yields reports whether this server has just tried to hand over because nodes are silent. If it lost its lease meanwhile, it
// is the first to miss a leader, and would win again. raft's own election remains.
func (h *Handover) yields() bool {
	h.restraint.Lock()
	defer h.restraint.Unlock()
	return h.restraint.urgent.HasAttempted(time.Now().Add(-(deafElections + 1) * h.ElectionTimeout))
}
