package tenure

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// ContactLimit is how long after its last sign of life a lock server counts as reachable, for
// displays and for a fence that need not begin at once.
const ContactLimit = 3 * time.Second

// contactPoll is the pause between two looks at the contacts of the other servers.
const contactPoll = 20 * time.Millisecond

// storeLimit is enough for the slowest disk that works to finish one write and make another.
const storeLimit = 2 * replica.HungAfter

// ServersAway returns the lock servers that do not count for the quorum although they may have
// answered a moment ago: they have logged out, or a fence agent is cutting them off.
func ServersAway(s *state.State) []string {
	away := slices.Clone(s.ServersLeft())
	for _, n := range s.Members().Nodes() {
		if k := len(n.Fence.Attempts); n.State == member.Expired && k > 0 && n.Fence.Attempts[k-1].Open {
			away = append(away, n.Name)
		}
	}
	return away
}

// QuorumWithout counts the servers that were heard of within a time. One that must catch up first does not count.
func QuorumWithout(s replica.Status, node string, away []string, within time.Duration) bool {
	isServer := slices.ContainsFunc(s.Peers, func(p replica.PeerStatus) bool { return p.Voter && p.Name == node })
	return !isServer || SpareServers(s, append(slices.Clone(away), node), within) >= 0
}

// SpareServers returns how many of the servers that count may fail before the others have no quorum, less
// than 0 if they have none now. Those that are away do not count.
func SpareServers(s replica.Status, away []string, within time.Duration) int {
	voters, reachable := 0, 0
	for _, p := range s.Peers {
		if !p.Voter {
			continue
		}
		voters++
		answers := p.Self || p.LastContact >= 0 && p.LastContact < within
		if answers && !slices.Contains(away, p.Name) && !p.MustCatchUp() && !p.Space.Full() {
			reachable++
		}
	}
	return reachable - (voters/2 + 1)
}

// ConfirmQuorumWithout reports whether the other lock servers have a quorum without the given
// one, by what they have answered since the call: one that failed a moment ago does not count.
// Those called others do not count. It waits for those that were heard of lately, up to ContactLimit.
// The caller has begun a departure, which ends when the state knows that the server is away.
func (r Reader) ConfirmQuorumWithout(ctx context.Context, node string, others ...string) bool {
	var away []string
	r.View(func(s *state.State) { away = append(ServersAway(s), others...) })
	for began := time.Now(); ; {
		s := r.Servers()
		if QuorumWithout(s, node, away, time.Since(began)) {
			return true
		}
		if hopeless := !QuorumWithout(s, node, away, ContactLimit); hopeless || !timing.Sleep(ctx, contactPoll) {
			return false
		}
	}
}

// AwaitStoredWithout waits until a quorum without the given machine has stored all that is committed at the call. Only that shows
// that their disks work now. It returns false if ctx ends, after storeLimit, or as soon as too few servers count.
// The caller has begun a departure.
func (r Reader) AwaitStoredWithout(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, storeLimit)
	defer cancel()
	var away []string
	r.View(func(s *state.State) { away = ServersAway(s) })
	for committed := r.Servers().CommitIndex; ; {
		s := r.Servers()
		unproven := slices.Clone(away)
		for _, p := range s.Peers {
			if !p.Self && p.MatchIndex < committed {
				unproven = append(unproven, p.Name)
			}
		}
		if QuorumWithout(s, node, unproven, ContactLimit) {
			return true
		}
		if hopeless := !QuorumWithout(s, node, away, ContactLimit); hopeless || !timing.Sleep(ctx, contactPoll) {
			return false
		}
	}
}

// Departure has one element while a lock server logs out or is about to be cut off, and room for no more.
type Departure chan struct{}

// Begin waits until no other lock server is logging out or about to be cut off: two of
// them must not count on each other. End follows. The error is ctx's.
func (d Departure) Begin(ctx context.Context) error {
	select {
	case d <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// End lets the next server depart.
func (d Departure) End() { <-d }
