package fencing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// maxHandovers is how often one server hands over for one fence, whatever the devices and the other servers answer.
const maxHandovers = 3

// untestedTurn is how long a master retries a device that cannot be tested, once all servers have failed with it.
const untestedTurn = 3 * time.Minute

// owedRoundLimit bounds owesRound, since that fence may be blocked.
const owedRoundLimit = time.Minute

// A server's test of a dead device must not hold up the next round for a whole timeout. Its limit grows with each round, for
// devices that are only slow.
const (
	firstTestLimit = 5 * time.Second
	maxTestLimit   = 30 * time.Second
)

// pauseOrHandOver waits after a failed round, and then lets another server make the next one if that may help. A changed
// configuration ends both, since it may be what the fence needs.
func (f *Fencing) pauseOrHandOver(ctx context.Context, log *slog.Logger, l member.NodeID, round int, failedWith *ccs.Config) {
	ctx, stop := f.whileConfigured(ctx, failedWith)
	defer stop()
	pausing, cancel := context.WithTimeout(ctx, f.fencePause(round))
	defer cancel()

	stays := f.fenceBlocked(l) != "" // any master would have to wait
	if !stays {
		// A device that answers this server may only have been busy, which is not worth an election.
		stays = !f.devices.HasFailed(l) && f.askServer(pausing, f.Server, l, maxTestLimit).reach == reachYes
		f.devices.noteFailed(l)
	}
	if !stays {
		f.passOn(ctx, log, l, min(time.Duration(round+1)*firstTestLimit, maxTestLimit), pausing.Done())
	}
	<-pausing.Done()
}

// passOn offers the mastership to a server that may complete a fence which has failed here. A device that no server reaches
// causes no election, and one that fails for all of them causes one for each standby. The offer waits until due is closed.
func (f *Fencing) passOn(ctx context.Context, log *slog.Logger, l member.NodeID, testLimit time.Duration, due <-chan struct{}) {
	before := f.FenceHandovers.Load(l.Node)
	if before.Incarnation != l.Incarnation {
		before = tenure.Handovers{Incarnation: l.Incarnation, Offered: f.Server}
	}
	if before.Count >= maxHandovers {
		return
	}

	// Each server gets its turn, even if one never manages to take over.
	servers := f.fencersOf(l.Node)
	next := slices.Index(servers, before.Offered) + 1
	for _, server := range slices.Concat(servers[next:], servers[:next]) {
		if !f.mayDoBetter(ctx, server, l, testLimit) {
			continue
		}
		<-due
		if ctx.Err() != nil {
			return
		}
		if err := f.Offer(ctx, server); err != nil {
			log.Warn("fence has failed here, and another lock server cannot take over", "peer", server, "err", err)
			if !errors.Is(err, replica.ErrTransferRefused) {
				f.FenceHandovers.Store(l.Node, tenure.Handovers{Incarnation: l.Incarnation, Count: before.Count, Offered: server})
			}
			continue
		}
		f.FenceHandovers.Store(l.Node, tenure.Handovers{Incarnation: l.Incarnation, Count: before.Count + 1, Offered: f.Server})
		log.Warn("fence has failed here, so the master has handed over", "peer", server)
		return
	}
}

// mayDoBetter reports whether another server has a chance to complete a fence that this one lacks.
func (f *Fencing) mayDoBetter(ctx context.Context, server string, l member.NodeID, testLimit time.Duration) bool {
	n, _ := f.Node(server)
	expired := slices.Contains(f.expiredNodes(), server)
	if !f.Follows(server) || expired && f.mayFence(member.NodeID{Node: server, Incarnation: n.Incarnation}) {
		return false
	}
	other := f.askServer(ctx, server, l, testLimit)
	if other.reach == reachNo {
		return false
	}
	isPromising := other.reach == reachYes && !other.tried
	if expired { // it hands over again after one round; see owesRound
		return isPromising && f.askServer(ctx, f.Server, l, testLimit).reach == reachNo
	}
	if isPromising {
		return true
	}
	if own := f.askServer(ctx, f.Server, l, testLimit); own.reach != other.reach {
		return other.reach > own.reach
	}
	// Without a test, nothing shows that its attempt has only met an outage of the device.
	isDue := other.reach == reachUnknown && time.Since(f.Began) > untestedTurn
	return !other.tried || isDue
}

// mayFence reports whether this master may yet complete a fence. An offer to that machine would interrupt its agent, perhaps between off and on.
func (f *Fencing) mayFence(l member.NodeID) bool {
	return f.needsAgents(l) && !f.devices.HasFailed(l) && f.fenceBlocked(l) == ""
}

// owesRound reports whether a new master has yet to try a fence that has failed on another one. It does that even if its own
// machine is to be fenced, since all servers that reach the device may be in that position.
func (f *Fencing) owesRound(l member.NodeID) bool {
	if time.Since(f.Began) > owedRoundLimit || l.Node == f.Server || f.devices.HasFailed(l) {
		return false
	}
	n, _ := f.Node(l.Node)
	return slices.ContainsFunc(n.Fence.Attempts, func(a member.Attempt) bool {
		return !a.Open && a.Outcome != member.OutcomeCut && !fence.Outcome(a.Outcome).OK()
	})
}

// owesRounds reports whether owesRound is true of any pending fence.
func (f *Fencing) owesRounds() bool {
	var pending []member.NodeID
	f.View(func(s *state.State) { pending = slices.Clone(s.Members().Pending()) })
	return slices.ContainsFunc(pending, f.owesRound)
}

// expiredNodes returns the machines that are to be fenced. A server on one of them would hand over again.
func (f *Fencing) expiredNodes() (expired []string) {
	f.View(func(s *state.State) {
		for _, l := range s.Members().Pending() {
			expired = append(expired, l.Node)
		}
	})
	return expired
}
