package noded

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/servertest"
)

const (
	// deckExpiry is short, since the cost of a schedule grows with its simulated time.
	deckExpiry = 3 * time.Second
	// deckLimit bounds each wait for the cluster to recover. A fence that hangs can keep its node out for 155 s.
	deckLimit = 5 * time.Minute
	// deckLongLease is far beyond that.
	deckLongLease = time.Hour
	// recordTime is how long new lock servers may lack their membership records. safety.md excepts a power failure in that time.
	recordTime = 2 * time.Second
)

// room is the machines of one schedule, with their power, their applications and their operator.
type room struct {
	*simulation
	// ctx ends with the schedule, and running waits for what it has started.
	ctx     context.Context
	running sync.WaitGroup

	layout
	// servers and nodes overlap in the layout of the quick start. all has each machine once.
	servers, nodes, all []string
	// spare is the node that steps add and remove. It is not among nodes.
	spare ccs.Node
	// taken are the kinds of the steps that were possible.
	taken []string
	// backup is the newest saved state, nil if there is none. It is from backupAt.
	backup   []byte
	backupAt time.Time

	power       power
	defects     defects
	excused     excuseBook
	harm        harm
	election    election
	bounds      bounds
	apps        apps
	callers     callers
	failedTerms failedTerms
	operator    operator
	fences      fences
}

func newRoom(s *simulation, l layout) *room {
	w := &room{simulation: s, layout: l, power: newPower(), apps: newApps(s.seed.N), operator: newOperator(), excused: newExcuseBook()}
	w.bounds.held = map[string]bool{}
	opt := l.clusterOptions()
	w.plugFencing(&opt)
	w.plugKernels(&opt)
	s.downtime, s.retryPause = 200, 500*time.Millisecond // most of the CPU time goes into new connections
	s.onSignal, s.needsGuard, opt.OnStore = w.noteSignal, w.needsGuard, s.cues.onStore
	s.exitTime, s.searchTime = upTo(s.seed.Rand("exit"), 50), l.searchTime
	if l.lastingCallers { // their jobs are judged by the real clock, by which a proof of life must never be old
		s.clockAhead = 20 * 365 * 24 * time.Hour
	}
	s.build(opt)
	s.log.Info("layout", "is", l)

	c, names := s.cluster, l.nodeNames()
	if l.numbered {
		c.Edit(withNodeIDs)
	}
	spare, _ := c.Config.Node(names[len(names)-1])
	w.servers, w.nodes, w.spare = c.Config.Lock.Servers, names[:len(names)-1], *spare
	w.all = slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.servers, names))))
	if l.witness {
		c.Edit(func(files ccs.Source) (ccs.Source, error) {
			method := []byte(c.MethodsOf(w.servers[len(w.servers)-1]))
			files.Nodes = bytes.ReplaceAll(files.Nodes, method, nil)
			return files, nil
		})
	}
	if !l.withSpare {
		c.Edit(w.withoutSpare)
		w.power.retired = true
	}
	c.Power.PowerOff = func(name string) {
		w.checkOrderly(name)
		w.checkPowerCut(name)
		w.fence(name, "the servers")
	}
	return w
}

func withNodeIDs(files ccs.Source) (ccs.Source, error) {
	id := 0
	files.Nodes = regexp.MustCompile(`ip_interfaces`).ReplaceAllFunc(files.Nodes, func(key []byte) []byte {
		id += 3
		return fmt.Appendf(nil, "nodeid = %d %s", id, key)
	})
	return files, nil
}

