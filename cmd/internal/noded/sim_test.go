package noded

import (
	"context"
	"flag"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/state"
)

var (
	schedules = flag.Int("schedules", proctest.Size(2, 5), "seeded schedules of TestSimulation")
	simLog    = flag.Bool("simlog", false, "show what the simulated servers, daemons and programs log")
)

// enough schedules are sure to meet every kind of event.
const enough = 100

// TestSimulation runs seeded schedules in which programs, node daemons and machines stop, end and come
// back. The simulated disk finds each use of a lock that is not held. In half of the schedules no
// machine fails, and then none may be fenced and no program may lose its session.
func TestSimulation(t *testing.T) {
	campaign := gulmtest.NewCampaign(t)
	runs := 0
	for seed := range campaign.Seeds(*schedules) {
		runs++
		simulate(t, t, seed, "", seed.Rand("storm").IntN(2) == 0)
	}
	if runs >= enough {
		campaign.Sometimes.Require(t, "program killed", "program logged out", "program left children", "program stopped", "program cut off",
			"daemon killed", "daemon asked to stop", "machine paused", "machine rebooted", "lock left to the next program", "program told lost", "master killed", "node killed", "fence succeeded")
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
	if testing.Short() {
		t.Skip("takes long")
	}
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
	// calm: no more disturbances, and no program leaves locks to the next one.
	calm  atomic.Bool
	pids  atomic.Int64
	boots atomic.Int64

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
			sleep(ask, 100*time.Millisecond)
			continue
		}
		k.set(m)
		sleep(ask, hold)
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
	dir := t.TempDir()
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

// start starts a cluster whose machines have so many programs each.
func (s *simulation) start(opt gulmtest.ClusterOptions, programs int) {
	if *simLog {
		s.log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	opt.Log = s.log
	s.cluster = gulmtest.NewCluster(s.t, s.seed.N, opt)
	s.work = &gulmtest.Workload{Cluster: s.cluster, Seed: s.seed, Program: func(ctx context.Context, boot *gulmtest.Boot) {
		m := s.newMachine(ctx, boot)
		s.mu.Lock()
		s.machines[m.name] = m
		s.mu.Unlock()
		m.run(ctx, programs)
	}}
	s.cluster.StartAll()
	s.cluster.AwaitMaster(time.Minute)
	for _, name := range s.cluster.NodeNames() {
		s.work.Boot(name)
	}
}

func (s *simulation) run() {
	rnd := s.seed.Rand("shape")
	if s.storm {
		s.downtime = []int{1000, 10_000}[rnd.IntN(2)]
	}
	s.start(gulmtest.ClusterOptions{Servers: []int{1, 3, 3}[rnd.IntN(3)], Nodes: 2 + rnd.IntN(2)}, 3+rnd.IntN(2))
	defer s.cluster.Close()

	limit := time.Duration(40+rnd.IntN(40)) * time.Second
	chaos := &gulmtest.Chaos{Cluster: s.cluster, Workload: s.work, Seed: s.seed}
	if s.storm {
		var local sync.WaitGroup
		local.Go(func() { s.disturb(limit) })
		chaos.Run(limit)
		local.Wait()
	} else {
		s.disturb(limit)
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

// disturb does things to programs and node daemons for a while that no other machine should notice.
func (s *simulation) disturb(d time.Duration) {
	rnd := s.seed.Rand("local")
	for began := time.Now(); time.Since(began) < d; {
		time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
		names := s.cluster.NodeNames()
		m := s.machine(names[rnd.IntN(len(names))])
		if m == nil || !s.cluster.Node(m.name).Up() {
			continue
		}
		disturbances[rnd.IntN(len(disturbances))](s, m, rnd)
	}
	s.calm.Store(true)
}

// wayToEnd says how a program ends. Without a logout an agent fails the machine, unless that shuts down.
func (m *machine) wayToEnd(rnd *rand.Rand, onEnd client.ProgramEnd) int {
	way := rnd.IntN(4)
	switch {
	case onEnd == client.KeepLocks && m.sim.calm.Load():
		return 0
	case onEnd == client.FenceNode && !isClosed(m.shutdown) && (m.sim.calm.Load() || !m.sim.storm || rnd.IntN(8) > 0):
		return 0
	}
	return way
}

var disturbances = []func(*simulation, *machine, *rand.Rand){
	func(s *simulation, m *machine, _ *rand.Rand) {
		s.hit("daemon killed")
		m.killDaemon()
		time.Sleep(3 * time.Second) // the next one proves that the machine is alive
	},
	func(s *simulation, m *machine, _ *rand.Rand) {
		s.hit("daemon asked to stop")
		m.stopDaemon()
	},
	func(s *simulation, m *machine, rnd *rand.Rand) { // stop a program, and all that it has started
		if p := m.pick(rnd); p != nil {
			s.hit("program stopped")
			p.pause()
			time.Sleep(time.Duration(rnd.IntN(10_000)) * time.Millisecond)
			p.resume()
		}
	},
	func(s *simulation, m *machine, rnd *rand.Rand) { // break the connections of a program
		if p := m.pick(rnd); p != nil {
			s.hit("program cut off")
			s.cluster.Net.Partition([]string{p.host.Name()}, []string{m.name}, gulmtest.Reset)
			time.Sleep(time.Duration(rnd.IntN(2000)) * time.Millisecond)
			s.cluster.Net.Heal(p.host.Name(), m.name)
		}
	},
	func(s *simulation, m *machine, rnd *rand.Rand) {
		s.hit("machine paused")
		limit := 2000
		if s.storm {
			limit = 12_000
		}
		processes := m.running()
		m.host.Pause()
		for _, p := range processes {
			p.pause()
		}
		time.Sleep(time.Duration(rnd.IntN(limit)) * time.Millisecond)
		rnd.Shuffle(len(processes), func(i, j int) { processes[i], processes[j] = processes[j], processes[i] })
		for _, p := range processes { // before the daemon
			p.resume()
		}
		time.Sleep(time.Duration(rnd.IntN(50)) * time.Millisecond)
		m.host.Resume()
		time.Sleep(3 * time.Second)
	},
	func(s *simulation, m *machine, rnd *rand.Rand) {
		if isClosed(m.shutdown) {
			return
		}
		s.hit("machine rebooted")
		close(m.shutdown)
		for s.cluster.Node(m.name).Up() {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Duration(rnd.IntN(10_000)) * time.Millisecond)
		s.work.Boot(m.name)
	},
	func(s *simulation, _ *machine, rnd *rand.Rand) {
		name := s.cluster.Master()
		if name == "" || s.storm {
			return // chaos does it
		}
		s.hit("master killed")
		s.cluster.KillServer(name)
		time.Sleep(time.Duration(rnd.IntN(5000)) * time.Millisecond)
		s.cluster.StartServer(name)
		s.cluster.AwaitMaster(time.Minute)
		time.Sleep(3 * time.Second)
	},
}

func (p *simulated) pause() {
	p.host.Pause()
	p.work.Pause()
}

func (p *simulated) resume() {
	p.work.Resume()
	p.host.Resume()
}

// running returns the processes that have not ended, by pid.
func (m *machine) running() []*simulated {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []*simulated
	for _, p := range m.processes {
		if !isClosed(p.ended) {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *simulated) int { return a.pid - b.pid })
	return all
}

func (m *machine) pick(rnd *rand.Rand) *simulated {
	all := m.running()
	if len(all) == 0 {
		return nil
	}
	return all[rnd.IntN(len(all))]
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
