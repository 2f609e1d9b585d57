package logloss

import (
	"context"
	"time"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A cluster that goes on with the state of one server (state.Recovery) begins without a majority of the
// servers, so another part of the old cluster may still serve, or may have been recovered, too. A server
// takes part in one cluster only. So when a majority of the servers of the old cluster, and of the configured
// ones, takes part in this one, no other can have one, and an expiry time later no node trusts in another.
// Until then no node is served or fenced.

// noteMajority records when a majority of the servers first took part.
func (t *Doubt) noteMajority() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.majority.IsZero() {
		t.majority = time.Now()
	}
}

// IsIncomplete reports whether this is a recovered cluster that must not serve nodes yet.
func (t *Doubt) IsIncomplete(s *state.State) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(s.Doubt().FormerServers) > 0 && (t.majority.IsZero() || time.Since(t.majority) <= tenure.LongestExpiry(t.Cluster(), s))
}

// excuseSilence keeps a master that serves no node from expiring one that an earlier master has logged in.
func (t *Doubt) excuseSilence() {
	incomplete := false
	t.View(func(s *state.State) { incomplete = t.IsIncomplete(s) })
	if incomplete {
		t.Beats.RestartTimers()
	}
}

// spareServers ends the fences of lock servers that have come to take part since the recovery, and have found
// that nothing uses locks on their machines.
func (t *Doubt) spareServers(ctx context.Context) error {
	var spared []member.NodeID
	t.View(func(s *state.State) {
		if !s.Doubt().Former || t.IsIncomplete(s) {
			return
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, l := range s.Members().Pending() {
			if t.answering[l.Node] && !t.daemons[l.Node] && !s.UsesLocks(l.Node) {
				spared = append(spared, l)
			}
		}
	})
	for _, l := range spared {
		const by = "the machine itself: it takes part as a lock server, and nothing there uses locks"
		if _, err := t.Do(ctx, state.FenceSucceeded{Term: t.Number, NodeID: l, By: by}); err != nil {
			return err
		}
		t.Log.Info("lock server takes part, its machine is not fenced", "node", l.Node)
	}
	return nil
}
