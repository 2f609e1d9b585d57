package noded

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/server/servertest"
)

// A caller is an application that makes random calls of the library, with short deadlines and panics. It keeps running after its last
// call, so that no exit hides what a call has left. sim_calls_test.go has the calls, and sim_calls_checks_test.go what must hold.

// callerLock stands in for the lock of a caller, which has many.
const callerLock = "calls"

// heldRole is in the name of each lock that heldJobsStep takes.
const heldRole = "held"

// caller is such an application.
type caller struct {
	*app
	// resident is the newest of its long sessions, nil before the first.
	resident atomic.Pointer[client.Node]
	// busy counts its goroutines that have calls to make, and actors all that it has had.
	busy, actors atomic.Int32
	// calling ends when it is to start no more calls, and staying when it is to end its long sessions.
	calling, staying context.Context
	stopCalls, leave context.CancelFunc
	// candidates are set before the caller is listed.
	candidates []*candidate
}

// callers are those of a room.
type callers struct {
	holders holderBook

	mu  sync.Mutex
	all []*caller
}

// running returns those that have not ended.
func (all *callers) running() []*caller {
	list := locked(&all.mu, func() []*caller { return slices.Clone(all.all) })
	return slices.DeleteFunc(list, func(c *caller) bool { return c.ask.Err() != nil })
}

// callsStep starts many calls on each node, and returns while they are at all stages. Otherwise the next fault would find most actors
// asleep or in a queue.
func (w *room) callsStep(s step) (started bool) {
	const calls, lead = 8, 40
	for _, node := range w.nodes {
		c := w.callerOn(node, cmp.Or(s.length, anyOrder(s.rnd, time.Second, 20*time.Second)))
		if c == nil {
			continue
		}
		started = true
		for range calls {
			first, second := w.newActor(c, "rushing-caller"), w.newActor(c, "rushing-user")
			w.goCall(c, func() {
				time.Sleep(upTo(first.rnd, lead))
				first.makeCall()
			})
			w.goCall(c, func() {
				time.Sleep(lead*ms - upTo(second.rnd, 4))
				if node := c.resident.Load(); node != nil {
					second.use(node)
				}
			})
		}
	}
	time.Sleep(lead * ms)
	return started
}

// callerOn returns the caller of a node, nil if that is off. A new one keeps making calls for some time.
func (w *room) callerOn(node string, length time.Duration) *caller {
	for _, c := range w.callers.running() {
		if c.machine.name == node {
			return c
		}
	}
	u := w.startApp(node, lockName{name: callerLock}, nil, func(_ *room, u *app) { <-u.ask.Done() })
	if u == nil {
		return nil
	}
	c := &caller{app: u}
	c.calling, c.stopCalls = context.WithTimeout(u.ask, length)
	c.staying, c.leave = context.WithCancel(u.ask)
	w.cluster.Net.SetDelay(u.name, u.machine.host.Name(), 0, ms) // so that a call can overtake one on another connection
	if w.lastingCallers {
		w.becomeThisProcess(u)
	}

	for range 3 {
		a := w.newActor(c, "caller")
		w.goCall(c, func() { a.makeCalls(c.calling) })
	}
	for i := range 6 {
		c.candidates = append(c.candidates, w.newActor(c, "candidate").stand(c.staying, fmt.Sprint("election", i), time.Duration(min(i, 1))*w.expiry()))
	}
	a := w.newActor(c, "resident")
	c.busy.Add(1)
	w.goInside(c, func() { a.reside(c.calling, c.staying, func() { c.busy.Add(-1) }) })

	w.callers.mu.Lock()
	defer w.callers.mu.Unlock()
	w.callers.all = append(w.callers.all, c)
	return c
}

// becomeThisProcess lets the node daemon look for the commands of an application among the children of the test.
func (w *room) becomeThisProcess(u *app) {
	self, err := proc.Find(os.Getpid(), os.Getuid())
	if err != nil {
		w.t.Fatal(err)
	}
	u.machine.mu.Lock()
	defer u.machine.mu.Unlock()
	u.Process = self
}

