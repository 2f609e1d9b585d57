//go:build e2e

package noded

import (
	"context"
	"flag"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/state"
)

var (
	schedules = flag.Int("schedules", proctest.Size(1, 5), "seeded schedules of TestSimulation")
	simLog    = flag.Bool("simlog", false, "show what the simulated servers, daemons and programs log")
)

// TestSimulation runs seeded schedules in which programs, node daemons and machines stop, end and come
// back. The simulated disk finds each use of a lock that is not held. In half of the schedules no
// machine fails, and then none may be fenced and no program may lose its session.
func TestSimulation(t *testing.T) {
	for seed := range gulmtest.Seeds(t, *schedules) {
		simulate(t, t, seed, "", seed.Rand("storm").IntN(2) == 0)
	}
}

// fault is a fault that is planted in the node daemon or the library.
type fault string

const (
	connectionEnd fault = "the end of a connection is taken for the end of the program"
	daemonFirst   fault = "the node daemon logs out before its programs have ended"
	timeNamespace fault = "a proof of life is compared with the clock of another time namespace"
	alwaysIdle    fault = "the node daemon feeds its watchdog although programs hold locks"
)

// TestSimulation_finds the faults that it is there to find.
func TestSimulation_finds(t *testing.T) {
	proctest.Long(t)
	for _, f := range []fault{connectionEnd, daemonFirst, timeNamespace} {
		t.Run(string(f), func(t *testing.T) {
			tries := 0
			for seed := range gulmtest.Seeds(t, 60) {
				tries++
				found := &gulmtest.Recorder{TB: t}
				simulate(t, found, seed, f, f == timeNamespace)
				if len(found.Errors) > 0 {
					t.Logf("found in schedule %d: %s", tries, found.Errors[0])
					return
				}
			}
			t.Errorf("not found in %d schedules", tries)
		})
	}
}

// simulation is one schedule.
type simulation struct {
	t       testing.TB
	seed    *gulmtest.Seed
	cluster *gulmtest.Cluster
	work    *gulmtest.Workload
	log     *slog.Logger
	dir     string
	fault   fault
	// guard is nil unless the machines have watchdogs.
	guard *guard
	// storm: machines and servers fail, too.
	storm bool
	// downtime is how many milliseconds a node daemon may be away.
	downtime int
	// retryPause is the time between two attempts of a daemon or a program to reach a master, 0 for the default.
	retryPause time.Duration
	// exitTime is how long a process outlives SIGKILL, and searchTime how long a search of all processes takes.
	exitTime, searchTime time.Duration
	// rest is the workload's Rest.
	rest time.Duration
	// calm: no more disturbances, and no program leaves locks to the next one.
	calm atomic.Bool
	pids atomic.Int64

	kept     keptLock
	mu       sync.Mutex
	machines map[string]*machine // the present boots
}

// keptLock is a lock that programs leave to the next one of their machine when they are killed.
type keptLock struct {
	mu sync.Mutex
	by *machine // nil if it is free
}

// use takes the lock again and again, until ask ends.
func (k *keptLock) use(ctx, ask context.Context, m *machine, node *client.Node, hold time.Duration) {
	space, err := node.Join(ask, "kept", client.JoinOptions{})
	if err != nil {
		return
	}
	for ask.Err() == nil {
		lock, err := space.Lock(ask, "kept", client.EX)
		if err != nil {
			if node.Err() != nil {
				return
			}
			timing.Sleep(ask, 100*time.Millisecond)
			continue
		}
		k.set(m)
		timing.Sleep(ask, hold)
		if ctx.Err() != nil {
			m.sim.hit("lock left to the next program")
			return
		}
		k.set(nil)
		_ = lock.Unlock() // fails only when the session is over
	}
}

// set records who has the lock. It stays with a machine until that has booted, or failed.
func (k *keptLock) set(m *machine) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.by; m != nil && old != nil && old != m && m.sim.machine(old.name) == old && (!m.sim.storm || old.ctx.Err() == nil) {
		m.sim.t.Errorf("%s has got a lock that %s keeps for its next program", m.name, old.name)
	}
	k.by = m
}

func newSimulation(t testing.TB, seed *gulmtest.Seed, dir string, f fault, storm bool) *simulation {
	return &simulation{t: t, seed: seed, dir: dir, fault: f, storm: storm, downtime: 1000, log: slog.New(slog.DiscardHandler), machines: map[string]*machine{}}
}

// simulate runs a schedule. Faults go to found.
func simulate(t *testing.T, found testing.TB, seed *gulmtest.Seed, f fault, storm bool) {
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() {
				if r := recover(); r != nil && r != found {
					panic(r)
				}
			}()
			newSimulation(found, seed, dir, f, storm).run()
		}()
		<-done
	})
}

