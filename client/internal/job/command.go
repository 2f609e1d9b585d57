package job

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	// killAnswer is how long the node daemon has to kill a job before this process kills what it can. The daemon goes
	// first because it may also kill what runs under sudo, and finds that by its living ancestors.
	killAnswer = 250 * time.Millisecond
	// killPatience is how long a node daemon that is away is still asked for that.
	killPatience = time.Minute
	// jobPeriod is how often this process looks whether a command has exited.
	jobPeriod = 10 * time.Millisecond
)

// command is a Command with its job. It is also the context of the exec.Cmd, whose Start calls Done just before and just after
// it starts the process. That is the only hook at which the caller has finished changing the Cmd.
type command struct {
	context.Context
	cmd  *exec.Cmd
	jobs *Jobs

	preparing, starting sync.Once
	// The fields down to mu are set during Start.
	err error // why it must not start
	// id is the node daemon's, "" if only this process tracks the job.
	id string
	// restore undoes the changes to cmd.
	restore func()
	// cgroup is open from prepare to started, nil for none.
	cgroup *os.File
	// immortal: the caller wants nothing to happen when the context ends.
	immortal bool
	root     jobtree.Process
	// rootUnknown: Start could not tell the node daemon about root.
	rootUnknown bool
	// spare keeps the end of the context from killing the job. It returns false if that is too late.
	spare func() bool

	mu sync.Mutex
	// tree is nil if the command is not tracked.
	tree *jobtree.Job
	// done spares isDone a further search.
	done bool

	// inDoubt is Jobs.isDoubt at the first attempt to end the job.
	inDoubt func() bool
	// unreported describes the job once announceAlone has announced it, and is nil before.
	unreported atomic.Pointer[gulmv1.AddJobRequest]
	// killed: the node daemon has taken over the kill.
	killed atomic.Bool
	// reaped is closed when the job was killed after the end of the context.
	reaped chan struct{}
}

// Command implements client.Command.
func (j *Jobs) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := &command{Context: ctx, jobs: j, reaped: make(chan struct{})}
	c.inDoubt = sync.OnceValue(func() bool { return j.isDoubt(context.Cause(ctx)) })
	c.cmd = exec.CommandContext(c, name, args...)
	c.cmd.Cancel = c.cancel
	if !j.Only {
		j.session.Family.Inherit(c.cmd)
	}
	return c.cmd
}

// Done implements context.Context.
func (c *command) Done() <-chan struct{} {
	if c.cmd.Process != nil {
		c.starting.Do(c.started)
		return c.Context.Done()
	}
	c.preparing.Do(func() {
		if c.err = c.prepare(); c.err == nil {
			c.err = c.admit()
		}
	})
	if c.err != nil {
		failed := make(chan struct{})
		close(failed)
		return failed
	}
	return c.Context.Done()
}

// Err implements context.Context.
func (c *command) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	return c.err
}

// prepare makes the job, and lets the command start in it.
func (c *command) prepare() error {
	cmd, l := c.cmd, c.jobs.lock
	self, err := jobtree.Self()
	if jobtree.IsTransient(err) {
		return l.Wrap("start a command under lock", err)
	}
	if untracked := err != nil || !l.Held(); untracked && c.jobs.timeLeftMs() != 0 {
		return l.Wrap("start a command under lock", gulmerr.New(gulmerr.ErrInvalid, "a maximum run time needs the lock, and a /proc that shows this process"))
	}
	if err != nil {
		c.jobs.session.Log.Warn("only the lock descriptor tracks the processes of a command", "err", err)
	}
	if err != nil || c.Context.Err() != nil || !l.Held() {
		c.inheritAnyway()
		return nil
	}
	tree, err := c.jobs.newTree(self, cmd)
	if err == nil {
		err = c.register(tree)
	}
	if err != nil {
		return l.Wrap("start a command under lock", err)
	}
	if c.id == "" {
		c.inheritAnyway()
	}

	attr, env := cmd.SysProcAttr, cmd.Env
	c.tree, c.restore = tree, func() { cmd.SysProcAttr, cmd.Env = attr, env }
	if c.cgroup != nil {
		cmd.SysProcAttr = jobtree.StartIn(c.cgroup, attr)
	} else {
		cmd.Env = tree.Mark(cmd.Environ())
	}
	if cmd.Cancel == nil { // Start would not call Done again
		c.immortal = cmd.WaitDelay == 0
		cmd.Cancel = func() error { return os.ErrProcessDone }
	}
	if own := cmd.Cancel; !c.immortal && reflect.ValueOf(own).Pointer() != reflect.ValueOf(c.cancel).Pointer() {
		cmd.Cancel = func() error {
			c.doom()
			return own()
		}
	}
	return nil
}