// goInside starts a goroutine of a caller. Those that the library starts for it inherit its label.
func (w *room) goInside(c *caller, f func()) {
	w.running.Go(func() {
		pprof.Do(context.Background(), pprof.Labels("application", c.label()), func(context.Context) { f() })
	})
}

// label differs between the callers of all schedules in this process.
func (c *caller) label() string { return c.machine.runDir + "/" + c.name + "/" }

// goCall is goInside for a goroutine that ends by itself.
func (w *room) goCall(c *caller, f func()) {
	c.busy.Add(1)
	w.goInside(c, func() {
		defer c.busy.Add(-1)
		f()
	})
}

// heldJobsStep lets jobs with a minimum hold make calls that time out if the network is slow. Their holds outlast their streams, and
// must keep nothing but the job's lock. Other faults may leave a release unconfirmed until the hold ends.
func (w *room) heldJobsStep(s step) bool {
	const jobs, hold = 16, 20 * time.Second
	c := w.callerOn(s.node, 0)
	if c == nil {
		return false
	}
	var done atomic.Int32
	var names []string
	for range jobs {
		a := w.newActor(c, heldRole)
		a.hasty = true
		cfg := a.config("RunLocked")
		names = append(names, cfg.Process)
		w.goCall(c, func() {
			err := client.RunLocked(c.ask, a.name, func(ctx context.Context) error {
				oneOf(a.rnd, a.useSet, a.useRanges, a.useRanges, a.useFlock)(client.LockFrom(ctx).Lockspace())
				return nil
			}, client.WithConfig(cfg), client.WithMinHold(hold))
			if err == nil {
				done.Add(1)
			}
		})
	}
	if w.harm.possible.Load() || len(without(w.harm.faults, "links delayed")) > 0 || w.settings != "" {
		return true
	}
	if !w.within(harmlessJobLimit, func() bool { return done.Load() == jobs }) {
		w.stuck("only %d of %d jobs have run", done.Load(), jobs)
	}
	time.Sleep(time.Second)
	w.checkHeldJobs(names)
	return true
}

// checkHeldJobs fails the test if the session of one of these processes, or a hold, has more than one lock.
func (w *room) checkHeldJobs(processes []string) {
	w.cluster.Server(w.cluster.AwaitMaster(time.Minute)).View(func(st *servertest.State) {
		for _, x := range st.Members().Sessions() {
			if !slices.Contains(processes, x.Process) {
				continue
			}
			w.hit("held job seen")
			if locks, ranges, _ := st.Locks().Held(servertest.LockSession(x.Number)); locks > 1 || ranges > 0 {
				w.stuck("the minimum hold of %s keeps %d locks and %d byte ranges", x.Process, locks, ranges)
			}
		}
		if n := st.Locks().Counts().Ranges; n.Ranges+n.Waiting > 0 && w.kernels == nil && len(without(w.taken, "links delayed")) == 0 { // no other step has any
			w.stuck("minimum holds keep byte ranges: %+v", n)
		}
		for _, e := range st.Retained().All() { // a hold on the servers has no session
			if e.Until&servertest.RetainedHold == 0 {
				continue
			}
			w.hit("held job seen")
			if n := st.Locks().HeldByEntry(e.Number); n > 1 {
				w.stuck("a minimum hold of %s keeps %d locks", e.Node, n)
			}
		}
	})
}

// resetAppStep ends the connections of an application many times.
func (w *room) resetAppStep(s step) bool {
	u := w.target(s, func(u *app) bool { return !u.direct.Load() })
	if u == nil {
		return false
	}
	for range 20 {
		w.cluster.Net.Break(u.name, u.machine.host.Name())
		time.Sleep(upTo(s.rnd, 100))
	}
	return true
}
