package noded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/proto/timing"
)

// actor is a goroutine of a caller.
type actor struct {
	*room
	host *caller
	name string
	rnd  *rand.Rand
	// calls numbers its logins, so that a session that is left names its call.
	calls int
	// hasty: all its timeouts are short.
	hasty bool
}

func (w *room) newActor(c *caller, role string) *actor {
	name := fmt.Sprintf("%s-%s%d", c.name, role, c.actors.Add(1))
	return &actor{room: w, host: c, name: name, rnd: w.seed.Rand(name)}
}

func (a *actor) config(call string) client.Config {
	a.calls++
	return a.configOf(a.host.simulated, fmt.Sprintf("%s-%s%d", a.name, call, a.calls), client.ReleaseLocks)
}

func (a *actor) configOf(p *simulated, name string, onEnd client.ProgramEnd) client.Config {
	cfg := client.Config{Log: a.log.With("process", name)}
	a.host.machine.asProgram(p, name, onEnd, 0)(&cfg)
	return cfg
}

// patience draws a timeout. The short ones end in the middle of a call on a healthy cluster.
func (a *actor) patience() time.Duration {
	if a.hasty {
		return upTo(a.rnd, 40)
	}
	return time.Duration(a.rnd.Int64N(int64(oneOf(a.rnd, 4*time.Millisecond, 40*time.Millisecond, time.Second, 8*time.Second))))
}

// limit returns a context that has a deadline or is cancelled, and the time at which it ends at the latest. gRPC tells the daemon only of a deadline.
func (a *actor) limit(parent context.Context) (context.Context, time.Time, context.CancelFunc) {
	end := time.Now().Add(a.patience())
	if a.rnd.IntN(3) == 0 {
		ctx, cancel := context.WithCancel(parent)
		time.AfterFunc(time.Until(end), cancel)
		return ctx, end, cancel
	}
	ctx, cancel := context.WithDeadline(parent, end)
	return ctx, end, cancel
}

// try makes a call with a random timeout, and checks when it returns.
func (a *actor) try(what string, call func(context.Context) error) error {
	ctx, end, cancel := a.limit(context.Background())
	defer cancel()
	err := call(ctx)
	a.returned(what, end, err)
	return err
}

// makeCalls makes calls with sessions of their own until ctx ends.
func (a *actor) makeCalls(ctx context.Context) {
	for timing.Sleep(ctx, upTo(a.rnd, 2000)) {
		a.makeCall()
	}
}

func (a *actor) makeCall() {
	switch kind := a.rnd.IntN(8); {
	case kind == 0:
		a.visit()
	case kind == 1 && !a.leasesOnly && a.lastingCallers:
		a.runKeeping()
	default:
		a.runJob(context.Background(), nil)
	}
}

var errPlanned = errors.New("planned failure")

// survive returns the result of call, or errPlanned if it panics with that.
func survive(call func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			if err, _ = r.(error); !errors.Is(err, errPlanned) {
				panic(r)
			}
		}
	}()
	return call()
}

