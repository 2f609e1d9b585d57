package live

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// The limits of what a heartbeat says about failing probes, as in the contract.
const (
	maxTroubles    = 8
	maxTroubleName = 64
	maxTroubleText = 256
)

// ErrProbeFailed ends a stream when the heartbeats stop. Every message on a stream would be a sign
// of life.
var ErrProbeFailed = gulmerr.New(gulmerr.ErrUnavailable, "a probe of this node has failed for too long, so its heartbeats have stopped")

// probeFailure is the present failure of a probe.
type probeFailure struct {
	err   error // cause, with the probe's name and the time
	cause error // what Probe.Run returned
	// since is when the probe began to fail. At stopsAt the heartbeats stop for it, if it goes on.
	since, stopsAt time.Time
	// stopped: the heartbeats have stopped for it.
	stopped bool
}

// Health knows the failing probes, and whether the heartbeats have stopped for one.
type Health struct {
	log       *slog.Logger
	live      *Liveness
	cutStream func(why error)

	mu      sync.Mutex
	failing map[string]probeFailure // by the probe's name
	// stoppedBy is the failure that has stopped the heartbeats, nil if they go on. healthy is closed
	// while it is nil.
	stoppedBy error
	healthy   chan struct{}
}

// NewHealth returns the Health of a node without failures. cutStream ends its present stream, if any.
func NewHealth(log *slog.Logger, l *Liveness, cutStream func(why error)) *Health {
	h := &Health{log: log, live: l, cutStream: cutStream, failing: map[string]probeFailure{}, healthy: make(chan struct{})}
	close(h.healthy)
	return h
}

// WaitHealthy waits until no probe stops the heartbeats. It returns false if ctx ends first.
func (h *Health) WaitHealthy(ctx context.Context) bool {
	h.mu.Lock()
	healthy := h.healthy
	h.mu.Unlock()
	select {
	case <-healthy:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// Failure returns what has stopped the heartbeats, nil if they go on.
func (h *Health) Failure() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stoppedBy
}

// setFailure records that a probe fails, or with nil that it succeeds. That may stop the heartbeats
// and cut the stream, or let them go on.
func (h *Health) setFailure(probe string, f *probeFailure) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f != nil {
		h.failing[probe] = *f
	} else {
		delete(h.failing, probe)
	}

	wasHealthy := h.stoppedBy == nil
	h.stoppedBy = nil
	for _, name := range slices.Sorted(maps.Keys(h.failing)) {
		if other := h.failing[name]; other.stopped {
			h.stoppedBy = other.err
			break
		}
	}
	h.live.SetProbeError(h.stoppedBy)
	switch {
	case wasHealthy && h.stoppedBy != nil:
		h.healthy = make(chan struct{})
		h.cutStream(ErrProbeFailed)
	case !wasHealthy && h.stoppedBy == nil:
		close(h.healthy)
	}
}

// Troubles returns what the next heartbeat says about failing probes.
func (h *Health) Troubles(now time.Time) []*gulmv1.ProbeTrouble {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failing) == 0 {
		return nil
	}
	probes := slices.Sorted(maps.Keys(h.failing))
	probes = probes[:min(len(probes), maxTroubles)]

	var out []*gulmv1.ProbeTrouble
	for _, probe := range probes {
		f := h.failing[probe]
		out = append(out, &gulmv1.ProbeTrouble{
			Probe: text.Clip(probe, maxTroubleName), Error: abridge(f.cause.Error(), maxTroubleText),
			FailingMs: now.Sub(f.since).Milliseconds(), StopsInMs: max(0, f.stopsAt.Sub(now).Milliseconds()),
		})
	}
	return out
}

// Trouble returns the failures of all probes, nil for none.
func (h *Health) Trouble() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []error
	for _, probe := range slices.Sorted(maps.Keys(h.failing)) {
		all = append(all, h.failing[probe].err)
	}
	return errors.Join(all...)
}
