package session

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Defaults of Probe.
const (
	DefaultProbeEvery = 10 * time.Second
	DefaultProbeTry   = 10 * time.Second
	DefaultProbeBound = 30 * time.Second
)

// Probe checks regularly that the node can work.
type Probe struct {
	Name  string
	Run   func(ctx context.Context, n *Node) error
	Every time.Duration
	Limit time.Duration
	Bound time.Duration
	Doubt time.Duration
}

// withDefaults returns p with its defaults, or an error that wraps ErrInvalid.
func (p Probe) withDefaults() (Probe, error) {
	if p.Name == "" || p.Run == nil || p.Every < 0 || p.Limit < 0 || p.Bound < 0 || p.Doubt < 0 {
		return p, fmt.Errorf("client: probe %q in Config.Probes needs a Name and a Run, and no negative time: %w", p.Name, ErrInvalid)
	}
	p.Every = cmp.Or(p.Every, DefaultProbeEvery)
	p.Limit = cmp.Or(p.Limit, DefaultProbeTry)
	p.Bound = cmp.Or(p.Bound, DefaultProbeBound)
	return p, nil
}

// DefaultProbes returns the probes for Config.Probes nil.
func DefaultProbes() []Probe {
	return []Probe{ProcessProbe(""), RoundTripProbe()}
}

// ProcessProbe starts a process and waits for its end.
func ProcessProbe(command string) Probe {
	start := live.ProbeProcess(command)
	return Probe{Name: "start a process", Run: func(ctx context.Context, _ *Node) error { return start(ctx) }}
}

// FileProbe writes a small file into a directory, syncs and removes it.
func FileProbe(dir string) Probe {
	if dir == "" {
		dir = os.TempDir()
	}
	return Probe{Name: "write a file", Run: func(context.Context, *Node) error { return live.ProbeFile(dir) }}
}

// RoundTripProbe sends a request that changes nothing through the servers' log, like all requests, and waits for the reply.
func RoundTripProbe() Probe {
	return Probe{
		Name: "take a request through the lock servers", Run: func(ctx context.Context, n *Node) error { return n.checkRoundTrip(ctx) },
		Every: 30 * time.Second, Limit: 30 * time.Second, Bound: 2 * time.Minute, Doubt: time.Second,
	}
}

// Trouble returns the probes that fail at the moment, nil if there are none, whether the heartbeats have stopped for them or not.
func (n *Node) Trouble() error {
	return n.health.Trouble()
}

// startProbes starts Config.Probes, and returns what waits for their first attempts.
func (n *Node) startProbes() (await func(context.Context) error) {
	var all []live.Probe
	for _, p := range n.cfg.Probes {
		run := func(ctx context.Context) error { return p.Run(ctx, n) }
		all = append(all, live.Probe{Name: p.Name, Run: run, Every: p.Every, Limit: p.Limit, Bound: p.Bound, Doubt: p.Doubt, Expiry: n.Expiry})
	}
	return n.health.Start(n.ctx, &n.running, all)
}

// errNoAnswer ends a stream on which heartbeats are acknowledged, but requests are not answered.
var errNoAnswer = gulmerr.New(ErrUnavailable, "heartbeats are acknowledged, but requests have no answer")

// checkRoundTrip sends a request and waits for any answer.
func (n *Node) checkRoundTrip(ctx context.Context) error {
	n.mu.Lock()
	start, confirmed := time.Now(), n.pipe.Confirmed()
	n.mu.Unlock()
	select {
	case <-n.startRoundTrip():
		return nil
	case <-ctx.Done():
	}
	n.mu.Lock()
	paused := n.pipe.Paused() || n.pipe.ResumedAfter(start)
	advanced := n.pipe.Confirmed() != confirmed
	n.mu.Unlock()
	if advanced {
		return nil // it waits behind requests that are being answered
	}
	if paused || n.live.SafeFor() < time.Since(start) || n.ctx.Err() != nil {
		return nil // the servers may be at fault
	}
	n.stream.Cut(errNoAnswer) // a new stream sends lost requests again
	return fmt.Errorf("no answer for %v: %w", time.Since(start).Round(time.Millisecond), errNoAnswer)
}

// startRoundTrip cancels a lock that does not exist, unless an earlier such request waits for its
// answer. It returns what is closed with the answer.
func (n *Node) startRoundTrip() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.roundTrip != nil {
		return n.roundTrip
	}
	answered := make(chan struct{})
	if n.err != nil {
		return answered
	}

	n.roundTrip = answered
	n.pipe.Push(&stream.Request{
		Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL}, Droppable: true,
		Done: func(*gulmv1.Reply, error) {
			n.roundTrip = nil
			close(answered)
		},
	})
	return answered
}