// admit is the last step before the start, and undoes prepare if a lock is not valid. The context cannot tell: it ends a moment
// later, or much later in a process that was stopped.
func (c *command) admit() error {
	err := c.jobs.checkLocks()
	if err == nil {
		return nil
	}
	if c.tree != nil {
		c.restore()
	}
	if c.cgroup != nil {
		_ = c.cgroup.Close()
	}
	c.jobs.drop(c.Context, c.id)
	return err
}

// inheritAnyway passes on the descriptor despite WithCommandOnly: nothing else keeps the lock if this process is killed.
func (c *command) inheritAnyway() {
	if c.jobs.Only {
		c.jobs.session.Family.Inherit(c.cmd)
	}
}

// register tells the node daemon about the job, and opens its cgroup if it gets one that this process can use.
func (c *command) register(tree *jobtree.Job) error {
	req := &gulmv1.AddJobRequest{Streams: tree.Streams}
	if jobtree.HasCgroup(c.cmd.SysProcAttr) {
		req.NoCgroup = "the application has chosen one for the command"
	}
	for {
		reply, err := c.jobs.add(c.Context, req)
		if err != nil || reply == nil {
			return err
		}
		c.id, tree.ID = reply.GetJob(), reply.GetJob()
		c.jobs.registered.Store(true)
		if reply.GetNoCgroup() != "" || req.GetNoCgroup() != "" {
			return nil
		}
		if c.cgroup, err = tree.OpenCgroup(); err == nil {
			return nil
		}
		c.jobs.drop(c.Context, c.id)
		c.id, req.NoCgroup = "", err.Error()
		if jobtree.IsTransient(err) {
			return err
		}
	}
}

// started records the process. It has not been reaped yet, so its PID is its own.
func (c *command) started() {
	if c.tree == nil {
		return
	}
	c.restore()
	if c.cgroup != nil {
		_ = c.cgroup.Close()
	}
	// Without its root, the job's daemons cannot be told from the command.
	for jobtree.IsTransient(c.tree.Started(c.cmd.Process.Pid)) && c.Context.Err() == nil {
		time.Sleep(jobPeriod)
	}
	c.root = c.tree.Root
	if c.id != "" {
		ctx, cancel := context.WithTimeout(c.Context, briefTimeout)
		defer cancel()
		c.rootUnknown = c.jobs.ask(ctx, func(daemon gulmv1.LocalServiceClient) error { return c.tellRoot(ctx, daemon) }) != nil
	}
	grace := c.cmd.WaitDelay
	c.spare = context.AfterFunc(c.Context, func() { c.reap(grace) })
	c.jobs.remember(c)
}

// hasExited reports whether the command is known to have exited. One that /proc has not shown runs until it has been waited for.
func (c *command) hasExited() bool {
	if c.root == (jobtree.Process{}) {
		return errors.Is(c.cmd.Process.Signal(syscall.Signal(0)), os.ErrProcessDone)
	}
	return !c.root.Alive()
}

