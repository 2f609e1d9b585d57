package noded

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// power says which machines of a room are off. All others are started, also after a fence.
type power struct {
	began time.Time

	mu sync.Mutex
	// offUntil has the earliest start of each machine.
	offUntil map[string]time.Time
	// held counts the reasons for which a machine must not start now.
	held map[string]int
	// dead machines stay off until their locks have moved and grants have resumed, unless quorum needs them.
	dead map[string]*death
	// retired: the spare node stays off.
	retired bool
	// masterAt is the last time with a master, and noMasterAt the last without.
	masterAt, noMasterAt time.Time

	// forgetful is the server whose disk is going to lose what it writes now, "" for none. No step cuts its power.
	forgetful string
	// apart are the lock servers that are cut off meanwhile.
	apart []string
	// unknown is the node whose addition is lost, "" for none. addedAt is the time of the newest addition.
	unknown string
	addedAt time.Time
	// losses are the times whose log entries are lost. lostAt is when the newest ended, zero if there is none.
	losses [][2]time.Time
	lostAt time.Time
	// wellAt is the last time after which the cluster has stayed well for a while.
	wellAt time.Time
	// serverOffAt is when a lock server was last shut down or lost power.
	serverOffAt time.Time
	// renewed: a lock server has got an empty disk.
	renewed bool
	// frail has the lock servers that have had a disk for which they may stop.
	frail []string
}

func newPower() power {
	return power{
		began: time.Now(), masterAt: time.Now(),
		offUntil: map[string]time.Time{}, held: map[string]int{}, dead: map[string]*death{},
	}
}

// keepPowered starts whatever is down and may run.
func (w *room) keepPowered() {
	for checked := uint64(0); w.ctx.Err() == nil; timing.Sleep(w.ctx, 200*time.Millisecond) {
		w.startMachines()
		w.checkTold()
		w.checkSilence()
		w.checkBounds()
		w.checkElection()
		checked = w.checkSnapshot(checked)
		w.excuseUnknown()
		w.checkDisks()
		if len(w.defects.list()) > 0 {
			w.excuseIsolated()
		}
	}
}

func (w *room) startMachines() {
	c, p := w.cluster, &w.power
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.Master() != "" {
		p.masterAt = time.Now()
	} else {
		p.noMasterAt = time.Now()
	}
	for _, name := range w.all {
		isServer := slices.Contains(w.servers, name)
		if isServer && w.quorumNeedsLocked(p.dead[name]) {
			delete(p.dead, name)
		}
		if w.ctx.Err() != nil || w.staysOffLocked(name) || p.held[name] > 0 || time.Now().Before(p.offUntil[name]) || w.isSwitchedOff(name) {
			continue
		}
		if s := c.Server(name); s != nil && isClosed(s.Done()) && s.Err() != nil {
			if w.hit("server stopped by itself"); p.lostAt.IsZero() && !slices.Contains(p.frail, name) {
				w.t.Errorf("%s has stopped although no log entries were lost: %v", name, s.Err())
			}
			c.KillServer(name)
			p.offUntil[name] = time.Now().Add(restartPause)
			continue
		}
		if isServer && c.Server(name) == nil && p.held[serverOn(name)] == 0 {
			if err := c.TryStartServer(name); err != nil && (!errors.Is(err, servertest.ReplicaErrRemoved) || !slices.Contains(w.defects.wiped(), name)) {
				w.stuck("server %s does not start: %v", name, err)
			}
		}
		if (slices.Contains(w.nodes, name) || name == w.spare.Name) && w.work.Boot(name) {
			w.log.Info("boot", "machine", name)
		}
	}
}

// quorumNeedsLocked reports whether a dead lock server has to return. Defective servers may elect masters that never last.
func (w *room) quorumNeedsLocked(d *death) bool {
	p := &w.power
	if d == nil {
		return false
	}
	sound := slices.DeleteFunc(slices.Clone(w.servers), func(name string) bool { return p.dead[name] != nil || w.defects.has(name) })
	return time.Since(p.masterAt) > 3*w.expiry() || len(sound) <= len(w.servers)/2 && time.Since(d.at) > time.Minute
}

func (w *room) staysOff(name string) bool {
	return locked(&w.power.mu, func() bool { return w.staysOffLocked(name) })
}

func (w *room) staysOffLocked(name string) bool {
	return w.power.dead[name] != nil || name == w.spare.Name && w.power.retired
}

