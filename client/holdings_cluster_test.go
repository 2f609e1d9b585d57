package client_test

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/lock"
	"lock_gulmd/server/state"
)

var lossSeeds = flag.Uint64("losses", 0, "the number of seeds of TestLogLoss_RandomConversions; 0 for the default")

// lossModes each cover those before them.
var lossModes = []client.Mode{client.NL, client.CR, client.PR, client.PW, client.EX}

// lossResources is how many resources have their own random history in one cluster.
const lossResources = 60

// converter is the lock of one node on one resource.
type converter struct {
	*client.Lock
	node *user
	// value is the newest write of the resource's value block.
	value *[]byte
	// held is the mode that the node relies on, and safe is the one that it had before the lost entries.
	held, safe client.Mode
	// waits: a conversion has no result. reads: it is for the value block too. weakenings have no reply.
	waits, reads bool
	weakenings   int
	steps        []string
	rivals       []*converter
}

// lossWorld has three nodes with a lock on each resource.
type lossWorld struct {
	t     *testing.T
	c     *gulmtest.Cluster
	rnd   *rand.Rand
	nodes []*user

	mu    sync.Mutex
	locks []*converter
	of    map[*client.Lock]*converter
}

// TestLogLoss_RandomConversions converts locks before, in and after log entries that are lost. Meanwhile some nodes get no replies, and
// afterwards their corrections arrive in any order. No node ends up with more than it had before, so none is fenced.
func TestLogLoss_RandomConversions(t *testing.T) {
	for i := range cmp.Or(*lossSeeds, proctest.Size[uint64](2, 8)) {
		seed := proctest.FirstSeed(t, 0) + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *gulmtest.Cluster) { newLossWorld(t, c, seed).run() })
		})
	}
}

func newLossWorld(t *testing.T, c *gulmtest.Cluster, seed uint64) *lossWorld {
	w := &lossWorld{t: t, c: c, rnd: rand.New(rand.NewPCG(seed, 0)), of: map[*client.Lock]*converter{}}
	for _, name := range c.NodeNames() {
		u := boot(t, c, name)
		ls, err := u.node.Join(t.Context(), "random", client.JoinOptions{ValueLen: 8, OnResult: w.takeResult})
		u.must(err)
		u.ls = ls
		w.nodes = append(w.nodes, u)
	}
	for i := range lossResources {
		value, rivals := make([]byte, 8), make([]*converter, len(w.nodes))
		for j, u := range w.nodes {
			x := &converter{Lock: u.take(fmt.Sprint(i), client.NL, client.NL, 0), node: u, value: &value, rivals: rivals}
			rivals[j], w.of[x.Lock] = x, x
		}
		w.locks = append(w.locks, rivals...)
	}
	return w
}

func (w *lossWorld) run() {
	w.play(5)
	w.compare()
	w.c.LoseEntries(func() {
		w.each(func(x *converter) { x.safe = x.held; x.note("entries are lost") })
		w.play(w.rnd.IntN(2) * 3)
		master := w.c.Master()
		for _, u := range w.nodes {
			switch name := u.node.Name(); w.rnd.IntN(4) {
			case 0:
				w.c.Net.CutOneWay(master, name)
			case 1, 2:
				w.c.Net.CutOneWay(name, master)
			}
		}
		w.play(5)
		// No time passes between the last check and the outage: a node that is cut off finds a standby, and gets grants through it.
		for again := true; again; {
			time.Sleep(20 * time.Millisecond)
			synctest.Wait()
			again = false
			w.each(func(x *converter) { again = w.returnToSafe(x) || again })
		}
		w.each(func(x *converter) { x.note("outage") })
	})
	for _, u := range w.nodes {
		delay := time.Duration(w.rnd.IntN(3)) * 40 * time.Millisecond
		for _, server := range w.c.Config.Lock.Servers {
			w.c.Net.SetDelay(u.node.Name(), server, delay, 0)
		}
	}
	w.each(w.step)
	time.Sleep(30 * time.Second)
	w.compare()

	for range len(w.nodes) + 1 {
		w.each(func(x *converter) {
			if !x.waits && x.held != client.NL {
				w.weaken(x, client.NL)
			}
		})
		time.Sleep(time.Second)
	}
	w.each(func(x *converter) {
		if x.waits || x.weakenings > 0 {
			w.fail(x, "a request has no result")
		}
	})
}

