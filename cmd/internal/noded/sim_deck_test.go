//go:build e2e

package noded

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// The times are short, since the cost of a schedule grows with its simulated time.
const (
	deckExpiry = 3 * time.Second
	deckLease  = 12 * time.Second
	deckSteps  = 12
	// deckLimit bounds each wait for the cluster to recover.
	deckLimit = 2 * time.Minute
	// deckLongLease is far beyond that.
	deckLongLease = time.Hour
	// deckDoubtLimit is how long one master may wait for a machine that it can fence: fence_start_delay, or a leases-only
	// cluster's lease, and the fences of the other machines.
	deckDoubtLimit = deckLease + 8*deckExpiry
)

// TestSimulation_anySteps draws independent steps from one deck, and lets the servers lose the log entries of any run of them.
// The checks are listed in server/gulmtest/DESIGN.md.
func TestSimulation_anySteps(t *testing.T) {
	dir := proctest.MemoryDir(t)
	campaign := gulmtest.NewCampaign(t)
	if *schedules >= 100 { // a few schedules do not deal every card
		campaign.Expect("entries lost", "fenced by the servers", "locks of a dead machine moved", "slot taken", "leader seen")
		for _, c := range deck {
			campaign.Expect(c.what)
		}
	}
	for seed := range campaign.Seeds(*schedules) {
		playDeck(t, t, seed, dir)
	}
}

// playDeck runs a schedule in a directory that it leaves empty. Faults go to found.
func playDeck(t *testing.T, found testing.TB, seed *gulmtest.Seed, dir string) {
	dir, err := os.MkdirTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	synctest.Test(t, func(*testing.T) { newRoom(newSimulation(found, seed, dir, "", true)).play() })
}

// room is the machines of one schedule, with their power, their applications and their operator.
type room struct {
	*simulation
	// ctx ends with the schedule, and running waits for what it has started.
	ctx     context.Context
	running sync.WaitGroup

	leasesOnly bool
	// servers and nodes overlap in the layout of the quick start. all has each machine once.
	servers, nodes, all []string
	// spare is the node that steps add and remove. It is not among nodes.
	spare ccs.Node

	power    power
	apps     apps
	operator operator
}

func newRoom(s *simulation) *room {
	rnd := s.seed.Rand("shape")
	opt := gulmtest.ClusterOptions{Servers: 1, Nodes: 3} // the others cost three times as much
	switch rnd.IntN(6) {
	case 0:
		opt.Servers = 3
	case 1:
		opt = gulmtest.ClusterOptions{Servers: 3, Nodes: 1, Combined: true, FenceServers: true}
	}
	opt.HeartbeatRate, opt.Settings = deckExpiry/3, "fence_start_delay = 8.0 fence_retry_pause = 1"
	w := &room{simulation: s, leasesOnly: rnd.IntN(4) == 0}
	if w.leasesOnly {
		opt.ClusterLease, opt.FenceServers = deckLease, false
	}
	s.downtime, s.retryPause = 200, 500*time.Millisecond // most of the CPU time goes into new connections
	s.exitTime, s.searchTime = upTo(s.seed.Rand("exit"), 50), upTo(s.seed.Rand("search"), 100)
	s.build(opt, 0)
	s.log.Info("shape", "servers", opt.Servers, "combined", opt.Combined, "leases", w.leasesOnly)

	c := s.cluster
	names := c.NodeNames()
	spare, _ := c.Config.Node(names[len(names)-1])
	w.servers, w.nodes, w.spare = c.Config.Lock.Servers, names[:len(names)-1], *spare
	w.all = slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.servers, names))))
	w.power, w.apps, w.operator = newPower(), newApps(s.seed.N), newOperator()
	if rnd.IntN(3) > 0 {
		c.Edit(w.withoutSpare)
		w.power.retired = true
	}
	c.Power.PowerOff = func(name string) { w.fence(name, "the servers") }
	return w
}

// step is a card with all its choices.
type step struct {
	card
	// node is the machine that it concerns, if it concerns one.
	node string
	// rnd is for further choices.
	rnd *rand.Rand
	// patient: the step waits a while for a master and for the login of its node. pause follows it.
	patient bool
	pause   time.Duration
}

// card is a kind of step. do reports whether it was possible.
type card struct {
	what   string
	weight int
	do     func(*room, step) bool
}

var deck = []card{
	{"lock", 3, starts((*room).holdLock)},
	{"job", 3, starts((*room).runLocked)},
	{"long lease", 3, (*room).longLeaseStep},
	{"orphan", 2, starts((*room).leaveOrphan)},
	{"direct login", 2, starts((*room).loginDirectly)},
	{"mount", 3, (*room).mountStep},
	{"exit", 2, (*room).exitStep},
	{"withdrawal", 1, (*room).withdrawStep},
	{"direct login stops or crashes", 2, (*room).failDirectStep},
	{"daemon restart", 1, func(w *room, s step) bool { m := w.live(s.node); return m != nil && m.tryKillDaemon() }},
	{"clean reboot", 1, func(w *room, s step) bool { return w.shutDown(s.node) }},
	{"power cycle", 2, func(w *room, s step) bool { return w.cut(s.node, upTo(s.rnd, 1000)) }},
	{"death", 2, (*room).deathStep},
	{"cut off", 2, (*room).cutOffStep},
	{"failover", 1, (*room).failoverStep},
	{"failover later", 2, later((*room).failoverStep)},
	{"blackout", 1, (*room).blackoutStep},
	{"setting changed", 1, (*room).settingStep},
	{"node added or removed", 2, (*room).spareStep},
}

