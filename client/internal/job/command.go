package job

import (
	"cmp"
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
	// id is the node daemon's.
	id string
	// self is this process, zero if /proc does not show it.
	self jobtree.Process
	// restore undoes the changes to cmd.
	restore func()
	// cgroup is open from prepare to started, nil for none.
	cgroup *os.File
	// immortal: the caller wants nothing to happen when the context ends.
	immortal bool
	root     jobtree.Process
	// spare keeps the end of the context from killing the job. It returns false if that is too late.
	spare func() bool

	mu sync.Mutex
	// tree is what this process can see of the job.
	tree jobtree.Tree
	// done spares isDone a further survey.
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
	err := c.Context.Err()
	if err != nil {
		return err
	}
	if !l.Held() {
		return l.Wrap("start a command under lock", cmp.Or[error](l.Valid(), gulmerr.ErrNotHeld))
	}
	if c.self, err = jobtree.Self(); !jobtree.IsTransient(err) {
		err = c.register(err)
	}
	if err != nil {
		return l.Wrap("start a command under lock", err)
	}

	attr := cmd.SysProcAttr
	c.restore = func() {
		if cmd.SysProcAttr = attr; c.cgroup != nil {
			_ = c.cgroup.Close()
		}
	}
	if c.cgroup != nil {
		cmd.SysProcAttr = jobtree.StartIn(c.cgroup, attr)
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
	if own := c.jobs.lock.Valid(); own != nil { // only an enclosing lock may have been released
		err = c.jobs.lock.Wrap("start a command under lock", own)
	}
	if err == nil {
		return nil
	}
	c.restore()
	c.jobs.drop(c.Context, c.id)
	return err
}

// register tells the node daemon about the job, and opens its cgroup. If this process cannot start a command there, as in most
// containers, the daemon moves it. unusable is a reason for that, nil for none.
func (c *command) register(unusable error) error {
	if jobtree.HasCgroup(c.cmd.SysProcAttr) {
		return gulmerr.New(gulmerr.ErrInvalid, "a job gets a cgroup of its own: do not set SysProcAttr.UseCgroupFD")
	}
	for req := (&gulmv1.AddJobRequest{}); ; {
		if unusable != nil {
			req.NoCgroup = unusable.Error()
		}
		reply, err := c.jobs.add(c.Context, req)
		if err != nil {
			return err
		}
		c.id, c.tree.Only = reply.GetJob(), c.jobs.Only
		c.jobs.registered.Store(true)
		if reply.GetNoCgroup() != "" || unusable != nil {
			c.tree.FindCgroup(c.self, c.id)
			return nil
		}
		if c.cgroup, unusable = c.tree.OpenCgroup(c.self, c.id); unusable == nil {
			return nil
		}
		c.jobs.drop(c.Context, c.id)
		if jobtree.IsTransient(unusable) {
			return unusable
		}
	}
}

// started records the process. It has not been reaped yet, so its PID is its own.
func (c *command) started() {
	c.restore()
	for jobtree.IsTransient(c.tree.Started(c.self, c.cmd.Process.Pid)) && c.Context.Err() == nil {
		time.Sleep(jobPeriod)
	}
	c.root = c.tree.Root
	if c.tellRoot(c.Context, briefTimeout) != nil { // nothing kills the command meanwhile
		// Not awaited: Start must not wait for a restart of the node daemon.
		go func() { _ = c.tellRoot(context.WithoutCancel(c.Context), killPatience) }()
	}
	grace := c.cmd.WaitDelay
	c.spare = context.AfterFunc(c.Context, func() { c.reap(grace) })
	c.jobs.remember(c)
}

// hasExited reports whether the command is known to have exited. One that /proc has not shown runs until it has been waited for.
func (c *command) hasExited() bool {
	if c.root == (jobtree.Process{}) {
		return c.isReaped()
	}
	return !c.root.Alive()
}

func (c *command) isReaped() bool {
	return errors.Is(c.cmd.Process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// tellRoot tells the node daemon which process is the command.
func (c *command) tellRoot(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return c.jobs.ask(ctx, func(daemon gulmv1.LocalServiceClient) error {
		if c.isReaped() { // its PID may be that of another child
			return nil
		}
		_, err := daemon.JobStarted(ctx, &gulmv1.JobStartedRequest{Job: c.id, Pid: uint32(c.cmd.Process.Pid)})
		return err
	})
}

// askWithin is Jobs.ask for a call that the end of the command's context does not cancel.
func (c *command) askWithin(patience time.Duration, call func(context.Context, gulmv1.LocalServiceClient) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), patience)
	defer cancel()
	return c.jobs.ask(ctx, func(daemon gulmv1.LocalServiceClient) error { return call(ctx, daemon) })
}

// cancel is the default of exec.Cmd.Cancel.
func (c *command) cancel() error {
	c.kill() // reap repeats it
	return c.cmd.Process.Kill()
}

// doom comes before the caller's own Cancel, after which a child outside the cgroup would have no parent to be found by.
func (c *command) doom() {
	err := c.askWithin(killAnswer, func(ctx context.Context, daemon gulmv1.LocalServiceClient) error {
		_, err := daemon.DoomJob(ctx, &gulmv1.DoomJobRequest{Job: c.id, InDoubt: c.inDoubt()})
		return err
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.tree.Survey(); err != nil {
		c.announceAlone(s)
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
	c.askKill(killPatience)
}

// kill kills the processes of the job. It does not wait for their exit. It returns false if it is to be repeated.
func (c *command) kill() bool {
	asked := c.askKill(killAnswer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !asked {
		c.announceAlone(c.tree.Survey())
	}
	c.tree.KillOnce() // twice, for children that were forked meanwhile; the node daemon may also have missed doom or the start
	return c.tree.KillOnce().Err == nil
}

// askKill reports whether the node daemon kills the job, or has found it over.
func (c *command) askKill(patience time.Duration) bool {
	if c.killed.Load() {
		return true
	}
	err := c.askWithin(patience, func(ctx context.Context, daemon gulmv1.LocalServiceClient) error {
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = c.done || c.hasExited() && c.tree.Survey().IsEmpty()
	return c.done
}
