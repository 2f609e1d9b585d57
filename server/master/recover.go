package master

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// A cluster that goes on with the state of one server (state.Recovery) begins without a majority of the
// servers, so another part of the old cluster may still serve, or may have been recovered, too. A server
// takes part in one cluster only. So when a majority of the servers of the old cluster, and of the configured
// ones, takes part in this one, no other can have one, and an expiry time later no node trusts in another.
// Until then no node is served or fenced.

// blockedByRecovery is a reason of fenceBlocked.
const blockedByRecovery = "the recovered cluster needs a majority of the lock servers first"

// noteMajority records when a majority of the servers first took part.
func (d *doubt) noteMajority() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.majority.IsZero() {
		d.majority = time.Now()
	}
}

// isIncomplete reports whether this is a recovered cluster that must not serve nodes yet.
func (t *term) isIncomplete(s *state.State) bool {
	t.doubt.mu.Lock()
	defer t.doubt.mu.Unlock()
	return len(s.Doubt().FormerServers) > 0 && (t.doubt.majority.IsZero() || time.Since(t.doubt.majority) <= t.m.longestExpiry(s))
}

// waitingForMajority is WaitingForDoubt for an incomplete cluster.
func (t *term) waitingForMajority(s *state.State) string {
	t.doubt.mu.Lock()
	since := t.doubt.majority
	t.doubt.mu.Unlock()
	if since.IsZero() {
		return "the cluster was recovered from one server, so no node is served before a majority of the lock servers has joined; " +
			"start the others with empty data directories"
	}
	left := t.m.longestExpiry(s) - time.Since(since)
	return fmt.Sprintf("the recovered cluster has a majority of the lock servers, and continues in %v, when no node relies on the old one", max(left, 0).Round(time.Second))
}

// Incomplete reports whether this server is the master of a recovered cluster that must not serve nodes
// yet.
func (m *Master) Incomplete() (incomplete bool) {
	if t := m.serving.Load(); t != nil {
		m.cfg.Machine.View(func(s *state.State) { incomplete = t.isIncomplete(s) })
	}
	return incomplete
}

// spareServers ends the fences of lock servers that have come to take part since the recovery, and have found
// that nothing uses locks on their machines.
func (t *term) spareServers(ctx context.Context) error {
	var spared []member.NodeID
	t.m.cfg.Machine.View(func(s *state.State) {
		if !s.Doubt().Former || t.isIncomplete(s) {
			return
		}
		t.doubt.mu.Lock()
		defer t.doubt.mu.Unlock()
		for _, l := range s.Members().Pending() {
			if t.doubt.answering[l.Node] && !t.doubt.daemons[l.Node] && !s.UsesLocks(l.Node) {
				spared = append(spared, l)
			}
		}
	})
	for _, l := range spared {
		const by = "the machine itself: it takes part as a lock server, and nothing there uses locks"
		if _, err := t.do(ctx, state.FenceSucceeded{Term: t.number, NodeID: l, By: by}); err != nil {
			return err
		}
		t.log.Info("lock server takes part, its machine is not fenced", "node", l.Node)
	}
	return nil
}