// close ends the cluster. The goroutines of simulated processes outlive them, and retry logouts until their run directory is gone.
func (s *simulation) close() {
	s.cluster.Close()
	proofs, _ := filepath.Glob(filepath.Join(s.dir, "*", "proof"))
	for _, proof := range proofs {
		_ = os.RemoveAll(filepath.Dir(proof))
	}
	time.Sleep(time.Minute)
}

// start starts a cluster whose machines have so many programs each.
func (s *simulation) start(opt gulmtest.ClusterOptions, programs int) {
	s.build(opt, programs)
	s.cluster.StartAll()
	s.cluster.AwaitMaster(time.Minute)
	for _, name := range s.cluster.NodeNames() {
		s.work.Boot(name)
	}
}

// build is start, but leaves all machines off.
func (s *simulation) build(opt gulmtest.ClusterOptions, programs int) {
	if *simLog && s.log.Handler() == slog.DiscardHandler {
		s.log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	opt.Log = s.log
	s.cluster = gulmtest.NewCluster(s.t, s.seed.N, opt)
	s.work = &gulmtest.Workload{Cluster: s.cluster, Seed: s.seed, Rest: s.rest, Program: func(ctx context.Context, boot *gulmtest.Boot) {
		m := s.newMachine(ctx, boot)
		m.slots = make([]*simulated, programs)
		s.mu.Lock()
		s.machines[m.name] = m
		s.mu.Unlock()
		m.run(ctx, programs)
	}}
}

func (s *simulation) run() {
	rnd := s.seed.Rand("shape")
	if s.storm {
		s.downtime = []int{1000, 10_000}[rnd.IntN(2)]
	}
	s.start(gulmtest.ClusterOptions{Servers: []int{1, 3, 3}[rnd.IntN(3)], Nodes: 2 + rnd.IntN(2)}, 3+rnd.IntN(2))
	defer s.close()

	limit := time.Duration(40+rnd.IntN(40)) * time.Second
	disturb := s.planDisturbances(max(len(disturbances), int(limit/(6*time.Second))))
	chaos := &gulmtest.Chaos{Cluster: s.cluster, Workload: s.work, Seed: s.seed}
	if s.storm {
		chaos.Beside = disturb
		chaos.Run(limit)
	} else {
		disturb()
		s.cluster.Await(30*time.Second, "the end of the sessions of ended programs", s.noneLeft)
		chaos.Run(0)
		for _, call := range s.cluster.Power.Calls() {
			s.t.Errorf("%s was fenced, which has not failed", call.Plan.Node)
		}
	}
	s.cluster.Disk.Check(s.t)
}

func (s *simulation) hit(what string) { s.seed.Campaign.Sometimes.Hit(what) }

// sessionEnded is called when a program learns that its session is over.
func (s *simulation) sessionEnded(node string, err error) {
	s.hit("program told expired")
	if !s.storm {
		s.t.Errorf("a program of %s has lost its session: %v", node, err)
	}
}

// noneLeft reports whether no session belongs to a program that ended some time ago.
func (s *simulation) noneLeft() bool {
	server := s.cluster.Server(s.cluster.Master())
	if server == nil {
		return false
	}
	none := true
	server.View(func(st *state.State) {
		for _, x := range st.Members().Sessions() {
			if x.Program.Daemon == 0 {
				continue
			}
			m := s.machine(x.Node)
			if p := m.byPID(int(x.Program.PID)); p != nil {
				m.mu.Lock()
				none = none && (p.endedAt.IsZero() || time.Since(p.endedAt) < 5*time.Second)
				m.mu.Unlock()
			}
		}
	})
	return none
}

func (s *simulation) machine(name string) *machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machines[name]
}

// planDisturbances deals n things to do to programs and node daemons that no other machine should notice, and returns what does
// them. They are logged now, since their order among the faults of a storm varies.
func (s *simulation) planDisturbances(n int) (disturb func()) {
	rnd, names, kinds := s.seed.Rand("local"), s.cluster.NodeNames(), disturbances
	if s.storm { // the servers belong to chaos
		kinds = slices.DeleteFunc(slices.Clone(kinds), func(d disturbance) bool { return d.what == "master killed" })
	}
	var steps []func()
	for _, d := range gulmtest.Deal(rnd, kinds, n) {
		pause, name, choices := upTo(rnd, 3000), names[rnd.IntN(len(names))], rnd.Uint64()
		s.planned(d.what, "machine", name, "choices", choices, "pause", pause)
		steps = append(steps, func() {
			time.Sleep(pause)
			s.whenPossible(d.what, name, func(m *machine) bool { return d.do(s, m, rand.New(rand.NewPCG(choices, 0))) })
		})
	}
	return func() {
		for _, step := range steps {
			step()
		}
		s.calm.Store(true)
	}
}