// runJob calls RunLocked or Lead within the jobs that hold the locks in outer.
func (a *actor) runJob(parent context.Context, outer []string) {
	ctx, due, cancel := a.limit(parent)
	defer cancel()
	what, name := oneOf(a.rnd, "RunLocked", "RunLocked", "Lead"), oneOf(a.rnd, "a", "b", "c", a.name, a.name)
	options := []client.RunOption{client.WithConfig(a.config(what)), client.WithMinHold(oneOf(a.rnd, 0, 0, 0, time.Second))}
	if a.rnd.IntN(4) == 0 {
		options = append(options, client.WithWait(oneOf(a.rnd, 0, a.patience())))
	}
	job := func(ctx context.Context) error {
		extra := time.Duration(0)
		defer func() { due = laterOf(due, time.Now()).Add(extra) }()
		defer a.holdLock(client.LockFrom(ctx))()
		switch a.rnd.IntN(8) {
		case 0, 1, 2:
			for range 3 {
				a.runJob(ctx, append(slices.Clone(outer), name))
			}
		case 3:
			if a.lastingCallers {
				extra = commandExit
				a.runCommand(ctx)
			}
		}
		timing.Sleep(ctx, upTo(a.rnd, 1500))
		if a.rnd.IntN(6) == 0 {
			panic(errPlanned)
		}
		return oneOf(a.rnd, nil, nil, errPlanned)
	}
	deadlocks := slices.Contains(outer, name) && ctx.Err() == nil
	err := survive(func() error {
		if what == "Lead" {
			return client.Lead(ctx, name, func(ctx context.Context, _ uint64) (err error) {
				err = errPlanned // stays if the job panics
				defer func() {
					if err != nil {
						a.failedTerms.add(name)
					}
				}()
				return job(ctx)
			}, options...)
		}
		return client.RunLocked(ctx, name, job, options...)
	})
	a.returned(what, due, err)
	if deadlocks && !errors.Is(err, client.ErrDeadlock) {
		a.violated("a job that waits for itself gets ErrDeadlock", "%s of %q within %q: %v", what, name, outer, err)
	}
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// runCommand runs a command to its end, or leaves one running that the end of ctx must kill.
func (a *actor) runCommand(ctx context.Context) {
	cmd := client.Command(ctx, "sleep", oneOf(a.rnd, "0", "600"))
	if cmd.Start() != nil {
		return
	}
	a.hit("command started")
	if cmd.Args[1] == "0" {
		a.awaitExit(cmd)
	}
	context.AfterFunc(ctx, func() {
		time.Sleep(commandExit)
		a.awaitExit(cmd)
		_ = cmd.Wait() // it may have been killed
	})
}

// awaitExit stops the simulated time until a command has exited.
func (a *actor) awaitExit(cmd *exec.Cmd) {
	p, _ := proc.Find(cmd.Process.Pid, 0) // it is not reaped yet
	pause := unix.NsecToTimespec(int64(time.Millisecond))
	for range proctest.Deadline.Milliseconds() {
		if !p.InJob().Alive() {
			return
		}
		_ = unix.Nanosleep(&pause, nil)
	}
	a.violated("a command ends with its context", "%v of %s", cmd, a.name)
	_ = cmd.Process.Kill()
}

// runKeeping runs a job with KeepLocks in a process of its own. Only a panic ends that process, which leaves the lock to its machine.
func (a *actor) runKeeping() {
	p := a.host.machine.start()
	ctx, due, cancel := a.limit(context.Background())
	defer cancel()
	err := survive(func() error { return a.keep(ctx, p, a.rnd.IntN(3) == 0) })
	if errors.Is(err, errPlanned) {
		due = due.Add(crashExtra)
		a.host.machine.end(p)
	}
	a.returned("RunLocked with KeepLocks", due, err)
}

func (a *actor) keep(ctx context.Context, p *simulated, panics bool) error {
	return client.RunLocked(ctx, "kept", func(ctx context.Context) error {
		defer a.holdLock(client.LockFrom(ctx))()
		m, keeper := a.host.machine, &a.callers.holders.keeper
		if by := keeper.Swap(m); by != nil && by != m {
			a.violated("KeepLocks leaves a lock to its machine", "%s has got that of %s", m.name, by.name)
		}
		timing.Sleep(ctx, upTo(a.rnd, 500))
		if panics {
			panic(errPlanned)
		}
		keeper.Store(nil)
		return nil
	}, client.WithConfig(a.configOf(p, "keeper", client.KeepLocks)))
}

// dial returns nil if the login fails.
func (a *actor) dial() (node *client.Node) {
	_ = a.try("Dial", func(ctx context.Context) (err error) {
		node, err = client.Dial(ctx, a.config("Dial"))
		return err
	})
	return node
}

func (a *actor) logout(node *client.Node) {
	ctx, end, cancel := a.limit(context.Background())
	defer cancel()
	a.returned("Logout", end.Add(logoutExtra), node.Logout(ctx))
}

// visit is a short session.
func (a *actor) visit() {
	node := a.dial()
	if node == nil {
		return
	}
	defer a.logout(node)
	for range a.rnd.IntN(3) {
		a.use(node)
	}
}

// reside uses one session from several goroutines until calling ends, and then calls idle. The session lasts until staying ends, so
// that no logout hides what a failed call has left.
func (a *actor) reside(calling, staying context.Context, idle func()) {
	for timing.Sleep(calling, 100*time.Millisecond) {
		node := a.dial()
		if node == nil {
			continue
		}
		defer a.logout(node)
		a.host.resident.Store(node)
		var users sync.WaitGroup
		for range 4 {
			user := a.newActor(a.host, "user")
			users.Go(func() {
				for node.Err() == nil && timing.Sleep(calling, upTo(user.rnd, 1500)) {
					user.use(node)
				}
			})
		}
		users.Wait()
	}
	idle()
	<-staying.Done()
}

// use takes a set or some ranges, and releases only what it has been granted.
func (a *actor) use(node *client.Node) {
	var opts client.JoinOptions
	if a.leasesOnly {
		opts = client.JoinOptions{Policy: client.PolicyLease, Lease: a.lease}
	}
	if a.rnd.IntN(3) == 0 {
		opts.Cache = &client.Cache{Idle: time.Second}
	}
	space, joined := node.Lockspace("data")
	join := func(ctx context.Context) (err error) {
		space, err = node.Join(ctx, "data", opts)
		return err
	}
	if joined || a.try("Join", join) == nil {
		oneOf(a.rnd, a.useSet, a.useRanges, a.useRanges, a.useFlock)(space)
	}
}

func (a *actor) useSet(space *client.Lockspace) {
	var entries []client.SetEntry
	for _, i := range a.rnd.Perm(6)[:1+a.rnd.IntN(3)] {
		entries = append(entries, client.SetEntry{Name: fmt.Sprint("page", i), Mode: oneOf(a.rnd, client.PR, client.EX)})
	}
	var locks []*client.Lock
	_ = a.try("LockSet", func(ctx context.Context) (err error) {
		locks, err = oneOf(a.rnd, space.LockSet, space.TryLockSet)(ctx, entries)
		return err
	})
	for _, l := range locks {
		if a.rnd.IntN(4) == 0 {
			_ = a.try("Convert", func(ctx context.Context) error { return l.Convert(ctx, client.EX) })
		}
		defer func() { _ = l.Unlock() }() // fails only when the session is over
		defer a.holdLock(l)()
	}
	time.Sleep(upTo(a.rnd, 300))
}

// useRanges makes overlapping requests for one owner: first to read, then to write, so that none weakens another.
func (a *actor) useRanges(space *client.Lockspace) {
	file, owner := oneOf(a.rnd, "shared", a.host.machine.name, a.name), space.Node().NewRangeOwner()
	var granted []client.Range
	var releases []func()
	for _, mode := range []ranges.Mode{ranges.Read, ranges.Write, ranges.Write}[a.rnd.IntN(3):] {
		start := a.rnd.Uint64N(12)
		r := client.Range{Owner: owner, Start: start, End: start + a.rnd.Uint64N(6), Kind: client.RangeRead}
		if mode == ranges.Write {
			r.Kind = client.RangeWrite
		}
		err := a.try("RangeLock", func(ctx context.Context) (err error) {
			if a.rnd.IntN(3) == 0 {
				_, err = space.TryRangeLock(ctx, file, r)
			} else {
				_, err = space.RangeLock(ctx, file, r)
			}
			return err
		})
		if err == nil {
			granted = append(granted, r)
			releases = append(releases, a.hold("file "+space.Name()+"/"+file, a.name, ranges.NewSpan(r.Start, r.End, mode), space.Node().Valid))
		}
		time.Sleep(upTo(a.rnd, 200))
	}
	for _, release := range releases {
		release()
	}
	for _, r := range granted {
		_ = a.try("RangeUnlock", func(ctx context.Context) error { return space.RangeUnlock(ctx, file, r) })
	}
}

func (a *actor) useFlock(space *client.Lockspace) {
	file, owner := oneOf(a.rnd, "shared", a.name), space.Node().NewRangeOwner()
	err := a.try("Flock", func(ctx context.Context) (err error) {
		if a.rnd.IntN(2) == 0 {
			_, err = space.TryFlock(ctx, file, owner, client.RangeWrite)
		} else {
			_, err = space.Flock(ctx, file, owner, client.RangeWrite)
		}
		return err
	})
	if err != nil {
		return
	}
	release := a.hold("flock "+space.Name()+"/"+file, a.name, ranges.Span{Mode: ranges.Write}, space.Node().Valid)
	time.Sleep(upTo(a.rnd, 300))
	release()
	_ = a.try("RangeCloseAll", func(ctx context.Context) error { return space.RangeCloseAll(ctx, owner) })
}

// candidate is a call of Lead that never resigns.
type candidate struct {
	election string
	leads    atomic.Bool
	withdraw context.CancelFunc
}

// stand starts a candidate after a delay. As leader it notices a doubt in one of the ways that the guide allows.
func (a *actor) stand(ctx context.Context, election string, delay time.Duration) *candidate {
	c := &candidate{election: election}
	ctx, c.withdraw = context.WithCancel(ctx)
	rule := "Lead stands until its context ends"
	lead := func(ctx context.Context, _ uint64) error {
		l := client.LockFrom(ctx)
		defer a.holdLock(l)()
		rule = "a deposed leader stands again"
		c.leads.Store(true)
		defer c.leads.Store(false)
		work, stop := context.WithCancel(ctx)
		defer stop()
		if a.rnd.IntN(4) > 0 { // it may return before ctx has ended
			defer context.AfterFunc(l.Context(), stop)()
		}
		<-work.Done()
		err := l.Valid()
		if err != nil {
			a.failedTerms.add(election)
		}
		return err
	}
	a.goInside(a.host, func() {
		time.Sleep(delay)
		if err := client.Lead(ctx, election, lead, client.WithConfig(a.config("Lead"))); ctx.Err() == nil {
			a.violated(rule, "%s: %v", a.name, err)
		}
	})
	return c
}
