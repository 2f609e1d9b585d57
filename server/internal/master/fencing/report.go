package fencing

import (
	"context"
	"slices"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/member"
)

const (
	// reportPeriod is the pause between two attempts to deliver reports.
	reportPeriod = time.Second
	// reportLimit is after how long a report is given up: by then the attempt blocks no login.
	reportLimit = 10 * time.Minute
	// maxReports bounds the reports that wait.
	maxReports = 64
)

// Report is the end of a fence attempt that its master could not record: its term was over, or
// the fence was.
type Report struct {
	member.NodeID
	// Attempt has the start that was recorded.
	member.Attempt
}

// Reports are the ends of attempts that the present master must still learn.
type Reports struct {
	mu      sync.Mutex
	waiting []waitingReport
}

type waitingReport struct {
	Report
	since time.Time
}

func (r *Reports) add(x Report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) < maxReports {
		r.waiting = append(r.waiting, waitingReport{x, time.Now()})
	}
}

// DeliverAll tells the present master, which may be this server, the ends of attempts that
// are not recorded, until ctx ends.
func (r *Reports) DeliverAll(ctx context.Context, deliver func(context.Context, Report) bool) {
	for timing.SleepToPoll(ctx, reportPeriod) {
		r.mu.Lock()
		waiting := slices.Clone(r.waiting)
		r.waiting = nil
		r.mu.Unlock()

		for _, x := range waiting {
			if deliver(ctx, x.Report) || time.Since(x.since) > reportLimit {
				continue
			}
			r.mu.Lock()
			r.waiting = append(r.waiting, x)
			r.mu.Unlock()
		}
	}
}
