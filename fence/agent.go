package fence

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// EnvCommand is set, to the name of the node, in the environment of a program that fences
// nodes in the place of the methods of nodes.ccs. A fence_node that is called by it runs
// these methods instead of calling the program once more.
const EnvCommand = "GULM_FENCE_COMMAND"

// job is one run of one agent.
type job struct {
	method string
	step   Step
	action string
	input  []Param
	stdout *capped // nil: standard output is treated like standard error
	permit Permit
	// node is the only argument of a program that takes no input, else empty.
	node string
	// offNotes is the value of EnvOffs for such a program, empty for none.
	offNotes string
	// command is run in place of the agent, without input; nil for the agent.
	command []string
	// transcript gets the debug messages of the agent, unless it is nil.
	transcript *rawTranscript
	// meanwhile runs beside the agent, from its start. The job waits for it. It may be nil.
	meanwhile func(ended <-chan struct{})
}

// runJob runs the agent of a job once and returns how that ended. The agent gets
// no arguments, an environment of PATH, LANG and Runner.Env, the root folder, and its
// parameters on standard input. started is false if no agent was started.
func (r *Runner) runJob(ctx context.Context, node string, j job) (a Attempt, started bool) {
	a = Attempt{
		Node: node, Method: j.method, Device: j.step.Device, Agent: j.step.Agent,
		Action: j.action, Start: time.Now(), ExitCode: -1,
	}
	log := r.log().With("node", node, "method", a.Method, "device", a.Device, "agent", a.Agent, "action", a.Action)

	timeout := j.step.Timeout
	if timeout <= 0 {
		timeout = r.timeout()
	}
	runCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	secrets := r.redactor(j)
	out := newSink(secrets, r.maxOutput(), func(line string) { log.Info("agent wrote", "line", line) })
	log.Debug("agent starts", "limit", timeout)
	var beside sync.WaitGroup
	ended := make(chan struct{})
	defer beside.Wait()
	defer close(ended)
	v := r.execute(runCtx, j, timeout, out, func() {
		if j.meanwhile != nil {
			beside.Go(func() { j.meanwhile(ended) })
		}
	})
	a.setOutcome(ctx, runCtx, v, timeout)
	a.Duration = time.Since(a.Start)
	a.Reason = secrets.redact(a.Reason)

	tail, dropped := out.close()
	a.Tail = tail
	a.wasOff = out.wasOff
	a.saidOff = out.saidOff
	if dropped > 0 {
		log.Warn("agent output cut", "dropped", dropped)
	}
	return a, v.kind != verdictStart
}

// redactor hides the secrets of a job's input, and those that the agent may know in another way.
func (r *Runner) redactor(j job) *redactor {
	params := append(r.envSecrets(), j.input...)
	for _, p := range j.step.Params {
		if p.Secret || secretKey(p.Key) {
			params = append(params, Param{Value: p.Value, Secret: true})
		}
	}
	return newRedactor(params)
}

// execute finds the program of a job, runs it, under a supervisor if the Runner has
// one, and returns how it ended. It calls starts right before the program.
func (r *Runner) execute(ctx context.Context, j job, timeout time.Duration, out io.Writer, starts func()) *verdict {
	if ctx.Err() != nil {
		return notStarted(context.Cause(ctx))
	}
	if err := r.checkPermit(j.permit); err != nil {
		return notStarted(err)
	}
	path, args := r.path(), []string{j.step.Agent}
	if j.command != nil {
		path, args = r.programPath(), slices.Clone(j.command)
	}
	program, err := lookPath(path, args[0])
	if err != nil {
		return notStarted(err)
	}

	args[0] = program
	input := encode(j.input)
	if j.node != "" {
		args = append(args, j.node)
		input = ""
	}

	cmd := exec.Command(program, args[1:]...)
	if r.Supervisor != "" {
		cmd = exec.Command(r.Supervisor)
		cmd.Args = superviseArgs(j.permit, timeout, args)
	}
	cmd.Env = append([]string{"PATH=" + r.programPath(), "LANG=C"}, r.Env...)
	if j.node != "" {
		cmd.Env = append(cmd.Env, EnvCommand+"="+j.node, EnvOffs+"="+j.offNotes)
	}
	if j.transcript != nil {
		j.transcript.Attach(cmd)
	}
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = out
	cmd.Stderr = out
	if j.stdout != nil {
		cmd.Stdout = j.stdout
	}
	cmd.WaitDelay = r.waitDelay()

	starts()
	if r.Exec != nil {
		return &verdict{kind: verdictExit, code: r.Exec(ctx, cmd)}
	}
	if r.Supervisor != "" {
		return runSupervised(ctx, cmd, r.killGrace())
	}
	return verdictOf(runGroup(ctx, cmd, r.killGrace()))
}

// checkPermit returns an error if a permit has expired by the clock of the agents.
func (r *Runner) checkPermit(p Permit) error {
	if r.Exec != nil {
		return p.CheckAt(time.Now())
	}
	if overdue := p.overdue(); overdue > 0 {
		return errPermitExpired(overdue)
	}
	return nil
}

// setOutcome turns the end of an agent into an outcome. A context that has ended
// outweighs an exit status: an agent that was told to stop has proved nothing.
func (a *Attempt) setOutcome(ctx, runCtx context.Context, v *verdict, timeout time.Duration) {
	if v.kind == verdictExit || v.kind == verdictLost {
		a.ExitCode = v.code
	}
	// Killed descendants may have sent the device a command that is still to come.
	a.Late = v.strays+v.stuck > 0

	switch {
	case ctx.Err() != nil:
		a.fail(OutcomeCancelled, fmt.Sprintf("stopped: %v%s", context.Cause(ctx), v.leftovers()))
	case v.kind == verdictStart:
		a.fail(OutcomeNotStarted, v.text)
	case runCtx.Err() != nil || v.kind == verdictLimit:
		a.fail(OutcomeTimedOut, fmt.Sprintf("no answer within %v%s", timeout, v.leftovers()))
	case v.kind == verdictExit && v.code != 0:
		a.fail(OutcomeFailed, v.String())
	case v.kind == verdictExit && v.stuck == 0:
		a.Outcome = OutcomeOK
	case v.kind == verdictSignal:
		a.fail(OutcomeSignalled, v.String())
	default:
		a.fail(OutcomeOutputLost, v.String())
	}
}

// fail sets an outcome that is no success, and why.
func (a *Attempt) fail(o Outcome, reason string) {
	a.Outcome = o
	a.Reason = reason
}

// logTo writes the one line that each attempt gets.
func (a *Attempt) logTo(log *slog.Logger, n int) {
	args := []any{
		"node", a.Node, "method", a.Method, "device", a.Device, "agent", a.Agent, "action", a.Action,
		"attempt", n, "dur", a.Duration, "outcome", string(a.Outcome),
	}
	if a.Outcome.OK() {
		log.Info("fence agent succeeded", args...)
		return
	}
	log.Warn("fence agent failed", append(args, "code", a.ExitCode, "tail", a.Tail, "err", a.Reason)...)
}
