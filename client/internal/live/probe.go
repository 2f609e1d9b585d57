package live

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
)

// ProbeGrace is how long a probe may take to return after its context has ended.
const ProbeGrace = time.Second

// ErrProbeHangs is the failure of a probe that does not return in time.
var ErrProbeHangs = errors.New("it does not end")

// Probe is a client.Probe for one node, with its defaults.
type Probe struct {
	Name                       string
	Run                        func(context.Context) error
	Every, Limit, Bound, Doubt time.Duration
	// Expiry returns the node's expiry time, which may grow. A Doubt lasts at least twice as long, so that the servers can act.
	Expiry func() time.Duration
}

// probeRunner runs one probe again and again.
type probeRunner struct {
	Probe
	health *Health
	// ctx ends with the node.
	ctx context.Context
	// result gets the result of the present attempt, nil without one. The attempt started at
	// startedAt, and cancel ends it.
	result    chan error
	startedAt time.Time
	cancel    context.CancelFunc
	// failingSince is when the probe began to fail, and stoppedAt when the heartbeats stopped for it;
	// the zero time if that is not so.
	failingSince, stoppedAt time.Time
	// first, unless nil, gets the result of the first attempt.
	first chan<- error
}

// errUnfit explains why Dial refuses to use a node.
const errUnfit = "this machine would be fenced if that persisted: correct it, or change Config.Probes"

// Start runs the probes until ctx ends, and returns what waits for the results of their first attempts. Those
// that also fail when the servers are at fault are not among them.
func (h *Health) Start(ctx context.Context, running *sync.WaitGroup, probes []Probe) (await func(context.Context) error) {
	count := 0
	results := make(chan error, len(probes))
	for _, p := range probes {
		r := &probeRunner{Probe: p, health: h, ctx: ctx}
		if p.Doubt == 0 {
			r.first = results
			count++
		}
		running.Go(func() { r.run(ctx) })
	}
	return func(ctx context.Context) error { return awaitProbes(ctx, results, count) }
}

// awaitProbes returns an error if the first attempt of a probe fails.
func awaitProbes(ctx context.Context, first <-chan error, count int) error {
	for range count {
		select {
		case err := <-first:
			if err != nil {
				return fmt.Errorf("%w; %s", err, errUnfit)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// run runs the probe until ctx ends.
func (r *probeRunner) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.attempt(ctx)
		if r.result == nil {
			r.pause(ctx)
		}
	}
	r.end()
}

// attempt waits for the end of an attempt, and starts one unless an earlier one still hangs. One that
// does not end in time counts as a failure.
func (r *probeRunner) attempt(ctx context.Context) {
	if r.result == nil {
		limited, cancel := context.WithTimeout(ctx, r.Limit)
		result := make(chan error, 1)
		r.result, r.startedAt, r.cancel = result, time.Now(), cancel
		go func() { result <- r.Run(limited) }() // may never end
	}

	timer := time.NewTimer(r.Limit + ProbeGrace)
	defer timer.Stop()
	select {
	case err := <-r.result:
		r.handleResult(err)
	case <-ctx.Done():
	case <-timer.C:
		select {
		case err := <-r.result: // in time, but this process was stopped
			r.handleResult(err)
		default:
			r.fail(fmt.Errorf("%w since %v", ErrProbeHangs, time.Since(r.startedAt).Round(time.Millisecond)))
		}
	}
}

// handleResult takes the result of an attempt that has ended.
func (r *probeRunner) handleResult(err error) {
	r.result = nil
	r.cancel()
	if err != nil {
		r.fail(err)
		return
	}
	r.reportFirst(nil)
	if !r.failingSince.IsZero() {
		r.health.log.Info("probe succeeds again", "probe", r.Name, "dur", time.Since(r.failingSince))
		r.failingSince, r.stoppedAt = time.Time{}, time.Time{}
		r.health.setFailure(r.Name, nil)
	}
}

// reportFirst passes on the result of the first attempt.
func (r *probeRunner) reportFirst(err error) {
	if r.first != nil {
		r.first <- err
		r.first = nil
	}
}

// fail records a failure, and stops the heartbeats if the probe has failed for Bound.
func (r *probeRunner) fail(cause error) {
	if r.ctx.Err() != nil {
		return
	}
	now := time.Now()
	if r.failingSince.IsZero() {
		r.failingSince = r.startedAt
		r.health.log.Warn("probe fails", "probe", r.Name, "limit", r.Bound, "err", cause)
	}
	err := fmt.Errorf("probe %q fails since %s: %w", r.Name, r.failingSince.UTC().Format(time.RFC3339), cause)
	r.reportFirst(err)

	stopped := !r.stoppedAt.IsZero()
	switch {
	case stopped && r.Doubt != 0 && now.Sub(r.stoppedAt) >= max(r.Doubt, 2*r.Expiry()):
		r.health.log.Warn("probe fails, but the servers have not expired the node: heartbeats continue", "probe", r.Name, "err", err)
		r.failingSince, r.stoppedAt = now, time.Time{}
	case !stopped && now.Sub(r.failingSince) >= r.Bound:
		r.health.log.Error("probe has failed for too long: heartbeats stop", "probe", r.Name, "err", err)
		r.stoppedAt = now
	}
	r.health.setFailure(r.Name, &probeFailure{
		err: err, cause: cause, since: r.failingSince, stopsAt: r.failingSince.Add(r.Bound), stopped: !r.stoppedAt.IsZero(),
	})
}

// pause waits until the next attempt. A failing probe is tried more often.
func (r *probeRunner) pause(ctx context.Context) {
	pause := r.Every
	if !r.failingSince.IsZero() {
		pause = min(pause, max(r.Bound/4, time.Second))
	}
	timing.Sleep(ctx, pause)
}

// end ends the present attempt and waits a moment for it.
func (r *probeRunner) end() {
	if r.result == nil {
		return
	}
	r.cancel()
	timer := time.NewTimer(ProbeGrace)
	defer timer.Stop()
	select {
	case <-r.result: //nolint:errcheck // it was cancelled
	case <-timer.C:
		r.health.log.Warn("probe does not end and is left behind", "probe", r.Name)
	}
}
