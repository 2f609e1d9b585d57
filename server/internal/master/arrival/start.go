package arrival

import (
	"slices"
	"sync/atomic"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Arrivals knows which machines are on their way back, after a start of the whole cluster or a reboot. Expiry and
// fencing both wait for them.
type Arrivals struct {
	*tenure.Tenure
	// masterSeen is when this server had last seen a master before the term, zero if it has seen none since its start.
	masterSeen time.Time
	// firstTerm is that of the first leader after the last outage. It may have failed before it gave the nodes their time.
	firstTerm uint64
	// stayedUp: the state has the login of this server from the present boot of its machine, and no shutdown since. It is
	// false if that is unknown, as with fence_servers = "no".
	stayedUp bool
	// predecessor is the master before this one, "" if the whole cluster has started since. It is not awaited: it was back.
	predecessor string
	// heardEarlier is true for the nodes that an earlier master has heard since the start. It does not change after the takeover.
	heardEarlier map[string]bool
	// firstBack is when NodesBack first found a session, nil before.
	firstBack atomic.Pointer[time.Time]
	claims    claims
	boots     boots
}

// New returns the arrivals of a term. masterSeen is when this server last saw a master, zero if it has seen none.
func New(t *tenure.Tenure, masterSeen time.Time) *Arrivals {
	return &Arrivals{
		Tenure: t, masterSeen: masterSeen, claims: claims{byNode: map[string]Claim{}, sameBoot: map[string]time.Time{}},
		boots: boots{called: map[state.Machine]time.Time{}},
	}
}

// Begin returns how long nodes have to come back. The takeover calls it with the state before the term.
func (a *Arrivals) Begin(s *state.State, firstTerm uint64, stayedUp bool) time.Duration {
	a.firstTerm, a.stayedUp = firstTerm, stayedUp
	await := a.timeToReturn(s)
	if await == 0 {
		a.predecessor = s.Master()
	}
	return await
}

// timeToReturn returns how long nodes have to come back before they are fenced, 0 unless the
// whole cluster has just started: this server, which is about to be master, has seen none
// since its own start, or for so long that every node may have lost its locks. While a doubt is
// open each change of masters takes that long, so only the doubt's first master gives them time, or one that has
// started since, unless it is known that only its process has crashed.
// A cluster that was recovered from one server gives none.
func (a *Arrivals) timeToReturn(s *state.State) time.Duration {
	seen, d := a.masterSeen, s.Doubt()
	if d.Former {
		return 0 // every node is expired, and none of them is spared
	}
	inherited := d.Opened != 0 && d.Term <= s.Term()
	if inherited && a.stayedUp {
		return 0
	}
	firstFailed := s.Term() < a.firstTerm && a.firstTerm < a.Number
	if d.Opened <= s.Term() && !seen.IsZero() && (d.Open() || !firstFailed && a.Began.Sub(seen) <= tenure.LongestExpiry(a.Cluster(), s)) {
		return 0
	}
	return a.Cluster().Lock.FenceStartDelay
}

// Awaited returns the nodes that are not fenced yet because they have time to come back after
// a start of the whole cluster: they have given no sign of life since, and neither their own
// login nor a request of a living session waits for their fence. For a node that was expired before, see
// resumesAtStart.
func (a *Arrivals) Awaited(s *state.State) map[string]bool {
	if s.ReturnBy() == 0 {
		return nil
	}
	awaited := map[string]bool{}
	back := a.NodesBack(s)
	for _, n := range s.Members().Nodes() {
		if n.State == member.Expired && (n.Fence.Operator != "" || resumesAtStart(&n.Fence, back, s.Doubt().Open())) {
			continue
		}
		if _, runs := s.Doubt().AheadOf(n.Name); runs {
			continue
		}
		wasBack := n.Name == a.predecessor || a.heardEarlier[n.Name]
		if n.Awaited && !wasBack && !s.Unfenced(n.Name) && !a.needsFence(n.Name) {
			awaited[n.Name] = true
		}
	}
	for _, x := range s.Members().Sessions() {
		if !x.Expired && a.Beats.IsHeard(x.Number) {
			delete(awaited, x.Node)
		}
	}

	if len(awaited) > 0 {
		heard := func(session uint64) bool {
			if x, _ := s.Members().Session(session); x.Program.Daemon != 0 {
				session = x.Program.Daemon
			}
			return a.Beats.IsHeard(session)
		}
		for _, node := range s.WaitedFor(heard) {
			delete(awaited, node)
		}
	}
	return awaited
}

// resumesAtStart reports whether a pending fence does not wait for its machine to boot. After an agent has succeeded,
// only the rest of the fence powers the machine on. After one was interrupted, it may be off or booting, so the fence
// resumes when other nodes are back. So does any fence in a doubt: requests then do not reach the state, and cannot name
// the nodes that they wait for.
func resumesAtStart(f *member.Fence, nodesBack, inDoubt bool) bool {
	return nodesBack && inDoubt || slices.ContainsFunc(f.Attempts, func(a member.Attempt) bool {
		interrupted := a.Open || a.Outcome == member.OutcomeCut || a.Outcome == string(fence.OutcomeCancelled)
		return fence.Outcome(a.Outcome).OK() || interrupted && nodesBack
	})
}

// NodesBack reports whether a session that uses locks came more than ReturnGrace ago. Machines that boot together come
// back together, so the others get that moment.
func (a *Arrivals) NodesBack(s *state.State) bool {
	uses := func(x member.Session) bool {
		return !x.Expired && !x.Flags.Has(member.Server) && a.Beats.IsHeard(x.Number)
	}
	if !slices.ContainsFunc(s.Members().Sessions(), uses) {
		return false
	}
	now := time.Now()
	a.firstBack.CompareAndSwap(nil, &now)
	return now.Sub(*a.firstBack.Load()) > ReturnGrace
}
