package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/replica/internal/reach"
)

// This file decides every handover. Other code only finds a cause, names the servers that would not cure it, and carries
// the decision out.

// cause is why a leader should hand over: a plan, or harm that is happening.
type cause struct {
	// final: this server cannot stay in any case. All other causes are bounded by reach.Restraint.
	final bool
	// urgent: staying costs the master or a machine. Otherwise requests only wait, which is better than a worse master.
	urgent bool
}

var (
	// leaving: this server stops, is removed or is to be fenced, or its disk is full.
	leaving = cause{final: true, urgent: true}
	// silentNodes: nodes that are logged in cannot reach this server, and are about to be fenced.
	silentNodes = cause{urgent: true}
	// blockedWork: nodes cannot open new connections to this server, a write has stalled, or a fence has failed.
	blockedWork = cause{}
)

// errBehind: another server will be able to take over, but is not yet.
var errBehind = errors.New("successor behind")

// findSuccessor returns the best server that can take over at once from this one, which leads.
func (r *Replica) findSuccessor(l Leadership, why cause, avoid []string) (PeerStatus, error) {
	if !l.Leading {
		return PeerStatus{}, ErrNotLeader
	}

	committed, ports := r.raft.CommitIndex(), r.reachView(l)
	var fit []PeerStatus
	var behind, unfit error
	for _, p := range r.peerStatus(l) {
		switch {
		case slices.Contains(avoid, p.Name) || !r.mayStand(p):
		case ports.IsUnreachable(p.Name):
			unfit = fmt.Errorf("the client port of server %s is unreachable", p.Name)
		case !why.urgent && r.isWorse(p.Name, ports):
			unfit = fmt.Errorf("server %s is slower or harder to reach than this one", p.Name)
		case p.MatchIndex < committed || !r.hasCaughtUp(p.Applied): // it would take long to serve
			behind = fmt.Errorf("%w: server %s has not applied all %d entries yet", errBehind, p.Name, committed)
		default:
			fit = append(fit, p)
		}
	}
	if len(fit) == 0 {
		absent := fmt.Errorf("no other server has answered within %v and holds all %d entries", r.cfg.TransferContact, committed)
		return PeerStatus{}, fmt.Errorf("%w: %w", ErrTransferRefused, cmp.Or(behind, unfit, absent))
	}

	// One that cannot ask for votes would only depose this leader.
	fit = prefer(fit, ports.IsElectable)
	fit = prefer(fit, r.wouldStay)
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

// mayStand reports whether another server could stand for election now.
func (r *Replica) mayStand(p PeerStatus) bool {
	answers := p.LastContact >= 0 && p.LastContact < r.cfg.TransferContact+r.roundTrip(p.Name)
	return answers && p.Voter && !p.Self && !p.Doubtful && !p.Space.Full()
}

// isWorse reports whether a server is known to be a worse master than this one.
func (r *Replica) isWorse(server string, ports reach.View) bool {
	failing := ports.Failing(server)
	hostsNode := r.cfg.Node != nil && r.cfg.Node()
	strandsNode := hostsNode && slices.Contains(failing, r.cfg.Server)
	harderToReach := len(failing) > len(ports.Failing(r.cfg.Server))
	stall := timing.StepAside(r.pace.Expiry())
	slower := r.Latencies()[server].Disk >= stall && r.pace.Sync() < stall
	return strandsNode || harderToReach || slower || !ports.IsElectable(server)
}

// wouldStay reports whether a successor would keep the leadership. One that is to be removed, or that is slow, would
// soon lose it again.
func (r *Replica) wouldStay(server string) bool {
	known := r.Latencies()[server]
	return r.Configured(server) && max(r.transport.Latency(server), known.Disk+known.Network) < timing.StepAside(r.pace.Expiry())
}

// allBut returns the servers that are not among the given ones.
func (r *Replica) allBut(l Leadership, servers []string) (others []string) {
	for _, p := range r.peerStatus(l) {
		if !slices.Contains(servers, p.Name) {
			others = append(others, p.Name)
		}
	}
	return others
}

// restraint bounds urgent handovers and the others separately, so that stalls cannot use up those that save a machine.
type restraint struct {
	sync.Mutex
	urgent, other reach.Restraint
}

// mayHandOver reports whether a handover may begin now, and counts it if so.
func (r *Replica) mayHandOver(why cause) bool {
	if why.final {
		return true
	}
	r.restraint.Lock()
	defer r.restraint.Unlock()
	if why.urgent {
		return r.restraint.urgent.Attempt(time.Now(), r.pace.Expiry())
	}
	return r.restraint.other.Attempt(time.Now(), r.pace.Expiry())
}

// OfferLeadership hands leadership to a server that may be able to do work which has failed here. It is like
// TransferLeadership, but also returns ErrTransferRefused if that server is known to be worse in other ways, or if this one has
// handed over too often lately.
func (r *Replica) OfferLeadership(ctx context.Context, server string) error {
	l := r.leadershipNow()
	// Under load a chosen server is mostly a little behind. The handover holds commands back until it has all.
	if _, err := r.findSuccessor(l, blockedWork, r.allBut(l, []string{server})); err != nil && !errors.Is(err, errBehind) {
		return err
	}
	if !r.transfer.isIdleFor(r.cfg.ElectionTimeout) || !r.mayHandOver(blockedWork) {
		return fmt.Errorf("%w: this server has handed over too often lately", ErrTransferRefused)
	}
	return r.handOver(ctx, l.Term, server, 0, r.cfg.ElectionTimeout)
}
