package master

import (
	"time"

	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// lastOp is the greatest number of an operation.
const lastOp = state.OpLeaveView

// opNames are the operations as metrics call them.
var opNames = [lastOp + 1]string{
	state.OpLock: "lock", state.OpConvert: "convert", state.OpUnlock: "unlock", state.OpCancel: "cancel", state.OpJoin: "join",
	state.OpLeave: "leave", state.OpPurge: "purge", state.OpRangeLock: "range_lock", state.OpRangeUnlock: "range_unlock",
	state.OpRangeTest: "range_test", state.OpRangeClose: "range_close", state.OpMount: "mount", state.OpMounted: "mounted",
	state.OpRecovered: "recovered", state.OpUnmount: "unmount", state.OpWithdraw: "withdraw", state.OpQuery: "query", state.OpDrop: "drop",
	state.OpEnterView: "enter_view", state.OpConfirmView: "confirm_view", state.OpLeaveView: "leave_view",
}

// The results of requests as metrics call them.
const (
	resultGranted = iota
	resultQueued
	resultRefused
	results
)

var resultNames = [results]string{"granted", "queued", "refused"}

// requestCounts counts answered requests. It keeps the counters, since to find one by its labels takes as
// long as to apply a request.
type requestCounts struct {
	counters [lastOp + 1][results]interface{ Inc() }
}

func (r *requestCounts) count(m *metrics.Metrics, op state.Op, reply *lock.Reply) {
	result := resultGranted
	switch reply.Outcome {
	case lock.Refused:
		result = resultRefused
	case lock.Queued:
		result = resultQueued
	}
	if op > lastOp || opNames[op] == "" {
		return // refused as invalid
	}
	c := &r.counters[op][result]
	if *c == nil {
		*c = m.Requests.WithLabelValues(opNames[op], resultNames[result])
	}
	(*c).Inc()
}

// measure counts what a command has brought about. The machine calls it for each command while this
// server serves, one at a time.
func (m *Master) measure(a *machine.Applied) {
	for _, w := range a.Result.Waits {
		result := "denied"
		if w.Granted {
			result = "granted"
		}
		m.cfg.Metrics.LockWait.WithLabelValues(result).Observe(float64(w.Time) / 1000)
	}

	if login, ok := a.Command.(state.Login); ok {
		for i := range a.Result.Replies {
			m.requests.count(m.cfg.Metrics, login.First[i].Op, &a.Result.Replies[i].Reply)
		}
	}
	b, ok := a.Command.(*state.Batch)
	if !ok {
		return
	}
	// Each reply belongs to one of the requests, in their order; some requests have none.
	replies := a.Result.Replies
	for i := range b.Groups {
		g := &b.Groups[i]
		for k := range g.Requests {
			if len(replies) > 0 && replies[0].Session == g.Session && replies[0].Seq == g.Requests[k].Seq {
				m.requests.count(m.cfg.Metrics, g.Requests[k].Op, &replies[0].Reply)
				replies = replies[1:]
			}
		}
	}
}

// Counters returns what this process counted as master since it started, by
// name: nodes expired for their silence and by force, sessions ended alone, earlier
// incarnations ended by a reboot, pauses and resumptions of fencing, logins refused
// because a fence had not cut the power, and ends of leases of expired nodes.
func (m *Master) Counters() map[string]uint64 {
	c := &m.lasting.Counters
	return map[string]uint64{
		"nodes_expired":       c.Expired.Load(),
		"nodes_force_expired": c.Forced.Load(),
		"sessions_ended":      c.Ended.Load(),
		"reboots_proved":      c.Reboots.Load(),
		"fencing_pauses":      c.Trips.Load(),
		"fencing_resumes":     c.Resumes.Load(),
		"fence_lies":          c.Lies.Load(),
		"leases_ended":        c.Leases.Load(),
	}
}

// SlowestRound returns how long the slowest round to a majority took lately, a
// commit or a confirmation that this server is the master; 0 if it made none in
// the last nine to ten minutes.
func (m *Master) SlowestRound() time.Duration { return m.lasting.Rounds.Worst() }