// tellRoot tells the node daemon which process is the command. Until then every process of the job keeps the lock and is killed
// with it, daemons included.
func (c *command) tellRoot(ctx context.Context, daemon gulmv1.LocalServiceClient) error {
	_, err := daemon.JobStarted(ctx, &gulmv1.JobStartedRequest{Job: c.id, Pid: uint32(c.cmd.Process.Pid)})
	return err
}

// askToEnd is Jobs.ask for a call that ends the job, and so must tell its processes from daemons.
func (c *command) askToEnd(ctx context.Context, call func(gulmv1.LocalServiceClient) error) error {
	return c.jobs.ask(ctx, func(daemon gulmv1.LocalServiceClient) error {
		// The node daemon takes the command's present session for the job's, and would spare workers in an earlier one.
		if c.rootUnknown && c.tree.RootInSession() {
			_ = c.tellRoot(ctx, daemon) // the job must end in any case
		}
		return call(daemon)
	})
}

// cancel is the default of exec.Cmd.Cancel.
func (c *command) cancel() error {
	if !c.kill() {
		c.mu.Lock()
		c.tree.Doom() // reap repeats the kill, when the command is no longer the parent of anything
		c.mu.Unlock()
	}
	return c.cmd.Process.Kill()
}

// doom comes before the caller's own Cancel. Without it a child in another session would count as a daemon once that has ended
// the command.
func (c *command) doom() {
	asked := false
	if c.id != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), killAnswer)
		defer cancel()
		// If the node daemon does not answer, this process still kills what it can.
		asked = c.askToEnd(ctx, func(daemon gulmv1.LocalServiceClient) error {
			_, err := daemon.DoomJob(ctx, &gulmv1.DoomJobRequest{Job: c.id, InDoubt: c.inDoubt()})
			return err
		}) == nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tree.Doom()
	if !asked {
		c.announceAlone()
	}
}

// reap kills what is left of the job after the end of its context. The command may have exited long before, or the caller's own
// Cancel may be ending it gracefully.
func (c *command) reap(grace time.Duration) {
	if c.immortal {
		close(c.reaped)
		return
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.jobs.ending:
	}
	for c.root.Alive() {
		time.Sleep(jobPeriod)
	}
	for !c.kill() {
		time.Sleep(jobPeriod)
	}
	close(c.reaped)
	if c.id != "" {
		c.askKill(killPatience)
	}
}

// kill kills the processes of the job. It does not wait for their exit. It returns false if it is to be repeated.
func (c *command) kill() bool {
	asked := c.id != "" && c.askKill(killAnswer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tree == nil || asked && len(c.tree.Doomed) == 0 && !c.tree.AllDoomed { // the node daemon may have missed doom
		return true
	}
	if !asked {
		c.announceAlone()
	}
	_ = c.tree.Signal(syscall.SIGKILL) // repeated, also for children that were forked meanwhile
	return c.tree.Signal(syscall.SIGKILL) == nil
}

// askKill reports whether the node daemon kills the job, or has found it over.
func (c *command) askKill(patience time.Duration) bool {
	if c.killed.Load() {
		return true
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), patience)
	defer cancel()
	err := c.askToEnd(ctx, func(daemon gulmv1.LocalServiceClient) error {
		_, err := daemon.KillJob(ctx, &gulmv1.KillJobRequest{Job: c.id, InDoubt: c.inDoubt(), Unreported: c.unreported.Load()})
		return err
	})
	if err == nil || errors.Is(err, gulmerr.ErrInvalid) {
		c.killed.Store(true)
	}
	return c.killed.Load()
}

// isDone reports whether no process of the job keeps the lock any more.
func (c *command) isDone() bool {
	_, done := c.keepers()
	return done
}

// keepers is jobtree.Job.Keepers.
func (c *command) keepers() (keepers []jobtree.Named, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.done {
		keepers, c.done = c.tree.Keepers()
	}
	return keepers, c.done
}
