package replica

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/replica/internal/election"
)

// takeoverWrites is about how many writes, one after the other, an election and a takeover need. A leader waits at least that
// long for its own write, measured by the disks of its followers. So it stays when all disks are slow.
const takeoverWrites = 8

// stall is the write that watchLeader has found in progress at its last check.
type stall struct {
	write *time.Time
	// lasted is the sum of the planned intervals between the checks. A process that was paused does not blame its disk.
	lasted time.Duration
}

// checkStall lets a leader step aside whose write lasts too long. It is called once in each interval.
func (r *Replica) checkStall(s *stall, interval time.Duration) {
	write := r.writes.began.Load()
	if write == nil || write != s.write || r.cfg.hooks.noStallWatch {
		*s = stall{write: write}
		return
	}
	s.lasted += interval
	if l := r.leadershipNow(); l.Leading && s.lasted >= timing.StepAside(r.cfg.Expiry()) {
		r.tryStepAside(l, s.lasted, write, "write is stalled for "+time.Since(*write).Round(time.Millisecond).String())
	}
}

// stepAsideFull finds a successor for a leader that raft is about to depose because its disk is full. The followers would wait for
// their timeout. It runs on raft's main goroutine.
func (r *Replica) stepAsideFull() {
	if !r.guard.Running.Load() || !r.leads() {
		return
	}
	// A follower that has the entries sent ahead would not vote for one that lacks them.
	limit := timing.StepAside(r.cfg.Expiry())
	for began := time.Now(); r.transport.IsSendingAhead() && time.Since(began) < limit/takeoverWrites; {
		time.Sleep(transferPoll)
	}
	r.tryStepAside(r.leadershipNow(), limit, nil, "disk is full")
}

// tryStepAside begins to step aside if there is a successor, given that the leader's write takes so long. While
// that write is in progress the leader could still stay, so it first makes sure that the other disks are fast now.
func (r *Replica) tryStepAside(l Leadership, lasted time.Duration, write *time.Time, reason string) {
	why := blockedWork
	if write == nil {
		why = leaving
	}
	successor, found := r.findHealthySuccessor(l, why, lasted, nil)
	if !found || !r.inflight.beginOperation(&r.ops) {
		return
	}
	defer r.ops.done()
	if r.steppingAside.CompareAndSwap(false, true) {
		r.wg.Go(func() {
			defer r.steppingAside.Store(false)
			if write != nil {
				successor, found = r.findHealthySuccessor(l, why, lasted, r.probeDisks(l.Term, lasted/takeoverWrites))
				found = found && r.writes.began.Load() == write
			}
			if found && r.mayHandOver(why) {
				r.stepAside(l.Term, successor, reason)
			}
		})
	}
}

// findHealthySuccessor returns a server that a majority without this leader can elect in less time than its write has lasted.
// slow are servers that do not count.
func (r *Replica) findHealthySuccessor(l Leadership, why cause, lasted time.Duration, slow []string) (server string, found bool) {
	others, voters := r.transport.Others()
	var unhealthy []string
	for _, o := range others {
		c, known := r.transport.Contact(o.Name, l.Term)
		isSlow := slices.Contains(slow, o.Name) || takeoverWrites*r.transport.Latency(o.Name) > lasted
		if !known || !c.Trusted || time.Since(c.Asked) >= r.cfg.TransferContact+r.pace.RoundTrips(2) || isSlow {
			unhealthy = append(unhealthy, o.Name)
		}
	}
	if len(others)-len(unhealthy) <= voters/2 {
		return "", false
	}
	best, err := r.findSuccessor(l, why, unhealthy)
	return best.Name, err == nil
}

// probeDisks returns the voters that do not make a synced write within limit. Their earlier writes prove nothing if all disks
// have become slow since, and an election on slow disks would outlast the nodes' locks.
func (r *Replica) probeDisks(term uint64, limit time.Duration) (slow []string) {
	others, _ := r.transport.Others()
	written := make(chan string, len(others))
	for _, o := range others {
		slow = append(slow, o.Name)
		if known := r.transport.Latency(o.Name); known <= limit {
			r.wg.Go(func() {
				if r.transport.ProbeDisk(raft.ServerID(o.Name), term, known) {
					written <- o.Name
				}
			})
		}
	}
	for timeout := time.After(limit); len(slow) > 0; {
		select {
		case name := <-written:
			slow = slices.DeleteFunc(slow, func(s string) bool { return s == name })
		case <-timeout:
			return slow
		}
	}
	return nil
}

// stepAside has the successor stand for election, and ends the term for the layer above. Neither needs the disk or raft's main
// goroutine. Commands under way end with ErrUnknownOutcome when the write returns, as after any loss of leadership.
func (r *Replica) stepAside(term uint64, successor, reason string) {
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.TransferContact+r.pace.RoundTrips(election.FirstRequest))
	defer cancel()
	select {
	case err := <-r.askToStand(successor):
		if err != nil {
			r.log.Warn("master cannot write, and its successor does not take over", slog.String("server", r.cfg.Server), slog.String("peer", successor), slog.Any("err", err))
			<-ctx.Done() // not at each check
			return
		}
	case <-ctx.Done():
		return
	}

	r.log.Warn("master cannot write and steps aside", slog.String("server", r.cfg.Server), slog.String("peer", successor), slog.String("reason", reason))
	r.transport.Resign(term, successor)
	select {
	case r.notify <- false:
	default: // watchLeadership is about to look
	}
	// If the successor fails before it has begun its term, raft would lead on without a master.
	if r.raft.State() == raft.Leader {
		r.transport.RaiseTerm(term + 1)
	}
}

// askToStand tells a server to stand for election at once. The channel gets the result, which may take RPCTimeout.
func (r *Replica) askToStand(server string) <-chan error {
	result := make(chan error, 1)
	if !r.inflight.beginOperation(&r.ops) {
		result <- ErrStopped
		return result
	}
	defer r.ops.done()
	r.wg.Go(func() {
		request := &raft.TimeoutNowRequest{RPCHeader: r.transport.Header()}
		result <- r.transport.TimeoutNow(raft.ServerID(server), raft.ServerAddress(server), request, new(raft.TimeoutNowResponse))
	})
	return result
}

// hasSlowDisk reports whether this server's last write took so long that it would step aside as the leader.
func (r *Replica) hasSlowDisk() bool {
	return max(time.Duration(r.writes.last.Load()), r.pace.Sync()) >= timing.StepAside(r.cfg.Expiry())
}

// StepDown makes this server go on in a newer term than the given one, without
// leadership, so that the servers elect again.
func (r *Replica) StepDown(term uint64) {
	r.transport.RaiseTerm(max(term, r.raft.CurrentTerm()) + 1)
}
