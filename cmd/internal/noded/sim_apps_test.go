package noded

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// The lockspaces of a room.
const (
	fencedSpace  = "fenced"
	leasedSpace  = "leased"
	longSpace    = "long"
	manualSpace  = "manual"
	mountedSpace = "gfs"
	fsJournals   = 6
)

// appClock is by how much the time namespace of the applications is ahead.
const appClock = -20 * time.Second

type lockName struct{ space, name string }

func (l lockName) String() string { return l.space + "/" + l.name }

func (l lockName) options(lease time.Duration) client.JoinOptions {
	if l.space == leasedSpace {
		return client.JoinOptions{Policy: client.PolicyLease, Lease: lease}
	}
	if l.space == longSpace {
		return client.JoinOptions{Policy: client.PolicyLease, Lease: deckLongLease}
	}
	if l.space == manualSpace {
		return client.JoinOptions{Policy: client.PolicyManual}
	}
	return client.JoinOptions{}
}

// apps are the applications of a room. None looks at its lock after the grant: it may write at any time until it is told to
// stop, is killed, or its machine loses power. So a second grant meanwhile is a write after the lock has moved.
type apps struct {
	// fs judges the file system, and disk the other locks. Their incarnations are boots, since the servers may lose theirs.
	disk, fs *gulmtest.Disk

	mu  sync.Mutex
	all []*app
	// last has the newest grant of each lock that was ever granted.
	last map[lockName]grant
	// holds has the newest minimum hold of each lock.
	holds map[lockName]minimumHold
	// endedHolds has when gulm_tool end-hold can last have taken effect on a lock.
	endedHolds map[lockName]time.Time
	// awaitsAck has the newest grant of each lock under the policy manual whose holder has lost power.
	awaitsAck map[lockName]grant
}

type grant struct {
	node string
	// Its log entry is from between askedAt and at.
	askedAt, at time.Time
}

func newApps(seed uint64) apps {
	return apps{
		disk: gulmtest.NewDisk(seed), fs: gulmtest.NewDisk(seed), last: map[lockName]grant{}, holds: map[lockName]minimumHold{},
		endedHolds: map[lockName]time.Time{}, awaitsAck: map[lockName]grant{},
	}
}

// app is an application.
type app struct {
	job
	name string
	lock lockName
	rnd  *rand.Rand
	room *room
	// began is the time of its start.
	began time.Time
	// session is that of its node daemon at its start, 0 for none.
	session uint64
	// context is the newest one of held. Only checkContext uses it.
	context context.Context
	// signalledAt is nil until a node daemon signals it or its child.
	signalledAt atomic.Pointer[time.Time]
	// err is the result of its newest login or request. Only its own goroutine uses it.
	err error
	// minHold is set before its login.
	minHold time.Duration
	// leased: it was started for a lock in leasedSpace.
	leased bool
	// untold is the lock of one that listens for callbacks, until the first.
	untold atomic.Pointer[client.Lock]
	// orphan is the lock that it leaves to its machine, nil for none.
	orphan atomic.Pointer[lockName]
	// held is the lock that acquire has got.
	held atomic.Pointer[client.Lock]
	// watched has the nodes as watchNodes has last seen them, and is nil for other applications.
	watched atomic.Pointer[map[string]client.NodeInfo]
	// ask ends when it is to give up its locks. over is closed when it has ended.
	ask    context.Context
	cancel context.CancelFunc
	over   chan struct{}
	// wants has the locks that a mount is to take. It is nil for other applications.
	wants chan lockName
	// careful: it watches its lease itself. That is set before its login.
	careful bool
	// direct: it has a direct login. fails: it ends by a crash or a withdrawal.
	direct, fails atomic.Bool
	// awaitsKill: it writes under a lease, and does not watch it.
	awaitsKill atomic.Bool
	// inFunction: only the function of its run gives it a lease.
	inFunction atomic.Bool
	// isScript: the node daemon takes its lock.
	isScript atomic.Bool
	// straggles: it does not end when its machine shuts down.
	straggles atomic.Bool
	// mounted: it has got a journal.
	mounted atomic.Bool
	// leaseRuns reports whether it may still write, and is nil unless it watches its own lease. The mutex of apps guards it.
	leaseRuns func() bool
}

