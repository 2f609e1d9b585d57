package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"sync"
	"time"
)

// Defaults of the settings of a Runner.
const (
	defaultPath      = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	defaultTimeout   = 60 * time.Second
	defaultKillGrace = 5 * time.Second
	defaultWaitDelay = 2 * time.Second
	defaultMaxOutput = 64 << 10
)

// Runner is the Fencer that runs real agents. The zero value is ready to use;
// the settings must not change once it is in use, and it must not be copied.
// Fence and Run may be called at the same time for different nodes; agents that
// use one physical device or port wait for each other.
type Runner struct {
	// Log gets every line of the agents' output and the end of every attempt,
	// without secrets; nil discards them. It must not block for long: an agent
	// that writes waits for it.
	Log *slog.Logger
	// Path is the list of absolute folders, separated by colons, in which agents
	// are looked for. Empty means
	// /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin.
	// In the PATH of agents these folders come after it.
	Path string
	// Timeout bounds one run of an agent whose step sets no limit; 0 means 60 s.
	Timeout time.Duration
	// KillGrace is how long a killed agent may take to end before it counts as stuck
	// in the kernel; 0 means 5 s.
	KillGrace time.Duration
	// WaitDelay bounds the reading of the rest of the output after the agent's whole
	// group has ended, since a process that left the group may hold it open; 0 means
	// 2 s. An agent whose output does not end in time has failed.
	WaitDelay time.Duration
	// Supervisor is the program that agents are run under: one that calls
	// Supervise first of all, such as SelfSupervisor. It finds and kills what
	// leaves the agent's process group, looks at the permit once more right before
	// the agent, and ends it at its timeout even while this process is stopped.
	// Empty means that agents are started directly.
	Supervisor string
	// MaxOutput bounds what one run of an agent may write to the log, in bytes;
	// 0 means 64 KiB. The rest is read and dropped.
	MaxOutput int
	// Env is added to the environment of agents, as NAME=value; see ProxyEnv.
	Env []string
	// Exec, if not nil, is called in place of the start of each agent, and returns its exit status. It is for simulated devices
	// and simulated time, and must return when ctx ends.
	Exec func(ctx context.Context, agent *exec.Cmd) int

	mu     sync.Mutex
	queues map[string]*queue // by Step.resource
	// metadata is that of agents that were asked for it, so that a fence need not ask again.
	metadata map[program]Metadata
}

var (
	_ Fencer    = (*Runner)(nil)
	_ Rehearser = (*Runner)(nil)
)

// Fence implements Fencer; it is Run without the report.
func (r *Runner) Fence(ctx context.Context, plan Plan, hooks Hooks) error {
	_, err := r.Run(ctx, plan, hooks)
	return err
}

// Run makes one round over the plan's methods, in order, until one succeeds. The
// error is nil only if the node is fenced, as for Fencer. The report is complete with
// and without an error. A method that must not be run (see Method.Validate) is
// reported as a refused attempt, and the next one is tried.
func (r *Runner) Run(ctx context.Context, plan Plan, hooks Hooks) (Report, error) {
	report := Report{Node: plan.Node}
	if err := plan.check(); err != nil {
		return report, err
	}

	plan.MayBeSuspended = plan.MayBeSuspended || plan.hasDoubtedOff()
	rd := &round{runner: r, plan: plan, report: &report, hooks: hooks}
	var errs []error
	for _, m := range plan.Methods {
		err := rd.runMethod(ctx, m)
		if err == nil {
			report.Fenced = true
			report.Method = m.Name
			r.log().Info("node fenced", "node", plan.Node, "method", m.Name)
			return report, nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			errs = append(errs, context.Cause(ctx))
			break
		}
	}
	return report, fmt.Errorf("node %s: %w: %w", plan.Node, ErrNotFenced, errors.Join(errs...))
}

func (r *Runner) log() *slog.Logger {
	if r.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return r.Log
}

func (r *Runner) path() string { return cmp.Or(r.Path, defaultPath) }

// programPath returns the PATH of agents: they call other programs, such as ssh or python3, also if
// they are in a folder of the site.
func (r *Runner) programPath() string {
	if path := r.path(); path != defaultPath {
		return path + ":" + defaultPath
	}
	return defaultPath
}

func (r *Runner) timeout() time.Duration { return cmp.Or(max(r.Timeout, 0), defaultTimeout) }

func (r *Runner) killGrace() time.Duration { return cmp.Or(max(r.KillGrace, 0), defaultKillGrace) }

func (r *Runner) waitDelay() time.Duration { return cmp.Or(max(r.WaitDelay, 0), defaultWaitDelay) }

func (r *Runner) maxOutput() int { return cmp.Or(max(r.MaxOutput, 0), defaultMaxOutput) }
