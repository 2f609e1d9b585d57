package succession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
)

// This file decides every handover. Other code only finds a cause, names the servers that would not cure it, and carries
// the decision out.

// Handover is what a leader does when another server should lead.
type Handover struct {
	*Local
	probes *Probes

	// Transfer holds commands back while a successor catches up.
	Transfer      Transfer
	restraint     restraint
	steppingAside atomic.Bool // stepAside runs
	// missesNodes is nil until WatchNodes.
	missesNodes atomic.Pointer[func() bool]
}

// Cause is why a leader should hand over: a plan, or harm that is happening.
type Cause struct {
	// final: this server cannot stay in any case. All other causes are bounded by election.Restraint.
	final bool
	// urgent: staying costs the master or a machine. Otherwise requests only wait, which is better than a worse master.
	urgent bool
}

var (
	// Leaving: this server stops, is removed or is to be fenced, or its disk is full or hangs.
	Leaving = Cause{final: true, urgent: true}
	// SilentNodes: nodes that are logged in cannot reach this server, and are about to be fenced.
	SilentNodes = Cause{urgent: true}
	// BlockedWork: nodes cannot open new connections to this server, a write has stalled, or a fence has failed.
	BlockedWork = Cause{}
)

// ErrBehind: another server will be able to take over, but is not yet.
var ErrBehind = errors.New("successor behind")

// FindSuccessor returns the best server that can take over at once from this one, which leads.
func (h *Handover) FindSuccessor(l Leadership, why Cause, avoid []string) (PeerStatus, error) {
	if !l.Leading {
		return PeerStatus{}, ErrNotLeader
	}

	committed, ports := h.Raft.CommitIndex(), h.probes.ReachView(l)
	var fit []PeerStatus
	var behind, unfit error
	for _, p := range h.PeerStatus(l) {
		switch {
		case slices.Contains(avoid, p.Name) || !h.MayStand(p):
		case ports.IsUnreachable(p.Name):
			unfit = fmt.Errorf("the client port of server %s is unreachable", p.Name)
		case !why.urgent && h.isWorse(p.Name, ports):
			unfit = fmt.Errorf("server %s is slower or harder to reach than this one", p.Name)
		case p.MatchIndex < committed || !h.HasCaughtUp(p.Applied): // it would take long to serve
			behind = fmt.Errorf("%w: server %s has not applied all %d entries yet", ErrBehind, p.Name, committed)
		default:
			fit = append(fit, p)
		}
	}
	if len(fit) == 0 {
		absent := fmt.Errorf("no other server has answered within %v and holds all %d entries", h.TransferContact, committed)
		return PeerStatus{}, fmt.Errorf("%w: %w", ErrTransferRefused, cmp.Or(behind, unfit, absent))
	}

	// One that cannot ask for votes would only depose this leader.
	fit = prefer(fit, ports.IsElectable)
	fit = prefer(fit, h.wouldStay)
	return slices.MinFunc(fit, func(a, b PeerStatus) int {
		return cmp.Or(cmp.Compare(len(ports.Failing(a.Name)), len(ports.Failing(b.Name))), cmp.Compare(b.MatchIndex, a.MatchIndex))
	}), nil
}

// prefer returns the servers that have a quality, or all of them if none has.
func prefer(servers []PeerStatus, has func(server string) bool) []PeerStatus {
	better := slices.DeleteFunc(slices.Clone(servers), func(p PeerStatus) bool { return !has(p.Name) })
	if len(better) == 0 {
		return servers
	}
	return better
}

// MayStand reports whether another server could stand for election now.
func (h *Handover) MayStand(p PeerStatus) bool {
	answers := p.LastContact >= 0 && p.LastContact < h.TransferContact+h.roundTrip(p.Name)
	return answers && p.Voter && !p.Self && !p.Doubtful && !p.Hung && !p.Space.Full()
}

// isWorse reports whether a server is known to be a worse master than this one.
func (h *Handover) isWorse(server string, ports election.ReachView) bool {
	failing := ports.Failing(server)
	hostsNode := h.Node != nil && h.Node()
	strandsNode := hostsNode && slices.Contains(failing, h.Server)
	harderToReach := len(failing) > len(ports.Failing(h.Server))
	stall := timing.StepAside(h.Pace.Expiry())
	slower := h.Latencies()[server].Disk >= stall && h.Pace.Sync() < stall
	return strandsNode || harderToReach || slower || !ports.IsElectable(server)
}

// wouldStay reports whether a successor would keep the leadership. One that is to be removed, or that is slow, would
// soon lose it again.
func (h *Handover) wouldStay(server string) bool {
	known := h.Latencies()[server]
	return h.Configured(server) && max(h.Transport.Latency(server), known.Disk+known.Network) < timing.StepAside(h.Pace.Expiry())
}

// allBut returns the servers that are not among the given ones.
func (h *Handover) allBut(l Leadership, servers []string) (others []string) {
	for _, p := range h.PeerStatus(l) {
		if !slices.Contains(servers, p.Name) {
			others = append(others, p.Name)
		}
	}
	return others
}

// restraint bounds urgent handovers and the others separately, so that stalls cannot use up those that save a machine.
type restraint struct {
	sync.Mutex
	urgent, other election.Restraint
}

// MayHandOver reports whether a handover may begin now, and counts it if so.
func (h *Handover) MayHandOver(why Cause) bool {
	if why.final {
		return true
	}
	h.restraint.Lock()
	defer h.restraint.Unlock()
	if why.urgent {
		return h.restraint.urgent.Attempt(time.Now(), h.Pace.Expiry())
	}
	return h.restraint.other.Attempt(time.Now(), h.Pace.Expiry())
}

// OfferLeadership hands leadership to a server that may be able to do work which has failed here. It is like
// TransferLeadership, but also returns ErrTransferRefused if that server is known to be worse in other ways, or if this one has
// handed over too often lately.
func (h *Handover) OfferLeadership(ctx context.Context, server string) error {
	l := h.LeadershipNow()
	// Under load a chosen server is mostly a little behind. The handover holds commands back until it has all.
	if _, err := h.FindSuccessor(l, BlockedWork, h.allBut(l, []string{server})); err != nil && !errors.Is(err, ErrBehind) {
		return err
	}
	if !h.Transfer.isIdleFor(h.ElectionTimeout) || !h.MayHandOver(BlockedWork) {
		return fmt.Errorf("%w: this server has handed over too often lately", ErrTransferRefused)
	}
	return h.handOver(ctx, l.Term, server, 0, h.ElectionTimeout)
}