func (u *app) stop() {
	u.resume()
	u.cancel()
}

func (m *machine) holder(owner string) gulmtest.Holder {
	return gulmtest.Holder{Node: m.name, Incarnation: uint64(m.number) + 1, Owner: owner, Session: owner}
}

// starts returns a step that starts an application.
func starts(run func(*room, *app)) func(*room, step) bool {
	return func(w *room, s step) bool {
		l := lockName{oneOf(s.rnd, fencedSpace, fencedSpace, leasedSpace), oneOf(s.rnd, "a", "b", "c")}
		if w.leasesOnly {
			l.space = leasedSpace
		}
		return w.startApp(s.node, l, s.rnd, run) != nil
	}
}

// startApp returns nil if the node is off.
func (w *room) startApp(node string, l lockName, rnd *rand.Rand, run func(*room, *app)) *app {
	m := w.live(node)
	if m == nil {
		return nil
	}
	u := &app{job: job{simulated: m.start(), machine: m}, lock: l, room: w, began: time.Now(), rnd: rnd, over: make(chan struct{})}
	if l.space == mountedSpace {
		u.wants = make(chan lockName, 8)
	}
	u.name, u.leased = u.host.Name(), l.space == leasedSpace
	u.session, _, _ = nodelogin.Silence(m.runDir)
	u.ask, u.cancel = context.WithCancel(m.ctx)
	w.handleSignals(u)
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	w.apps.all = append(w.apps.all, u)
	w.running.Go(func() {
		defer close(u.over)
		defer u.cancel()
		run(w, u)
		if m.end(u.simulated); u.node != nil {
			_ = u.node.Close()
		}
	})
	return u
}

// handleSignals lets most applications ignore SIGTERM, so that only SIGKILL keeps them from the next holder.
func (w *room) handleSignals(u *app) {
	u.machine.mu.Lock()
	defer u.machine.mu.Unlock()
	u.onTerm = func() {}
	if u.rnd != nil && u.rnd.IntN(4) == 0 {
		u.onTerm = u.cancel
	}
	u.onKill = func() {
		u.host.Crash()
		u.cancel()
		time.Sleep(time.Nanosecond) // it tells the disk before the daemon can see its end
	}
}

// appsThat returns those that run and match, the oldest first.
func (w *room) appsThat(match func(*app) bool) []*app {
	all := locked(&w.apps.mu, func() []*app { return slices.Clone(w.apps.all) })
	return slices.DeleteFunc(all, func(u *app) bool { return u.ask.Err() != nil || !match(u) })
}

// target returns a matching application for a step: one of its node, else any, else nil. It is never a probe.
func (w *room) target(s step, match func(*app) bool) *app {
	all := w.appsThat(func(u *app) bool { return u.lock.name != probeLock && match(u) })
	if own := slices.DeleteFunc(slices.Clone(all), func(u *app) bool { return u.machine.name != s.node }); len(own) > 0 {
		all = own
	}
	if len(all) == 0 {
		return nil
	}
	return oneOf(s.rnd, all...)
}

// granted tells a disk of a grant, and first of the earlier holders whose leases have ended.
func (w *room) granted(disk *gulmtest.Disk, u *app, l lockName, token uint64, leaseRuns func() bool) {
	us := &w.apps
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, other := range us.all {
		if runs := other.leaseRuns; runs != nil && other.lock == l && !runs() {
			w.running.Go(func() { w.checkStaysInvalid(other, runs) })
			other.leaseRuns = nil
			w.released(other)
		}
	}
	w.log.Info("granted", "lock", l, "process", u.name)
	u.leaseRuns = leaseRuns
	us.last[l] = grant{u.machine.name, u.began, time.Now()}
	disk.Granted(u.machine.holder(u.name), l.String(), gulmtest.EX, token)
}