// serverOn is the name by which hold keeps only the lock server of a machine from starting.
func serverOn(machine string) string { return "server on " + machine }

// hold keeps a machine from starting until the result is called.
func (p *power) hold(name string) (release func()) {
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.held[name] += n
	}
	add(1)
	return func() { add(-1) }
}

// powerOff switches a machine off for at least some time.
func (w *room) powerOff(name string, length time.Duration) {
	p := &w.power
	p.mu.Lock()
	defer p.mu.Unlock()
	w.log.Info("power off", "machine", name)
	p.offUntil[name] = time.Now().Add(length)
	w.endCopies(name)
	if slices.Contains(w.servers, name) {
		p.serverOffAt = time.Now()
		w.cluster.PowerOffServer(name)
	}
	if w.cluster.Node(name) != nil {
		w.killNode(name)
	}
}

// killNode ends all processes of a node without a word to their peers.
func (w *room) killNode(name string) {
	if m := w.machine(name); m != nil {
		w.apps.disk.Fenced(name, m.holder("").Incarnation)
		w.apps.fs.Fenced(name, m.holder("").Incarnation)
		m.host.PowerOff()
		for _, p := range m.running() {
			p.host.PowerOff()
		}
	}
	w.cluster.Node(name).Kill()
	w.cluster.Disk.Fenced(name, w.cluster.Node(name).Incarnation())
}

// mayCut reports whether a step may switch a machine off.
func (p *power) mayCut(name string) bool {
	return locked(&p.mu, func() bool { return name != p.forgetful })
}

// cut is powerOff for a step, and reports whether it was allowed.
func (w *room) cut(name string, length time.Duration) bool {
	if !w.power.mayCut(name) {
		return false
	}
	if w.live(name) != nil && w.cluster.Master() != "" { // which may have heard from it
		w.bounds.noTimeToBoot.Store(name, true)
	}
	w.powerOff(name, length)
	return true
}

// shutDown stops the applications of a machine, its daemon and its lock server, and then lets it boot. The applications end
// lag after the daemon has got its signal.
func (w *room) shutDown(name string, lag time.Duration) bool {
	m := w.live(name)
	if m == nil || !w.power.mayCut(name) {
		return false
	}
	defer w.power.hold(name)()
	hadServer, wasLoggedIn := w.cluster.Server(name) != nil, w.isLoggedIn(name)
	m.shutDownAt.Store(time.Now().UnixNano())
	close(m.shutdown)
	timing.Sleep(m.ctx, lag)
	for _, u := range w.appsThat(func(u *app) bool { return u.machine == m }) {
		if !u.straggles.Load() {
			u.stop()
		}
	}
	if len(w.appsThat(func(u *app) bool { return u.machine == m && u.straggles.Load() })) > 0 {
		timing.Sleep(m.ctx, shutdownTimeout)
	}
	timing.Sleep(m.ctx, 2*w.expiry())
	if wasLoggedIn && !w.harm.possible.Load() && !w.hadDirectLogin(m) && len(w.defects.list()) == 0 && !w.within(15*time.Second, m.loggedOut.Load) {
		w.stuck("%s does not log out for its shutdown", name)
	}
	master := w.cluster.Master()
	serverHasLeft := w.terminateServer(name, w.seesShutdown) || !hadServer && w.cluster.Server(name) == nil
	if hadServer && !w.seesShutdown && master != name && w.cluster.Master() == "" { // only at a shutdown does it wait for a master
		serverHasLeft = false
	}
	if m.loggedOut.Load() && serverHasLeft && !w.hadDirectLogin(m) {
		w.hit("orderly shutdown")
		m.isOffInOrder.Store(true)
	}
	w.powerOff(name, 0)
	return true
}

// stragglerStep shuts a machine down on which one application does not end. The node daemon must kill it, and then log out.
func (w *room) stragglerStep(s step) bool {
	u := w.target(s, func(u *app) bool { return u.held.Load() != nil && u.orphan.Load() == nil && !u.direct.Load() })
	if u == nil {
		return false
	}
	u.straggles.Store(true)
	defer u.straggles.Store(false)
	return w.shutDown(u.machine.name, 0)
}