// play takes the steps, and makes all checks.
func (w *room) play(steps []step) {
	ctx, cancel := context.WithCancel(context.Background())
	w.ctx = ctx
	defer w.close()
	defer w.end(cancel)
	founders, grow := len(w.servers), func() {}
	if w.founders > 0 {
		founders, grow = w.founders, w.startFounders()
	}
	w.running.Go(w.keepPowered)
	w.running.Go(w.operate)
	w.running.Go(w.followAdvice)
	w.running.Go(w.checkAdvice)
	w.running.Go(w.probeNodes)
	w.running.Go(w.watchOutlets)
	restarting, endRecipes := context.WithCancel(ctx)
	defer endRecipes()
	w.running.Go(func() { w.runRecipes(restarting) })
	w.running.Go(func() { w.keepMounted(restarting) })

	w.await("the bootstrap", func() bool { return len(w.serversInStep()) == founders }) // it needs them all
	if grow(); len(w.servers) > 1 {
		time.Sleep(recordTime)
	}
	w.harm.steadyTerm.Store(w.cluster.Server(w.cluster.AwaitMaster(time.Minute)).Status().Term)
	var last []step
	if n := len(steps) - 1; n >= 0 && steps[n].last {
		steps, last = steps[:n], steps[n:]
	}
	if from := slices.IndexFunc(steps, func(s step) bool { return s.lost }); from >= 0 {
		to := from
		for to < len(steps) && steps[to].lost {
			to++
		}
		w.take(steps[:from])
		w.harm.possible.Store(true)
		w.loseEntries(w.seed.Rand("loss"), func() { w.take(steps[from:to]) })
		steps = steps[to:]
	}
	w.take(steps)

	// A lock that the servers have forgotten or moved too early shows only when another machine asks for it.
	w.contend("the end of the passing defects", w.defects.onlyLasting)
	w.repairMajority()
	w.take(last)
	since := time.Now()
	if slices.ContainsFunc(w.all, w.defects.isolate) { // its applications must run until their locks can have moved
		since = since.Add(w.lease + w.longestExpiry())
	}
	w.contend("the cluster to recover", func() bool { return w.isCalmSince(since) })
	w.expect("the holders that block a request to be told", w.untoldHolder)
	w.expect("the end of all deadlocks", w.unbrokenCycle)
	w.expect("the watchers of nodes to see their states", w.staleWatcher)
	endRecipes()
	time.Sleep(time.Millisecond) // for those that it is starting
	w.stopApps()
	since = time.Now()
	w.contend("every lock to be granted again", func() bool { return w.allGrantedSince(since) })
	w.stopApps()
	w.endCalls()
	w.expect("the end of all locks and jobs", w.unusedState) // before a logout can hide one
	w.expect("the callers to clean up", w.leftByCallers)
	w.expect("the end of all sessions of applications", w.leftover)
	w.expect("the end of what the last sessions have left", w.unusedState)
	if w.lastingCallers { // the daemon keeps a job for a minute if its command does not start
		time.Sleep(time.Minute)
	}
	w.expect("the removal of all files of applications", w.leftFile)
	w.expect("the reports of killed jobs", w.unreportedKill)
	w.expect("the replacement of a disk", w.unreplacedDisk)
	w.expect("equal replicas", w.unequalReplica)
	w.expect("a true status", w.falseStatus)
	w.expect("a status that names the defective machines", w.misnamedMachine)
	w.expect("a master that stays", w.youngTerm)
	w.checkDisks()
}

func (w *room) take(steps []step) {
	for _, s := range steps {
		w.log.Info("fault", "step", s)
		if s.cue > 0 {
			s = w.awaitCue(s)
		} else if s.patient {
			w.within(2*w.expiry(), func() bool { return w.hasConfiguredMaster() && (w.isLoggedIn(s.node) || w.staysOff(s.node)) })
		}
		i := slices.IndexFunc(deck, func(c card) bool { return c.what == s.what })
		if i < 0 {
			w.stuck("the deck has no step %q", s.what)
			return
		}
		s.rnd = rand.New(rand.NewPCG(s.choices, 0))
		if w.judge(s); deck[i].do(w, s) {
			w.hit(s.what)
			w.taken = append(w.taken, s.what)
		}
		time.Sleep(s.pause)
	}
}

// hasConfiguredMaster reports whether there is a master. The first one counts once it has written the configuration, which it does
// just after it begins to serve.
func (w *room) hasConfiguredMaster() (ok bool) {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) { ok = st.Configuration().Version != 0 })
	}
	return ok
}

// end switches everything off.
func (w *room) end(cancel context.CancelFunc) {
	cancel()
	w.harm.possible.Store(true)
	w.seed.Campaign.Hours.Add(time.Since(w.power.began))
	for _, name := range w.all {
		w.powerOff(name, 0)
	}
	w.repair(func(*defect) bool { return true })
	w.running.Wait()
}

// within reports whether ok became true in time.
func (w *room) within(limit time.Duration, ok func() bool) bool {
	for began := time.Now(); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > limit {
			return false
		}
	}
	return true
}

// await fails the test unless ok becomes true. It does not wait for a cluster that is known to be broken.
func (w *room) await(what string, ok func() bool) {
	call := w.callLater()
	if !w.within(deckLimit, func() bool { call(); return w.isBroken() || ok() }) {
		w.stuck("waited %v in vain for %s", deckLimit, what)
	}
}

func (w *room) isBroken() bool {
	w.checkDisks()
	return w.operator.gaveUp.Load()
}

// live returns the present boot of a node, nil if it is off, frozen or shuts down.
func (w *room) live(name string) *machine {
	if m := w.machine(name); m != nil && m.ctx.Err() == nil && !isClosed(m.shutdown) && !m.isFrozen() {
		return m
	}
	return nil
}

func (w *room) isLoggedIn(name string) bool {
	m := w.live(name)
	return m != nil && m.incarnation.Load() != 0
}

func locked[T any](mu *sync.Mutex, f func() T) T {
	mu.Lock()
	defer mu.Unlock()
	return f()
}