// later returns a step that occurs at any time within a lease, among other steps or after the last one.
func later(do func(*room, step) bool) func(*room, step) bool {
	return func(w *room, s step) bool {
		w.running.Go(func() {
			if timing.Sleep(w.ctx, upTo(s.rnd, int(deckLease.Milliseconds()))) {
				do(w, s)
			}
		})
		return true
	}
}

// plan draws the steps. Half of them concern the same machine as the one before, since most faults need several on one machine.
func (w *room) plan() []step {
	var cards []card
	for _, c := range deck {
		cards = append(cards, slices.Repeat([]card{c}, c.weight)...)
	}
	rnd, names := w.seed.Rand("steps"), w.cluster.NodeNames()
	steps, node := make([]step, deckSteps), ""
	for i := range steps {
		if node == "" || rnd.IntN(2) == 0 {
			node = oneOf(rnd, names...)
		}
		steps[i] = step{
			card: oneOf(rnd, cards...), node: node, rnd: w.seed.Rand(fmt.Sprint("step ", i)), patient: rnd.IntN(4) > 0,
			pause: time.Duration(oneOf(rnd, 0, 10, 100, 100, 300, 300, 1000, 4000)) * time.Millisecond,
		}
	}
	return steps
}

func oneOf[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }

func (w *room) play() {
	ctx, cancel := context.WithCancel(context.Background())
	w.ctx = ctx
	defer w.close()
	defer w.end(cancel)
	w.running.Go(w.keepPowered)
	w.running.Go(w.operate)
	restarting, endRecipes := context.WithCancel(ctx)
	defer endRecipes()
	w.running.Go(func() { w.runRecipes(restarting) })

	if rnd := w.seed.Rand("fstab"); rnd.IntN(2) == 0 { // else a second mounter would be rare
		w.take([]step{{card: card{"mount", 0, (*room).mountStep}, node: oneOf(rnd, w.nodes...), rnd: rnd, patient: true, pause: time.Second / 2}})
	}
	steps, rnd := w.plan(), w.seed.Rand("loss")
	if rnd.IntN(3) > 0 {
		from := rnd.IntN(len(steps))
		to := from + 1 + rnd.IntN(len(steps)-from)
		w.take(steps[:from])
		w.loseEntries(rnd, func() { w.take(steps[from:to]) })
		steps = steps[to:]
	}
	w.take(steps)

	// A lock that the servers have forgotten shows only when another machine asks for it.
	since := time.Now()
	w.contend("the cluster to recover", func() bool { return w.isCalmSince(since) })
	endRecipes()
	time.Sleep(time.Millisecond) // for those that it is starting
	w.stopApps()
	since = time.Now()
	w.contend("every lock to be granted again", func() bool { return w.allGrantedSince(since) })
	w.apps.disk.Check(w.t)
	w.apps.fs.Check(w.t)
}

// end switches everything off.
func (w *room) end(cancel context.CancelFunc) {
	cancel()
	w.seed.Campaign.Hours.Add(time.Since(w.power.began))
	for _, name := range w.all {
		w.powerOff(name, 0)
	}
	w.running.Wait()
}

func (w *room) take(steps []step) {
	for _, s := range steps {
		w.log.Info("fault", "what", s.what, "machine", s.node)
		if s.patient {
			w.within(2*deckExpiry, func() bool { return w.cluster.Master() != "" && (w.isLoggedIn(s.node) || w.staysOff(s.node)) })
		}
		if s.do(w, s) {
			w.hit(s.what)
		}
		time.Sleep(s.pause)
	}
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
	if !w.within(deckLimit, func() bool { return w.isBroken() || ok() }) {
		w.stuck("waited %v in vain for %s", deckLimit, what)
	}
}

func (w *room) isBroken() bool {
	return w.operator.gaveUp.Load() || len(w.apps.disk.Violations())+len(w.apps.fs.Violations()) > 0
}

// live returns the present boot of a node, nil if it is off or shuts down.
func (w *room) live(name string) *machine {
	if m := w.machine(name); m != nil && m.ctx.Err() == nil && !isClosed(m.shutdown) {
		return m
	}
	return nil
}

func (w *room) isLoggedIn(name string) bool {
	m := w.live(name)
	return m != nil && m.incarnation.Load() != 0
}

var fenceRetryPause = regexp.MustCompile(`fence_retry_pause = \d+`)

func (w *room) settingStep(s step) bool {
	return w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = fenceRetryPause.ReplaceAll(files.Cluster, fmt.Append(nil, "fence_retry_pause = ", 2+s.rnd.IntN(9)))
		return files, nil
	})
}

func (w *room) withoutSpare(files ccs.Source) (ccs.Source, error) {
	return ccs.RemoveNode(files, w.spare.Name)
}

// spareStep adds the spare node and boots it, or shuts it down and removes it.
func (w *room) spareStep(step) bool {
	p := &w.power
	if !locked(&p.mu, func() bool { return p.retired }) {
		return w.retireSpare() && w.configure(w.withoutSpare)
	}
	if !w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.AddNode(files, w.spare) }) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = false
	if p.forgetful != "" {
		p.unknown = w.spare.Name
	}
	return true
}

func locked[T any](mu *sync.Mutex, f func() T) T {
	mu.Lock()
	defer mu.Unlock()
	return f()
}
