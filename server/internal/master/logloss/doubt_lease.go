package logloss

import (
	"slices"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A leases-only cluster cannot fence a machine that may hold a lost lock. It waits until that lock's lease has
// run out instead. Each master waits for the whole lease, since its predecessor may have renewed it.

// outwaitLeases restarts that wait while a lost lease may still be renewed: by the old cluster after a recovery, or by
// the heartbeats of a node that is not accounted for. Such a node is expired, which ends its jobs. A session that is
// newer than the doubt renews nothing, since a node daemon kills the jobs of its earlier sessions.
func (t *Doubt) outwaitLeases() {
	if !t.Cluster().LeasesOnly() {
		return
	}
	var old []member.Session
	incomplete := false
	t.View(func(s *state.State) {
		incomplete = t.IsIncomplete(s)
		nodes := t.unaccounted(s)
		for _, x := range s.Members().Sessions() {
			if s.Doubt().Predates(x.Number) && slices.Contains(nodes, x.Node) {
				old = append(old, x)
			}
		}
		t.refuseRenewals(s, old)
	})

	heard, now := t.Beats.LastMessage(old), t.Beats.RunningTime()
	t.mu.Lock()
	if incomplete || t.leasesFrom == 0 || heard.After(t.renewed) {
		t.leasesFrom, t.renewed = now, heard
	}
	t.mu.Unlock()
}

// refuseRenewals stops acknowledging the nodes of these sessions once they have had an expiry time to report.
func (t *Doubt) refuseRenewals(s *state.State, sessions []member.Session) {
	longest := tenure.LongestExpiry(t.Cluster(), s)
	for _, x := range sessions {
		if x.Expired || !t.Beats.IsHeard(x.Number) {
			continue
		}
		if t.attached[x.Node].IsZero() {
			t.attached[x.Node] = time.Now()
		}
		if time.Since(t.attached[x.Node]) > longest {
			t.refuseUnknown(s, x.Node)
		}
	}
}

// leasesLeft returns how long a lost lease may still last. A message may be one look newer than is known.
func (t *Doubt) leasesLeft() time.Duration {
	now := t.Beats.RunningTime()
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.leasesFrom+timing.LeaseRelease(t.Cluster().Lock.ClusterLease, 0)+t.LookPeriod()-now, 0)
}

// unreported names the machines that may still run a job under a lost lock. Those that only match a pattern cannot be counted.
func (t *Doubt) unreported(s *state.State) []string {
	names := append(t.unaccounted(s), t.Cluster().Unfenced...)
	for _, n := range s.Members().Nodes() {
		if s.Doubt().MayBeReplaced(&n) || !slices.Contains(s.Doubt().Settled, n.Name) && !t.speaksForJobs(s, &n) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// speaksForJobs reports whether the report of a node covers its jobs: it must come from a node daemon.
func (t *Doubt) speaksForJobs(s *state.State, n *member.Node) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.Members().FirstSession(n.Name, func(x *member.Session) bool { return t.nodeDaemons[x.Number] }) != nil
}