// shutDownAllStep is what a UPS does: it shuts all machines down in no order, and switches them on together.
func (w *room) shutDownAllStep(s step) bool {
	var down sync.WaitGroup
	for _, name := range w.all {
		if !w.power.mayCut(name) {
			continue
		}
		defer w.power.hold(name)()
		delay, lag := upTo(s.rnd, 3000), oneOf(s.rnd, 0, upTo(s.rnd, 3000))
		down.Go(func() {
			if time.Sleep(delay); !w.shutDown(name, lag) {
				w.terminateServer(name, w.seesShutdown)
				w.powerOff(name, 0)
			}
		})
	}
	down.Wait()
	return true
}

// terminateServer sends SIGTERM to a lock server, and reports whether it ran.
func (w *room) terminateServer(name string, shutdown bool) bool {
	limit := 15 * time.Second
	if shutdown {
		limit += server.LogoutWait
	}
	return w.endServer(name, limit, func(ctx context.Context) error {
		w.cluster.TerminateServer(ctx, name, shutdown)
		return nil
	})
}

// shutDownServer runs gulm_tool shutdown, and reports whether the server has stopped.
func (w *room) shutDownServer(name string, force bool) bool {
	return w.endServer(name, w.expiry(), func(ctx context.Context) error { return w.cluster.ShutdownServer(ctx, name, force) })
}

func (w *room) endServer(name string, limit time.Duration, end func(context.Context) error) bool {
	if w.cluster.Server(name) == nil {
		return false
	}
	w.cluster.Net.Host(name).Resume() // systemd sends SIGCONT with SIGTERM
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	err := end(ctx)
	w.power.mu.Lock()
	defer w.power.mu.Unlock()
	w.power.serverOffAt = time.Now()
	return err == nil
}

// retireSpare stops the spare node, and leaves it off.
func (w *room) retireSpare(stop func(name string) bool) bool {
	p := &w.power
	defer p.hold(w.spare.Name)()
	down := stop(w.spare.Name)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = down
	return down
}

func (w *room) deathStep(s step) bool {
	m, p := w.live(s.node), &w.power
	defer p.hold(s.node)()
	if m == nil || !w.cut(s.node, 0) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead[s.node] = &death{machine: m, at: time.Now()}
	return true
}

// failoverStep kills the process of the master.
func (w *room) failoverStep(s step) bool {
	name := w.cluster.Master()
	return name != "" && w.crashServer(name, upTo(s.rnd, 1000))
}

// crashServer kills the process of a lock server for at least some time, and reports whether that was allowed.
func (w *room) crashServer(name string, length time.Duration) bool {
	p := &w.power
	p.mu.Lock()
	defer p.mu.Unlock()
	// The other servers would reject a disk that has lost a start of its server.
	if w.cluster.Server(name) == nil || name == p.forgetful && len(w.servers) > 1 {
		return false
	}
	p.offUntil[name] = time.Now().Add(length)
	w.log.Info("server killed", "server", name)
	w.cluster.KillServer(name)
	return true
}

// blackoutStep cuts the power of one machine, of two, of all lock servers or of everything. No disk loses anything.
func (w *room) blackoutStep(s step) (done bool) {
	for _, name := range oneOf(s.rnd, gulmtest.Deal(s.rnd, w.servers, 1), gulmtest.Deal(s.rnd, w.all, 2), w.servers, w.all) {
		done = w.cut(name, upTo(s.rnd, 5000)) || done
	}
	return done
}

// outageStep cuts the power of all lock servers, and of most other machines. Some may be late.
func (w *room) outageStep(s step) (done bool) {
	late := oneOf(s.rnd, "", s.node)
	for _, name := range w.all {
		length := upTo(s.rnd, 1000)
		if name == late || s.rnd.IntN(6) == 0 {
			length = anyOrder(s.rnd, time.Second, 30*time.Second)
		}
		if slices.Contains(w.servers, name) || s.rnd.IntN(3) > 0 {
			done = w.cut(name, length) || done
		}
	}
	if w.power.isHonest() {
		w.noteOutage()
	}
	return done
}

// serversAgree reports whether all lock servers run, and have applied the same entries.
func (w *room) serversAgree() bool { return len(w.serversInStep()) == len(w.servers) }

// serversInStep returns the lock servers that run, are trusted, and have applied the entries of the master.
func (w *room) serversInStep() []string {
	master := w.cluster.Server(w.cluster.Master())
	return slices.DeleteFunc(slices.Clone(w.servers), func(name string) bool {
		s := w.cluster.Server(name)
		return master == nil || s == nil || s.Status().Doubtful || s.Status().AppliedIndex != master.Status().AppliedIndex
	})
}