func (w *room) released(u *app) { w.apps.disk.Released(u.machine.holder(u.name), u.lock.String()) }

// write relies on the lock of a program until that is to stop.
func (w *room) write(u *app, l *client.Lock) { w.writeWith(u, l.Token()) }

func (w *room) writeWith(u *app, token uint64) {
	g := grant{u.machine.name, u.began, time.Now()}
	w.checkHold(u)
	w.checkAcknowledged(u)
	w.noteHold(u, u.minHold)
	w.granted(w.apps.disk, u, u.lock, token, nil)
	if u.lock.space == leasedSpace {
		u.awaitsKill.Store(true)
	}
	<-u.ask.Done()
	w.released(u)
	if u.lock.space == manualSpace && u.machine.ctx.Err() != nil && !isClosed(u.machine.shutdown) {
		w.apps.mu.Lock()
		defer w.apps.mu.Unlock()
		w.apps.awaitsAck[u.lock] = g
	}
}

// checkAcknowledged fails the test if a lock under the policy manual has left a failed machine without the operator.
func (w *room) checkAcknowledged(u *app) {
	from := locked(&w.apps.mu, func() grant {
		defer delete(w.apps.awaitsAck, u.lock)
		return w.apps.awaitsAck[u.lock]
	})
	if from.node == "" || w.isAcknowledged(from.node, from.at) {
		return
	}
	isLost := w.power.wasLost(from.askedAt, from.at)
	if !w.tolerates(from.node, "unknown node is not heard", isLost && from.node == w.spare.Name) {
		w.stuck("%s gets %v, although %s was not acknowledged", u.name, u.lock, from.node)
	}
}

// login logs an application in through the node daemon.
func (u *app) login(ctx context.Context, onEnd client.ProgramEnd) (ok bool) {
	u.node, u.err = u.machine.boot.Dial(ctx, u.machine.asProgram(u.simulated, u.name, onEnd, appClock), u.askForKill)
	return u.err == nil
}

// askForKill has the node daemon end an application before its lease does.
func (u *app) askForKill(cfg *client.Config) {
	if !u.careful && !u.inFunction.Load() {
		cfg.Lease = u.lock.options(u.room.lease).Lease
	}
}

// acquire returns nil if the lock is not granted.
func (u *app) acquire(ctx context.Context, options ...client.Option) *client.Lock {
	space, err := u.node.Join(ctx, u.lock.space, u.lock.options(u.room.lease))
	if u.err = err; err != nil {
		return nil
	}
	before := u.room.appliedIndex()
	l, err := space.Lock(ctx, u.lock.name, client.EX, options...)
	if u.err = err; err == nil && !u.direct.Load() {
		u.room.checkPosition(u, before)
	}
	isRejected := u.room.operator.hasLimited.Load() && errors.Is(err, client.ErrLimit)
	if err != nil && !isRejected && len(options) == 0 && timing.Sleep(ctx, time.Second) && u.node.Valid() == nil {
		u.machine.sim.t.Errorf("the request of %s has failed, although its session continues: %v", u.name, err)
	}
	u.held.Store(l)
	return l
}

// holdLock is a program that may become unable to speak while it has its lock.
func (w *room) holdLock(u *app) {
	w.holdLockAs(u, oneOf(u.rnd, append([]string{"", ""}, muteWays...)...))
}

// holdLockAs takes one of muteWays, or "" for a program that listens for callbacks.
func (w *room) holdLockAs(u *app, how string) {
	if !u.login(u.ask, client.ReleaseLocks) {
		return
	}
	l := u.acquire(u.ask)
	if l == nil {
		return
	}
	w.watchForLoss(u, l)
	if how == "" {
		u.untold.Store(l)
		w.running.Go(func() {
			select {
			case <-l.Blocking():
				w.hit("holder told")
				u.untold.Store(nil)
			case <-u.ask.Done():
			}
		})
	}
	if how == "children" {
		defer u.machine.end(u.machine.fork(u.simulated))
	}
	if how != "" {
		muteHolders[how](&u.job)
	}
	w.write(u, l)
}

