package arrival

import (
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Replaces returns the incarnation that a login from address may replace because its machine has booted since, 0 if
// there is none.
func (a *Arrivals) Replaces(req member.LoginRequest, address string) uint64 {
	var n member.Node
	var sessions []member.Session
	sameMachine, isPhysical := false, false
	a.View(func(s *state.State) {
		n, _ = s.Members().Node(req.Node)
		isPhysical = n.IsPhysical() && names.IsPhysical(req.Hardware)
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
	cluster := a.clusterBoot()
	c := a.claims.record(a.Log, &n, &req, address, a.whyNoProof(cluster.Follows(n.Name, n.BootID), isPhysical), sameMachine, a.Beats.LastMessage(sessions))
	if sameMachine && c.sparedUntil.IsZero() {
		a.claims.spare(n.Name, a.LongestExpiry())
	}
	// Machines that have outlasted the boot of the cluster need time to show that.
	hasListened := isPhysical || a.Beats.SteadyFor() >= timing.LostSilence(a.Settings.Expiry)
	if c.Conflict != NoConflict || c.NoProof != "" || !hasListened || !a.locksLost(&n, sessions, c.first) {
		return 0
	}
	return req.Replaces
}

// WhyNoProof returns why another boot of the described machine does not prove that the earlier one has ended, "" if it does. It is for
// a boot that has been heard since the last boot of the whole cluster.
func (a *Arrivals) WhyNoProof(hardware string) string {
	return a.whyNoProof(false, names.IsPhysical(hardware))
}

// WhyNoProofFor is WhyNoProof for the present incarnation of a node. Call it in the View that s is from.
func (a *Arrivals) WhyNoProofFor(s *state.State, node string) string {
	n, _ := s.Members().Node(node)
	if a.Settings.TrustReboot && !s.Members().RebootProves(node) {
		return "it has used a container or its hardware is unknown"
	}
	a.boots.mu.Lock()
	defer a.boots.mu.Unlock()
	return a.whyNoProof(a.boots.cluster.Follows(node, n.BootID), n.IsPhysical())
}

// whyNoProof is the rule for reboots. clusterBooted says that the whole cluster has booted since the earlier boot was last heard.
func (a *Arrivals) whyNoProof(clusterBooted, isPhysical bool) string {
	switch {
	case !a.Settings.TrustReboot:
		return `trust_reboot is "no"`
	case !clusterBooted && !isPhysical:
		return "it is not known to be a physical machine, so it may run twice"
	}
	return ""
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
