package session

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"lock_gulmd/client/internal/live"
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
		Name: "take a request through the lock servers", Run: func(ctx context.Context, n *Node) error { return n.core.CheckRoundTrip(ctx) },
		Every: 30 * time.Second, Limit: 30 * time.Second, Bound: 2 * time.Minute, Doubt: time.Second,
	}
}

// Trouble returns the probes that fail at the moment, nil if there are none, whether the heartbeats have stopped for them or not.
func (n *Node) Trouble() error {
	return n.core.Health.Trouble()
}

// startProbes starts Config.Probes, and returns what waits for their first attempts.
func (n *Node) startProbes() (await func(context.Context) error) {
	var all []live.Probe
	for _, p := range n.cfg.Probes {
		run := func(ctx context.Context) error { return p.Run(ctx, n) }
		all = append(all, live.Probe{Name: p.Name, Run: run, Every: p.Every, Limit: p.Limit, Bound: p.Bound, Doubt: p.Doubt, Expiry: n.Expiry})
	}
	return n.core.Health.Start(n.core.Context(), &n.core.Running, all)
}
