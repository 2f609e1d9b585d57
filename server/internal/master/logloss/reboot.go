package logloss

import (
	"context"
	"time"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// The boot that is ahead ran before and after the loss. So another boot of its hardware that reaches this master is a later one,
// unless it is a copy of a virtual machine.

// claimReboot is for another boot of a machine that is ahead. That ends the wait once the first one has made no call for so long
// that it has given up its locks.
func (t *Doubt) claimReboot(ctx context.Context, m state.Machine) (rebooted bool, err error) {
	if t.arrivals.WhyNoProof(m.Hardware) != "" {
		return false, nil
	}
	if err := t.judging.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer t.judging.Release(1)
	t.mu.Lock()
	r, refused := t.refused[m.Node]
	if refused && r.claimed.IsZero() {
		r.claimed = time.Now()
		t.refused[m.Node] = r
	}
	t.mu.Unlock()
	if !refused { // another claim was faster, or this master has not looked yet
		t.View(func(s *state.State) { rebooted = !t.IsAhead(s, m.Node) })
		return rebooted, nil
	}
	if time.Since(r.heard) <= max(t.LongestExpiry(), r.expiry) {
		return false, nil
	}

	recorded := false
	t.View(func(s *state.State) {
		_, recorded = s.Doubt().AheadOf(m.Node)
		if n, _ := s.Members().Node(m.Node); n.BootID != m.BootID {
			t.endAcks(s, m.Node) // the login of the new boot is going to end them
		}
	})
	if recorded {
		if _, err := t.Do(t.Ctx, state.AheadRebooted{Term: t.Number, Machine: m}); err != nil {
			return false, err
		}
	}
	t.View(func(s *state.State) {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.unrecorded, m.Node)
		t.endRefusal(s, m.Node)
	})
	t.Log.Warn("node that had seen lost log entries has rebooted", "node", m.Node)
	return true, nil
}

// isRebooting reports whether another boot waits for claimReboot, and is expected to succeed. Its expiry would cost a second reset.
func (r *refusal) isRebooting(longest time.Duration) bool {
	return !r.claimed.IsZero() && !r.claimed.Before(r.heard) && time.Since(r.claimed) <= 2*max(longest, r.expiry)
}

// claimForServers calls claimReboot for the lock servers that have logged in during this term from another boot than the one that is ahead.
func (t *Doubt) claimForServers(ctx context.Context) error {
	var boots []state.Machine
	t.View(func(s *state.State) {
		for _, node := range t.Ahead(s) {
			ahead, _ := t.aheadOf(s, node)
			n, _ := s.Members().Node(node)
			x, isServer := s.Members().ServerSession(node)
			boot := state.Machine{Node: node, BootID: n.BootID, Hardware: n.Hardware}
			if isServer && s.Seen(x.Number) > t.Before && !x.Flags.Has(member.Container) && ahead.IsOtherBoot(boot) {
				boots = append(boots, boot)
			}
		}
	})
	for _, boot := range boots {
		if _, err := t.claimReboot(ctx, boot); err != nil {
			return err
		}
	}
	return nil
}
