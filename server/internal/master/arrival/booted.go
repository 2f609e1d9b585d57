package arrival

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// A virtual machine that seems to have rebooted may be a copy, beside a first instance that is cut off. That is ruled out only
// if the whole cluster has lost its power: every lock server that answers has booted, and no machine is heard from an earlier boot.
// Machines that stay away cannot be asked, and waiting for them would block a cluster in which one stays off.

// boots is what a term knows about the boots of the machines.
type boots struct {
	mu sync.Mutex
	// cluster begins as the state's record. Below the level for that, only the first master after the boot has one.
	cluster state.ClusterBoot
	// called has the time of the newest call from each node's boot in the state. Hardware is not set.
	called map[state.Machine]time.Time
}

// FindBoot reports whether the whole cluster has booted since the last master served. The takeover calls it with the state before
// the term, and with the lock servers after a majority of them has answered.
func (a *Arrivals) FindBoot(s *state.State, servers []replica.PeerStatus) bool {
	b := s.ClusterBoot()
	booted := s.Term() > 0 && !hasSurvivor(servers, s.Term())
	if booted {
		b = s.BootNow()
	}
	a.boots.mu.Lock()
	defer a.boots.mu.Unlock()
	a.boots.cluster = b
	return booted
}

// hasSurvivor reports whether a lock server has answered whose machine may have run since a term.
func hasSurvivor(servers []replica.PeerStatus, term uint64) bool {
	return slices.ContainsFunc(servers, func(p replica.PeerStatus) bool {
		hasAnswered := p.Self || p.LastContact >= 0
		return hasAnswered && p.Boot.FirstTerm <= term
	})
}

// NoteCall records that a call has come from a boot of a node, whether or not it is accepted.
func (a *Arrivals) NoteCall(node, bootID string) {
	var isCurrent bool
	a.View(func(s *state.State) {
		n, _ := s.Members().Node(node)
		isCurrent = bootID != "" && n.BootID == bootID
	})
	a.boots.mu.Lock()
	defer a.boots.mu.Unlock()
	if a.boots.cluster.Follows(node, bootID) {
		a.refuteBoot(node)
	}
	if isCurrent {
		a.boots.called[state.Machine{Node: node, BootID: bootID}] = time.Now()
	}
}

// refuteBoot is for a machine that has outlasted the boot of the cluster. The caller holds mu.
func (a *Arrivals) refuteBoot(survivor string) {
	a.boots.cluster = state.ClusterBoot{}
	a.Log.Warn("a machine has not booted with the cluster, so the reboot of a virtual machine proves nothing", "node", survivor)
}

// LastSign returns when a boot of a node last called or its lock server last answered, zero if neither has lately.
func (a *Arrivals) LastSign(node, bootID string) time.Time {
	a.boots.mu.Lock()
	at := a.boots.called[state.Machine{Node: node, BootID: bootID}]
	a.boots.mu.Unlock()
	now := time.Now()
	for _, p := range a.Servers().Peers {
		if p.Name == node && p.LastContact >= 0 && p.Boot.Is(bootID) && now.Add(-p.LastContact).After(at) {
			at = now.Add(-p.LastContact)
		}
	}
	return at
}

// clusterBoot returns the boot of the whole cluster, after a look at the lock servers.
func (a *Arrivals) clusterBoot() state.ClusterBoot {
	servers := a.Servers().Peers
	a.boots.mu.Lock()
	defer a.boots.mu.Unlock()
	for i := range servers {
		if b := &a.boots.cluster; b.Term != 0 && hasSurvivor(servers[i:i+1], b.Term) {
			a.refuteBoot(servers[i].Name)
		}
	}
	return a.boots.cluster
}

// WatchBoots tells later masters when the boot of the whole cluster is refuted, and forgets old calls, until ctx ends.
func (a *Arrivals) WatchBoots(ctx context.Context) error {
	for timing.Sleep(ctx, a.LookPeriod()) {
		a.boots.mu.Lock()
		maps.DeleteFunc(a.boots.called, func(_ state.Machine, at time.Time) bool { return time.Since(at) > claimLogPeriod })
		a.boots.mu.Unlock()

		var isRecorded bool
		a.View(func(s *state.State) { isRecorded = s.ClusterBoot().Term != 0 })
		if !isRecorded || a.clusterBoot().Term != 0 {
			continue
		}
		if _, err := a.Do(ctx, state.RefuteBoot{Term: a.Number}); err != nil {
			return err
		}
	}
	return nil
}
