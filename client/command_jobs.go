package client

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// reapTimeout is how long RunLocked waits for the kill of commands whose context has ended. They keep the lock in any case.
const reapTimeout = time.Second

// WithCommandOnly lets only the process that Command or Exec starts keep the lock, like flock -o. Its descendants neither keep
// the lock nor are killed with it.
func WithCommandOnly() RunOption { return func(r *run) { r.commandOnly = true } }

// nodeJobs is what a Node knows about jobs.
type nodeJobs struct {
	// awaited: the logout is to wait for them; see gulmv1.LogoutRequest.
	awaited atomic.Bool
	// loggedOut tells Logout from Close, which releases nothing.
	loggedOut atomic.Bool
	// keepers: see ShowKeepers. The node's lock guards it.
	keepers []*gulmv1.Keepers
}

// ShowKeepers says which processes keep the locks of this node daemon's finished applications, for up to 1024 sessions. The
// servers show them from the next heartbeat on. The caller does not change them any more.
func (n *Node) ShowKeepers(keepers []*gulmv1.Keepers) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jobs.keepers = keepers[:min(len(keepers), maxStopped)]
}

// noteRejection acts on the result of one attempt to log in.
func (n *Node) noteRejection(err error) {
	n.replaces = blockingIncarnation(err)
	err = gulmerr.FromStatus(err)
	if n.cfg.OnExpired != nil && (errors.Is(err, ErrNodeExpired) || errors.Is(err, ErrNotFenced) || errors.Is(err, gulmerr.ErrFenceLied)) {
		n.cfg.OnExpired()
	}
}

// jobs are the commands of one call of RunLocked.
type jobs struct {
	lock *Lock
	only bool
	// outer are those of the enclosing call of RunLocked, nil for none.
	outer *jobs
	// lease is that of the lockspace, 0 for none.
	lease time.Duration
	// ending is closed when the function of RunLocked has returned.
	ending chan struct{}
	// registered: the node daemon has been told of a Command.
	registered atomic.Bool

	mu sync.Mutex
	// started has at least the commands whose jobs are not done. The others are removed when it has grown to pruneAt.
	started map[*command]bool
	pruneAt int
}

// jobsKey is the key of the jobs in the context of RunLocked's function.
type jobsKey struct{}

func jobsFrom(ctx context.Context) *jobs {
	j, _ := ctx.Value(jobsKey{}).(*jobs)
	return j
}

// isRelease reports whether Unlock or Logout is the cause with which a command's context has ended.
func (j *jobs) isRelease(cause error) bool {
	for ; j != nil; j = j.outer {
		if errors.Is(cause, ErrUnlocked) && !j.lock.held.Load() || errors.Is(cause, ErrClosed) && j.lock.space.node.jobs.loggedOut.Load() {
			return true
		}
	}
	return false
}

// newTree returns this process's view of the job of a command.
func (j *jobs) newTree(self jobtree.Process, cmd *exec.Cmd) *jobtree.Job {
	tree := jobtree.New(self, os.Geteuid())
	tree.Only, tree.Descriptor = j.only, "/"+hex.EncodeToString(j.lock.space.node.loginID)
	for _, stream := range []any{cmd.Stdin, cmd.Stdout, cmd.Stderr} { // the command may exit before anyone has seen them
		f, _ := stream.(*os.File)
		if raw, err := f.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { tree.Streams = append(tree.Streams, jobtree.StreamID(self.PID, int(fd))) })
		}
	}
	tree.Streams = slices.DeleteFunc(tree.Streams, func(id string) bool { return id == "" })
	return tree
}

// ask makes a call to the node daemon, and repeats it while the daemon is away. It needs neither a master nor the session.
func (j *jobs) ask(ctx context.Context, call func(gulmv1.LocalServiceClient) error) error {
	n := j.lock.space.node
	for pause := (route.Pauses{Min: jobPeriod, Max: killAnswer}); ; {
		conn, err := n.servers.Connect(route.Way{Addr: n.cfg.Socket})
		if err != nil {
			return err
		}
		err = gulmerr.FromStatus(call(gulmv1.NewLocalServiceClient(conn)))
		_ = conn.Close()
		if !errors.Is(err, ErrUnavailable) || !pause.Wait(ctx) {
			return err
		}
	}
}

// describe adds the locks that a job keeps to its request, and the shortest of their leases.
func (j *jobs) describe(req *gulmv1.AddJobRequest) {
	req.LoginId, req.CommandOnly, req.LeaseMs, req.OuterLoginIds = j.lock.space.node.loginID, j.only, j.lease.Milliseconds(), nil
	for outer := j.outer; outer != nil; outer = outer.outer {
		n := outer.lock.space.node
		if !n.cfg.local || outer.only && !j.only {
			continue
		}
		req.OuterLoginIds = append(req.OuterLoginIds, n.loginID)
		if ms := outer.lease.Milliseconds(); ms != 0 && (req.LeaseMs == 0 || ms < req.LeaseMs) {
			req.LeaseMs = ms
		}
		if !req.GetExec() {
			outer.registered.Store(true)
		}
	}
}

