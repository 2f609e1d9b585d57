package client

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

// Probe checks regularly that the node can work. A node that answers but cannot work would keep its
// locks, and block other nodes.
//
// If a probe fails for Bound, the heartbeats stop and the stream is closed until it succeeds again.
// The state is jeopardy at once and lost after the usual time. Then the servers expire the node with
// all its processes, and fence it. If the first attempt fails, Dial does, and the machine goes on.
type Probe struct {
	// Name says what is tried: "start a process".
	Name string
	// Run tries it once, and returns nil if the node can do it. ctx ends after Limit. If the kernel
	// does not let Run return, that counts as a failure, and Run is not called again before it has
	// returned.
	Run func(ctx context.Context, n *Node) error
	// Every is the pause between two attempts, 0 for DefaultProbeEvery.
	Every time.Duration
	// Limit is how long an attempt may take, 0 for DefaultProbeTry.
	Limit time.Duration
	// Bound is for how long the probe may fail, counted from the start of the first attempt that
	// failed, 0 for DefaultProbeBound.
	Bound time.Duration
	// Doubt, if not 0, is for probes that fail also when the servers are at fault: when the heartbeats
	// have been stopped for so long, they go on, and the probe may fail for Bound again. Servers that
	// work have expired the node by then. It is at least twice the expiry time.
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

// DefaultProbes returns the probes for Config.Probes nil. Every 10 s the node starts a process, which may
// fail for 30 s. Every 30 s it sends a request through the servers' log and waits for the reply, which may
// fail for 2 min. A direct login whose work needs a directory adds a FileProbe for it.
func DefaultProbes() []Probe {
	return []Probe{ProcessProbe(""), RoundTripProbe()}
}

// ProcessProbe starts a process and waits for its end. That fails without free memory, or at the limit
// of processes. command is a program without arguments that succeeds; "" means "true". On a machine
// without "true" the kernel creates a process and then finds no program, which proves most of it.
func ProcessProbe(command string) Probe {
	start := live.ProbeProcess(command)
	return Probe{Name: "start a process", Run: func(ctx context.Context, _ *Node) error { return start(ctx) }}
}

// FileProbe writes a small file into a directory, syncs and removes it. That fails if the disk is full,
// read-only, or does not answer. "" means the directory for temporary files: any user who fills it can then get the
// machine fenced.
func FileProbe(dir string) Probe {
	if dir == "" {
		dir = os.TempDir()
	}
	return Probe{Name: "write a file", Run: func(context.Context, *Node) error { return live.ProbeFile(dir) }}
}

// RoundTripProbe sends a request that changes nothing through the servers' log, like all requests, and
// waits for the reply. It fails only while heartbeats are acknowledged: the node is not at fault if
// the servers do not answer, or have no quorum. Replies to earlier requests count as success, so a backlog is no failure.
func RoundTripProbe() Probe {
	return Probe{
		Name: "take a request through the lock servers", Run: func(ctx context.Context, n *Node) error { return n.core.CheckRoundTrip(ctx) },
		Every: 30 * time.Second, Limit: 30 * time.Second, Bound: 2 * time.Minute, Doubt: time.Second,
	}
}

// Trouble returns the probes that fail at the moment, nil if there are none, whether the heartbeats
// have stopped for them or not. While the heartbeats go on, the servers show them as well.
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
