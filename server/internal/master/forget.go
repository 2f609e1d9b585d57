package master

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

const (
	// keptHosts is how many records of departed hosts stay for the operator's information.
	keptHosts = 100
	// forgetAtOnce bounds the size of one log entry.
	forgetAtOnce = 1000
	forgetPeriod = 2 * time.Second
)

// forgetHosts bounds the records of hosts that come and go under a pattern of the list unfenced.
func (t *term) forgetHosts(ctx context.Context) error {
	for timing.SleepToPoll(ctx, forgetPeriod) {
		if len(t.Cluster().Unfenced) == 0 {
			continue
		}
		var c state.ForgetHosts
		t.View(func(s *state.State) { c.Configuration = s.Configuration().Version })
		t.m.cfg.FollowConfiguration(ctx) // so that the hosts are not chosen by an older version
		t.View(func(s *state.State) { c.Hosts = surplusHosts(t.Cluster(), s) })
		if len(c.Hosts) == 0 {
			continue
		}
		if _, err := t.Do(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// surplusHosts returns the departed hosts beyond keptHosts, the oldest first. No rule for log loss needs their records: a
// leases-only cluster with a pattern always waits for the whole lease, and no other cluster waits for a host that has left.
// A restore knows as little of a forgotten host as of one that first came after the backup.
func surplusHosts(cluster *ccs.Config, s *state.State) (names []string) {
	var departed []*member.Node
	nodes := s.Members().Nodes()
	for i := range nodes {
		n := &nodes[i]
		if _, listed := cluster.Node(n.Name); !listed && cluster.IsUnfenced(n.Name) && s.InUse(n.Name) == "" {
			departed = append(departed, n)
		}
	}
	slices.SortFunc(departed, func(a, b *member.Node) int { return cmp.Compare(a.Seen, b.Seen) })
	for i := range min(len(departed)-keptHosts, forgetAtOnce) {
		names = append(names, departed[i].Name)
	}
	return names
}