// longLeaseStep starts a program with a lease that outlasts the schedule. No other machine wants its lock, so nothing may wait for it.
func (w *room) longLeaseStep(s step) bool {
	return !w.leasesOnly && w.startApp(s.node, lockName{longSpace, s.node}, s.rnd, func(_ *room, u *app) {
		if u.login(u.ask, client.ReleaseLocks) && u.acquire(u.ask) != nil {
			<-u.ask.Done()
		}
	}) != nil
}

// config returns the settings with which an application reaches its node daemon.
func (u *app) config() client.Config {
	cfg := client.Config{Log: slog.New(slog.DiscardHandler)}
	u.machine.asProgram(u.simulated, u.name, client.ReleaseLocks, appClock)(&cfg)
	return cfg
}

// runOptions returns the options with which RunLocked takes the lock of an application, followed by more.
func (u *app) runOptions(more ...client.RunOption) []client.RunOption {
	cfg := u.config()
	u.askForKill(&cfg)
	return append([]client.RunOption{client.WithConfig(cfg), client.WithLockspace(u.lock.space, u.lock.options(u.room.lease))}, more...)
}

// runLocked is a job with a minimum hold, which ends by itself or when it is told to.
func (w *room) runLocked(u *app) {
	u.minHold = oneOf(u.rnd, 0, time.Second, 4*time.Second)
	length := oneOf(u.rnd, 0, time.Second, time.Hour, time.Hour)
	_ = client.RunLocked(u.ask, u.lock.name, func(ctx context.Context) error { // it fails if its machine does
		defer time.AfterFunc(length, u.cancel).Stop()
		w.write(u, client.LockFrom(ctx))
		return nil
	}, u.runOptions(client.WithMinHold(u.minHold))...)
}

// leaveOrphan is a program that leaves its lock to the machine, where the work goes on. Another one releases it later.
func (w *room) leaveOrphan(u *app) {
	if w.leasesOnly { // such a cluster has no orphans
		w.holdLock(u)
		return
	}
	m, persistent := u.machine, u.rnd.IntN(2) == 0
	onEnd, take, adopt := client.KeepLocks, client.Flag(0), client.Flag(0)
	if persistent {
		onEnd, take, adopt = client.ReleaseLocks, client.Persistent, client.AdoptOrphan
	}
	u.lock.space = oneOf(u.rnd, fencedSpace, manualSpace)
	u.orphan.Store(&u.lock)
	if !u.login(u.ask, onEnd) {
		return
	}
	if l := u.acquire(u.ask, take); l == nil {
		_ = u.node.Logout(m.ctx) // it fails with the machine
		u.exit()
	} else {
		u.exit()
		w.write(u, l)
	}
	// The lock is no orphan before the session has ended, and the heir could take that of another program which is still at work.
	isSibling := func(other *app) bool {
		l := other.orphan.Load()
		return other != u && other.machine == m && l != nil && *l == u.lock
	}
	for m.ctx.Err() == nil && (m.mayHaveSession(u.simulated) || len(w.appsThat(isSibling)) > 0) {
		timing.Sleep(m.ctx, 100*time.Millisecond)
	}
	if w.live(m.name) != m {
		return
	}

	// Also a request that was given up may have left an orphan.
	heir := &app{job: job{simulated: m.start(), machine: m}, name: u.name, lock: u.lock, room: w}
	defer m.end(heir.simulated)
	for heir.inherit(onEnd, adopt); errors.Is(heir.err, client.ErrLimit) && timing.Sleep(m.ctx, time.Second); {
		w.hit("heir rejected")
		heir.inherit(onEnd, adopt)
	}
}