// planned logs a fault, which then has to occur. The attributes must depend only on the seed.
func (s *simulation) planned(what string, attributes ...any) {
	s.log.Info("fault", append([]any{"what", what}, attributes...)...)
	if s.fault == "" {
		s.seed.Campaign.Expect(what)
	}
}

// whenPossible waits until a machine is up and do succeeds on it, and counts that.
func (s *simulation) whenPossible(what, name string, do func(*machine) bool) {
	for began := time.Now(); time.Since(began) < 2*time.Minute && !s.t.Failed(); time.Sleep(100 * time.Millisecond) {
		if m := s.machine(name); m != nil && m.ctx.Err() == nil && do(m) {
			s.hit(what)
			return
		}
	}
}

// upTo draws a time below so many milliseconds.
func upTo(rnd *rand.Rand, limit int) time.Duration {
	return time.Duration(rnd.IntN(limit)) * time.Millisecond
}

// wayToEnd says how a program ends. Without a logout an agent fails the machine, unless that shuts down.
func (m *machine) wayToEnd(plan programPlan, onEnd client.ProgramEnd) int {
	switch {
	case onEnd == client.KeepLocks && m.sim.calm.Load():
		return 0
	case onEnd == client.FenceNode && !isClosed(m.shutdown) && (m.sim.calm.Load() || !m.sim.storm || !plan.failsMachine):
		return 0
	}
	return plan.way
}

// disturbance is a kind of fault. do reports whether it was possible.
type disturbance struct {
	what string
	do   func(*simulation, *machine, *rand.Rand) bool
}

var disturbances = []disturbance{
	{"daemon killed", func(_ *simulation, m *machine, _ *rand.Rand) bool {
		defer time.Sleep(3 * time.Second) // the next one proves that the machine is alive
		return m.tryKillDaemon()
	}},
	{"daemon asked to stop", func(_ *simulation, m *machine, _ *rand.Rand) bool { return m.stopDaemon() }},
	{"program stopped", func(_ *simulation, m *machine, rnd *rand.Rand) bool { // with all that it has started
		p := m.pick(rnd)
		if p != nil {
			p.pause()
			time.Sleep(upTo(rnd, 10_000))
			p.resume()
		}
		return p != nil
	}},
	{"program cut off", func(s *simulation, m *machine, rnd *rand.Rand) bool {
		p := m.pick(rnd)
		if p != nil {
			s.cluster.Net.Partition([]string{p.host.Name()}, []string{m.name}, gulmtest.Reset)
			time.Sleep(upTo(rnd, 2000))
			s.cluster.Net.Heal(p.host.Name(), m.name)
		}
		return p != nil
	}},
	{"machine paused", func(s *simulation, m *machine, rnd *rand.Rand) bool {
		limit := 2000
		if s.storm {
			limit = 12_000
		}
		length, lag, processes := upTo(rnd, limit), upTo(rnd, 50), m.running()
		m.host.Pause()
		for _, p := range processes {
			p.pause()
		}
		time.Sleep(length)
		for _, p := range gulmtest.Deal(rnd, processes, len(processes)) { // before the daemon
			p.resume()
		}
		time.Sleep(lag)
		m.host.Resume()
		time.Sleep(3 * time.Second)
		return true
	}},
	{"machine rebooted", func(s *simulation, m *machine, rnd *rand.Rand) bool {
		if isClosed(m.shutdown) {
			return false
		}
		close(m.shutdown)
		for s.machine(m.name) == m && s.cluster.Node(m.name).Up() && !s.t.Failed() {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(upTo(rnd, 10_000))
		s.work.Boot(m.name)
		return true
	}},
	{"master killed", func(s *simulation, _ *machine, rnd *rand.Rand) bool {
		name := s.cluster.Master()
		if name == "" {
			return false
		}
		s.log.Info("target", "role", "master", "is", name)
		s.cluster.KillServer(name)
		time.Sleep(upTo(rnd, 5000))
		s.cluster.StartServer(name)
		s.cluster.AwaitMaster(time.Minute)
		time.Sleep(3 * time.Second)
		return true
	}},
}

// pick returns the program in a random slot, nil if none runs there at present.
func (m *machine) pick(rnd *rand.Rand) *simulated {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.slots[rnd.IntN(len(m.slots))]; p != nil && !isClosed(p.ended) {
		return p
	}
	return nil
}

// stopDaemon sends SIGTERM to the node daemon, and reports whether there is one.
func (m *machine) stopDaemon() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.daemon == nil {
		return false
	}
	select {
	case m.daemon.signals <- syscall.SIGTERM:
	default:
	}
	return true
}
