package succession

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
)

// TakeoverWrites is about how many writes, one after the other, an election and a takeover need. A leader waits at least that
// long for its own write, measured by the disks of its followers. So it stays when all disks are slow.
const TakeoverWrites = 8

// stall is the last write that watchLeader has found in progress.
type stall struct {
	write *time.Time
	// lasted is the sum of the planned intervals between the checks. A process that was paused does not blame its disk.
	lasted time.Duration
}

// checkStall lets a leader step aside whose write lasts too long. It is called once in each interval.
func (h *Handover) checkStall(s *stall, interval time.Duration) {
	write := h.Writes.Began.Load()
	if write == nil || h.NoStallWatch {
		return
	}
	if write != s.write {
		*s = stall{write: write, lasted: min(time.Since(*write), interval)}
		return
	}
	s.lasted += interval
	if l := h.LeadershipNow(); l.Leading && s.lasted >= timing.StepAside(h.Expiry()) {
		// However long the stall, no disk that is slower becomes good enough: an election on it would outlast the nodes' locks.
		h.tryStepAside(l, min(s.lasted, guard.HungAfter), write, "write is stalled for "+time.Since(*write).Round(time.Millisecond).String())
	}
}

// StepAsideFull finds a successor for a leader that raft is about to depose because its disk is full. The followers would wait for
// their timeout. It runs on raft's main goroutine.
func (h *Handover) StepAsideFull() {
	if !h.Guard.Running.Load() || h.Raft.State() != raft.Leader {
		return
	}
	// A follower that has the entries sent ahead would not vote for one that lacks them.
	limit := timing.StepAside(h.Expiry())
	for began := time.Now(); h.Transport.IsSendingAhead() && time.Since(began) < limit/TakeoverWrites; {
		time.Sleep(transferPoll)
	}
	h.tryStepAside(h.LeadershipNow(), limit, nil, "disk is full")
}

// tryStepAside begins to step aside if there is a successor, given that the leader's write takes so long. While
// that write is in progress the leader could still stay, so it first makes sure that the other disks are fast now.
func (h *Handover) tryStepAside(l Leadership, lasted time.Duration, write *time.Time, reason string) {
	why := BlockedWork
	if write == nil || lasted >= guard.HungAfter {
		why = Leaving
	}
	successor, found := h.findHealthySuccessor(l, why, lasted, nil)
	if !found || !h.BeginOperation() {
		return
	}
	defer h.EndOperation()
	if h.steppingAside.CompareAndSwap(false, true) {
		h.Go(func() {
			defer h.steppingAside.Store(false)
			if write != nil {
				successor, found = h.findHealthySuccessor(l, why, lasted, h.probeDisks(l.Term, lasted))
				// The write may have ended during the probes. Then this leader stays.
				found = found && h.Writes.Began.Load() == write
			}
			if found && h.MayHandOver(why) {
				h.stepAside(l.Term, successor, reason)
			}
		})
	}
}

// findHealthySuccessor returns a server that a majority without this leader can elect in less time than its write has lasted.
// slow are servers that do not count.
func (h *Handover) findHealthySuccessor(l Leadership, why Cause, lasted time.Duration, slow []string) (server string, found bool) {
	others, voters := h.Transport.Others()
	var unhealthy []string
	for _, o := range others {
		c, known := h.Transport.Contact(o.Name, l.Term)
		isSlow := slices.Contains(slow, o.Name) || h.wasSlow(o.Name, lasted)
		answers := known && time.Since(c.Asked) < h.TransferContact+h.Pace.RoundTrips(2)
		if !answers || !c.Trusted || isSlow {
			unhealthy = append(unhealthy, o.Name)
		}
	}
	// This leader cannot write its vote, so the others must be a majority without it.
	if len(others)-len(unhealthy) <= voters/2 {
		return "", false
	}
	best, err := h.FindSuccessor(l, why, unhealthy)
	return best.Name, err == nil
}

// wasSlow reports whether a server's earlier writes rule it out after this leader's has lasted for so long.
func (h *Handover) wasSlow(server string, lasted time.Duration) bool {
	latency := h.Transport.Latency(server)
	if lasted >= guard.HungAfter {
		// It may have recovered from a stall of all disks, and gets no entries that would show that. Its own report does.
		latency = h.Latencies()[server].Disk
	}
	return TakeoverWrites*latency > lasted
}

// probeDisks returns the voters that do not make a synced write within their share of lasted. Their earlier writes prove nothing if
// all disks have become slow since, and an election on slow disks would outlast the nodes' locks.
func (h *Handover) probeDisks(term uint64, lasted time.Duration) (slow []string) {
	others, _ := h.Transport.Others()
	written := make(chan string, len(others))
	for _, o := range others {
		slow = append(slow, o.Name)
		if known := h.Transport.Latency(o.Name); !h.wasSlow(o.Name, lasted) {
			h.Go(func() {
				if h.Transport.ProbeDisk(raft.ServerID(o.Name), term, known) {
					written <- o.Name
				}
			})
		}
	}
	for timeout := time.After(lasted / TakeoverWrites); len(slow) > 0; {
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
func (h *Handover) stepAside(term uint64, successor, reason string) {
	ctx, cancel := context.WithTimeout(context.Background(), h.TransferContact+h.Pace.RoundTrips(election.FirstRequest))
	defer cancel()
	select {
	case err := <-h.askToStand(successor):
		if err != nil {
			h.Log.Warn("master cannot write, and its successor does not take over", slog.String("server", h.Server), slog.String("peer", successor), slog.Any("err", err))
			<-ctx.Done() // not at each check
			return
		}
	case <-ctx.Done():
		return
	}

	h.Log.Warn("master cannot write and hands over", slog.String("server", h.Server), slog.String("peer", successor), slog.String("reason", reason))
	h.Transport.Resign(term, successor)
	select {
	case h.Notify <- false:
	default: // watchLeadership is about to look
	}
	// If the successor fails before it has begun its term, raft would lead on without a master.
	if h.Raft.State() == raft.Leader {
		h.Transport.RaiseTerm(term + 1)
	}
}

// askToStand tells a server to stand for election at once. The channel gets the result, which may take RPCTimeout.
func (h *Handover) askToStand(server string) <-chan error {
	result := make(chan error, 1)
	if !h.BeginOperation() {
		result <- guard.ErrStopped
		return result
	}
	defer h.EndOperation()
	h.Go(func() {
		request := &raft.TimeoutNowRequest{RPCHeader: h.Transport.Header()}
		result <- h.Transport.TimeoutNow(raft.ServerID(server), raft.ServerAddress(server), request, new(raft.TimeoutNowResponse))
	})
	return result
}