// inherit takes an orphan over, and releases it.
func (u *app) inherit(onEnd client.ProgramEnd, adopt client.Flag) {
	ctx := u.machine.ctx
	if !u.login(ctx, onEnd) {
		return
	}
	defer u.node.Close()
	if l := u.acquire(ctx, adopt); l != nil {
		_ = l.UnlockWait(ctx)
	}
	_ = u.node.Logout(ctx)
}

// mayHaveSession returns false if the node daemon has ended the session of a program.
func (m *machine) mayHaveSession(p *simulated) bool {
	run := m.serving()
	return run == nil || slices.ContainsFunc(run.programs.List(), func(r *programs.Record) bool { return r.PID == p.PID })
}

// loginDirectly is a process that logs in beside the node daemon.
func (w *room) loginDirectly(u *app) {
	m := u.machine
	u.direct.Store(true)
	w.applyDefects() // to its host
	var err error
	u.node, err = m.boot.Dial(m.ctx, func(cfg *client.Config) {
		cfg.PauseMin, cfg.PauseMax = w.retryPause, w.retryPause
		cfg.Process, cfg.Socket, cfg.SinceBoot, cfg.Dialer = u.name, m.socket(), m.sinceBoot(0), w.cluster.Dialer(u.host.Name())
	})
	if err != nil {
		return
	}
	if l := u.acquire(u.ask); l != nil {
		w.watchForLoss(u, l)
		var leaseRuns func() bool
		if u.lock.space == leasedSpace { // nothing else stops it
			leaseRuns = func() bool { return l.Valid() == nil }
		}
		w.granted(w.apps.disk, u, u.lock, l.Token(), leaseRuns)
		<-u.ask.Done()
		w.released(u)
	}
	if !u.fails.Load() {
		_ = u.node.Logout(m.ctx) // it fails with the machine
	}
}

// workerStep starts a program that takes, converts and caches locks in all modes. The cluster's disk judges it.
func (w *room) workerStep(s step) bool {
	return !w.leasesOnly && w.startApp(s.node, lockName{}, s.rnd, func(_ *room, u *app) {
		if !u.login(u.ask, client.ReleaseLocks) {
			return
		}
		alive := oneOf(u.rnd, u.ask, u.machine.ctx) // it is killed, or finishes its round
		defer context.AfterFunc(alive, u.host.Crash)()
		defer time.AfterFunc(anyOrder(u.rnd, time.Second, time.Minute), u.stop).Stop()
		w.work.Work(alive, u.ask, gulmtest.Process{Boot: u.machine.boot, Host: u.work, Name: u.name}, u.node)
		if u.ask.Err() == nil && u.node.Err() != nil {
			w.checkBlame(u.machine, "without the session of an application")
		}
		_ = u.node.Logout(alive)
	}) != nil
}

func (w *room) manualLockStep(s step) bool {
	return !w.leasesOnly && w.startApp(s.node, lockName{manualSpace, oneOf(s.rnd, "a", "b")}, s.rnd, (*room).holdLock) != nil
}

// membersStep lets all nodes enter and leave the views of a lockspace, as they do for the kernels' DLM.
func (w *room) membersStep(step) bool {
	return w.startEverywhere(client.FenceNode, func(u *app) {
		w.work.TakePart(u.machine.ctx, u.ask, gulmtest.Process{Boot: u.machine.boot, Host: u.work, Name: u.name}, u.node)
	})
}

// valuesStep lets all nodes pass value blocks on.
func (w *room) valuesStep(step) bool {
	return w.startEverywhere(client.ReleaseLocks, func(u *app) { w.work.UseValues(u.ask, u.machine.boot, u.node) })
}