// each calls f for all locks in a random order.
func (w *lossWorld) each(f func(*converter)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range w.rnd.Perm(len(w.locks)) {
		f(w.locks[i])
	}
}

func (w *lossWorld) play(rounds int) {
	for range rounds {
		w.each(w.step)
		time.Sleep(50 * time.Millisecond)
	}
}

func (x *converter) note(step ...any) { x.steps = append(x.steps, fmt.Sprint(step...)) }

func (w *lossWorld) step(x *converter) {
	mode := lossModes[w.rnd.IntN(len(lossModes))]
	switch {
	case x.waits && w.rnd.IntN(5) == 0:
		x.note("cancel ", x.Cancel())
	case x.waits, mode == x.held:
	case mode < x.held:
		w.weaken(x, mode)
	default:
		x.waits, x.reads = true, w.rnd.IntN(2) == 0
		var options []client.Option
		if x.reads {
			x.SetValue([]byte("stale"))
			options = append(options, client.Value)
		}
		if w.rnd.IntN(2) == 0 { // LoseEntries begins after 2 s
			options = append(options, client.WithTimeout(2200*time.Millisecond))
		}
		x.note("convert ", mode, " ", options)
		if err := x.StartConvert(w.t.Context(), mode, options...); err != nil {
			w.fail(x, err)
		}
	}
}

func (w *lossWorld) weaken(x *converter, mode client.Mode) {
	var flags []client.Flag
	if x.held >= client.PW {
		*x.value = fmt.Appendf(nil, "%08x", w.rnd.Uint32())
		x.SetValue(*x.value)
		flags = append(flags, client.Value)
	}
	x.note("weaken ", mode)
	x.held = mode
	x.weakenings++
	done := func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		x.weakenings--
		x.note("weakened")
	}
	if err := x.Weaken(mode, done, flags...); err != nil {
		w.fail(x, err)
	}
}

// returnToSafe gives up what the node was granted in the lost entries, and reports whether there was any.
func (w *lossWorld) returnToSafe(x *converter) bool {
	if x.held <= x.safe {
		return false
	}
	if !x.waits {
		w.weaken(x, x.safe)
	} else if err := x.Cancel(); err != nil {
		x.note("cancel ", err)
	}
	return true
}

func (w *lossWorld) takeResult(l *client.Lock, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.of[l]
	x.waits, x.held = false, l.Mode()
	x.note("result ", x.held, " ", err)
	if err != nil {
		if !errors.Is(err, gulmerr.ErrCanceled) && !errors.Is(err, gulmerr.ErrTimedOut) && !errors.Is(err, gulmerr.ErrDeadlock) {
			w.fail(x, err)
		}
		return
	}
	for _, other := range x.rivals {
		if other != x && lock.Mode(x.held).ConflictsWith(lock.Mode(other.held)) {
			w.fail(x, "conflicting grants")
		}
	}
	if x.reads && x.held >= client.PR && l.Status()&client.ValueNotValid == 0 && !bytes.Equal(l.Value(), *x.value) {
		w.fail(x, fmt.Sprintf("the valid value block is %q, want %q", l.Value(), *x.value))
	}
}

// compare checks that the servers have each lock as its node has it. A node numbers its locks from 1.
func (w *lossWorld) compare() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for j, u := range w.nodes {
		known := make([]lock.Known, lossResources)
		of := func(id lock.ID) *converter { return w.locks[int(id-1)*len(w.nodes)+j] }
		for i := range known {
			x := of(lock.ID(i + 1))
			known[i] = lock.Known{ID: lock.ID(i + 1), Mode: lock.Mode(x.held), Waits: x.waits}
		}
		w.c.Server(w.c.Master()).View(func(s *state.State) {
			differ, lost := s.Locks().Compare(lock.Session(u.node.Session()), known)
			if lost != 0 {
				w.fail(of(lost), "the servers have less than the node")
			}
			for _, l := range differ {
				w.fail(of(l.ID), fmt.Sprintf("the servers have %+v", l))
			}
		})
	}
}

// fail reports the first fault with the history of its resource.
func (w *lossWorld) fail(x *converter, what any) {
	if w.t.Failed() {
		return
	}
	w.t.Errorf("%s on resource %s: %v", x.node.node.Name(), x.Name(), what)
	for _, y := range x.rivals {
		w.t.Logf("%s: %q", y.node.node.Name(), y.steps)
	}
}
