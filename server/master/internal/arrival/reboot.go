package arrival

import (
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// Replaces returns the incarnation that a login from address may replace because its machine has booted since, 0 if
// there is none.
func (a *Arrivals) Replaces(req member.LoginRequest, address string) uint64 {
	var n member.Node
	var sessions []member.Session
	sameMachine := false
	a.View(func(s *state.State) {
		n, _ = s.Members().Node(req.Node)
		for x := range s.Members().SessionsOf(req.Node) {
			// What an earlier lock server may still do, the replicated log prevents.
			if !x.Flags.Has(member.Server) && x.Program.Daemon == 0 {
				sessions = append(sessions, *x)
			}
		}
		claimed := req
		claimed.Replaces = n.Incarnation // a first attempt does not know it yet
		_, sameMachine = s.Members().Rebooted(claimed)
	})

	lives := n.State == member.LoggedIn || n.State == member.Expired
	if !lives {
		return 0
	}
	if sameBoot := n.BootID == req.BootID && !member.OtherMachine(n.Hardware, req.Hardware); sameBoot {
		if n.State == member.Expired {
			a.claims.recordSameBoot(n.Name)
		}
		return 0
	}
	c := a.claims.record(a.Log, &n, &req, address, sameMachine, a.Beats.LastMessage(sessions))
	if sameMachine && c.sparedUntil.IsZero() {
		a.claims.spare(n.Name, a.LongestExpiry())
	}
	if c.Conflict != NoConflict || !a.Settings.TrustReboot || !a.locksLost(&n, sessions, c.first) {
		return 0
	}
	return req.Replaces
}

// locksLost reports whether an incarnation has lost its locks by its own clock. claimed is
// since when another boot of the node wants to log in.
func (a *Arrivals) locksLost(n *member.Node, sessions []member.Session, claimed time.Time) bool {
	limit := time.Duration(0)
	for i := range sessions {
		limit = max(limit, timing.LostSilence(a.AllowedSilence(&sessions[i])))
	}
	if n.State == member.Expired {
		// Silence expires a node after its own deadline only. From the expiry of a live one on its heartbeats are
		// not acknowledged.
		return !n.Fence.Alive || time.Since(claimed) >= limit
	}

	for _, x := range sessions {
		// A session that this master has not looked at yet counts as heard of just now. During a stall of this server
		// the node's clock may have stood still, too.
		at, known := a.Beats.LastHeard(x.Number)
		if !known || min(time.Since(at), a.Beats.SteadyFor()) < limit {
			return false
		}
	}
	return true
}

// ReturnGrace is how long the fence of a machine that is back waits for the login that proves
// its reboot.
const ReturnGrace = 3 * time.Second