// add tells the node daemon about a job. The reply is nil if there is no daemon, or one that is too old for that.
func (j *jobs) add(ctx context.Context, req *gulmv1.AddJobRequest) (reply *gulmv1.AddJobReply, err error) {
	n := j.lock.space.node
	why := "the application has no node daemon"
	if n.cfg.local {
		j.describe(req)
		asking, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		err = j.ask(asking, func(daemon gulmv1.LocalServiceClient) (err error) {
			reply, err = daemon.AddJob(asking, req)
			return err
		})
		switch why = reply.GetNoCgroup(); {
		case errors.Is(err, gulmerr.ErrVersion):
			why = "the node daemon is too old"
		case ctx.Err() != nil && err != nil:
			return nil, context.Cause(ctx)
		case asking.Err() != nil && err != nil:
			return nil, gulmerr.New(ErrUnavailable, "no answer from the node daemon within %v", answerTimeout)
		case err != nil:
			return nil, err
		}
	}
	if why != "" {
		n.log.Warn("job has no cgroup, some of its processes may go unnoticed", "reason", why)
	}
	return reply, nil
}

// drop tells the node daemon that the command of a job was not started.
func (j *jobs) drop(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTimeout)
	defer cancel()
	err := j.ask(ctx, func(daemon gulmv1.LocalServiceClient) error {
		_, err := daemon.DropJob(ctx, &gulmv1.DropJobRequest{Job: id})
		return err
	})
	if err != nil {
		j.lock.space.node.log.Warn("node daemon keeps the job of a command that was not started", "err", err)
	}
}

// become makes this process a job, before it executes a command with the returned environment. undo is for when that fails.
func (j *jobs) become(ctx context.Context, env []string) (_ []string, undo func(), err error) {
	n := j.lock.space.node
	if !j.only || !n.cfg.local {
		err = n.KeepOverExec()
	}
	if err := errors.Join(err, j.lock.Valid()); err != nil {
		return nil, nil, err
	}
	reply, err := j.add(ctx, &gulmv1.AddJobRequest{Exec: true})
	if err != nil {
		return nil, nil, j.lock.wrap("start a command under lock", err)
	}
	if reply.GetNoCgroup() != "" {
		env = (&jobtree.Job{ID: reply.GetJob()}).Mark(env)
	}
	return env, func() {
		if reply != nil {
			j.drop(ctx, reply.GetJob())
		}
	}, nil
}

// remember adds a command that has started. reap is called when its context ends.
func (j *jobs) remember(c *command, reap func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	c.spare = context.AfterFunc(c.Context, reap)
	if len(j.started) >= j.pruneAt {
		for old := range j.started {
			if !old.root.Alive() && old.isDone() {
				old.spare()
				delete(j.started, old)
			}
		}
		j.pruneAt = 2*len(j.started) + 16
	}
	j.started[c] = true
}

func (j *jobs) forget(c *command) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.started, c)
}

// end prepares the logout after the function of RunLocked has returned. It calls cancel, which ends the function's context and
// so kills the commands that still run. What a finished command has left behind continues, and keeps the lock. ctx is that
// of RunLocked.
func (j *jobs) end(ctx context.Context, cancel func()) {
	j.mu.Lock()
	all := slices.Collect(maps.Keys(j.started))
	j.mu.Unlock()
	spared := map[*command]bool{}
	for _, c := range all {
		spared[c] = c.Context.Err() == nil && !c.root.Alive() && c.spare()
	}
	close(j.ending)
	cancel()

	patience, stop := context.WithTimeout(context.WithoutCancel(ctx), reapTimeout)
	defer stop()
	for _, c := range all {
		if !spared[c] && c.Context.Err() != nil {
			select {
			case <-c.reaped:
			case <-patience.Done():
			}
		}
	}
	n := j.lock.space.node
	if !n.jobs.loggedOut.Load() {
		j.await(ctx, slices.DeleteFunc(all, func(c *command) bool { return c.id != "" }), spared)
	}
	if j.registered.Load() && j.lock.held.Load() {
		n.jobs.awaited.Store(true)
		_ = n.family.File().Close() // the daemon waits for all who have it open
	}
}

// await waits for jobs that the node daemon does not know, since the logout would release their lock.
func (j *jobs) await(ctx context.Context, commands []*command, spared map[*command]bool) {
	held := j.lock.Context()
	for pause := (route.Pauses{Min: time.Millisecond, Max: killAnswer}); j.lock.held.Load(); pause.Wait(context.WithoutCancel(ctx)) {
		if commands = slices.DeleteFunc(commands, (*command).isDone); len(commands) == 0 {
			return
		}
		for _, c := range commands {
			if !c.immortal && (spared[c] && (ctx.Err() != nil || held.Err() != nil) || !spared[c] && c.Context.Err() != nil && !c.root.Alive()) {
				c.kill()
			}
		}
	}
}