// startEverywhere starts an application that needs fencing on each node, and reports whether there was one.
func (w *room) startEverywhere(onEnd client.ProgramEnd, work func(*app)) (started bool) {
	run := func(_ *room, u *app) {
		if u.login(u.ask, onEnd) {
			work(u)
			_ = u.node.Logout(u.machine.ctx) // it fails with the machine
		}
	}
	for _, node := range w.nodes {
		started = !w.leasesOnly && w.startApp(node, lockName{}, nil, run) != nil || started
	}
	return started
}

// disturbApp does something for a while to an application that has no heartbeats of its own.
func (w *room) disturbApp(s step, begin, end func(*app)) bool {
	u := w.target(s, func(u *app) bool { return !u.direct.Load() })
	if u == nil {
		return false
	}
	begin(u)
	w.running.Go(func() {
		timing.Sleep(w.ctx, anyOrder(s.rnd, 10*time.Millisecond, 20*time.Second))
		end(u)
	})
	return true
}

func (w *room) stopAppStep(s step) bool { return w.disturbApp(s, (*app).pause, (*app).resume) }

func (w *room) cutAppStep(s step) bool {
	net := w.cluster.Net
	cut := func(u *app) { net.Partition([]string{u.name}, []string{u.machine.host.Name()}, gulmtest.Reset) }
	return w.disturbApp(s, cut, func(u *app) { net.Heal(u.name, u.machine.host.Name()) })
}

func (w *room) exitStep(s step) bool {
	u := w.target(s, func(*app) bool { return true })
	if u != nil {
		u.stop()
	}
	return u != nil
}

func (w *room) failDirectStep(s step) bool {
	u := w.target(s, func(u *app) bool { return u.direct.Load() })
	if u == nil {
		return false
	}
	w.excuse(u.machine.name, "direct login failed")
	if s.rnd.IntN(2) == 0 {
		w.log.Info("stopped", "process", u.name)
		u.pause()
		return true
	}
	w.log.Info("crashed", "process", u.name)
	u.fails.Store(true)
	u.host.Crash()
	u.cancel()
	return true
}

// stopApps spares the callers.
func (w *room) stopApps() {
	for _, u := range w.appsThat(func(u *app) bool { return u.lock.name != callerLock }) {
		u.stop()
	}
}

func (w *room) lastGrants() map[lockName]grant {
	return locked(&w.apps.mu, func() map[lockName]grant { return maps.Clone(w.apps.last) })
}

// contend asks for each lock that was ever granted, from a sound machine that is not its last holder if possible, until done.
// A request that has ended without a grant is repeated.
func (w *room) contend(what string, done func() bool) {
	w.log.Info("all locks are requested", "until", what)
	began, asking, next := time.Now(), map[lockName]*app{}, time.Now()
	w.await(what, func() bool {
		if time.Now().Before(next) {
			return done()
		}
		next = time.Now().Add(time.Second)
		for l, last := range w.lastGrants() {
			if u := asking[l]; !last.at.Before(began) || u != nil && !isClosed(u.over) {
				continue
			}
			nodes := slices.DeleteFunc(slices.Clone(w.nodes), w.defects.has)
			if others := without(nodes, last.node); len(others) > 0 {
				nodes = others
			}
			i := slices.IndexFunc(nodes, w.isLoggedIn)
			switch {
			case i < 0:
			case l.space == mountedSpace:
				asking[l] = w.changeFile(nodes[i], l)
			default:
				asking[l] = w.startApp(nodes[i], l, nil, (*room).tryLock)
			}
		}
		return done()
	})
}

// tryLock is a program that ends when it has got its lock.
func (w *room) tryLock(u *app) {
	if u.login(u.ask, client.ReleaseLocks) && u.acquire(u.ask) != nil {
		u.cancel()
		w.write(u, u.held.Load())
	}
}

func (w *room) allGrantedSince(t time.Time) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(w.lastGrants())), func(g grant) bool { return g.at.Before(t) })
}

// muteWays are the keys of muteHolders, in a fixed order.
var muteWays = []string{"exec", "stopped", "children"}
