package noded

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

var (
	schedules = flag.Int("schedules", proctest.Size(1, 5), "seeded schedules of the simulations")
	simLog    = flag.Bool("simlog", false, "show what the simulated servers, daemons and programs log")
)

// fault is a fault that is planted in the node daemon or the library.
type fault string

const (
	connectionEnd fault = "the end of a connection is taken for the end of the program"
	daemonFirst   fault = "the node daemon logs out before its programs have ended"
	timeNamespace fault = "a proof of life is compared with the clock of another time namespace"
	alwaysIdle    fault = "the node daemon feeds its watchdog although programs hold locks"
)

// simulation is one schedule.
type simulation struct {
	t       testing.TB
	seed    *gulmtest.Seed
	cluster *gulmtest.Cluster
	work    *gulmtest.Workload
	log     *slog.Logger
	cues    cues
	dir     string
	fault   fault
	// guard is nil unless the machines have watchdogs.
	guard *guard
	// kernels is nil unless the machines have a DLM.
	kernels *kernels
	// addresses are those of the lock servers at the start.
	addresses []string
	// downtime is how many milliseconds a node daemon may be away.
	downtime int
	// retryPause is the time between two attempts of a daemon or a program to reach a master, 0 for the default.
	retryPause time.Duration
	// exitTime is how long a process outlives SIGKILL, and searchTime how long a search of all processes takes.
	exitTime, searchTime time.Duration
	pids                 atomic.Int64
	// needsGuard is false while the guard of a machine is to stay idle. It may be nil.
	needsGuard func(*machine) bool
	// onSignal is called when a node daemon signals a simulated process. It may be nil.
	onSignal func(*machine, *simulated, unix.Signal)
	// clockAhead is added to the time since each boot.
	clockAhead time.Duration

	mu       sync.Mutex
	machines map[string]*machine // the present boots
}

func newSimulation(t testing.TB, seed *gulmtest.Seed, dir string, f fault) *simulation {
	return &simulation{t: t, seed: seed, dir: dir, fault: f, downtime: 1000, log: slog.New(slog.DiscardHandler), machines: map[string]*machine{}}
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

// start starts a cluster and boots its machines.
func (s *simulation) start(opt gulmtest.ClusterOptions) {
	s.build(opt)
	s.cluster.StartAll()
	s.cluster.AwaitMaster(time.Minute)
	for _, name := range s.cluster.NodeNames() {
		s.work.Boot(name)
	}
}

// build is start, but leaves all machines off.
func (s *simulation) build(opt gulmtest.ClusterOptions) {
	if s.log.Handler() == slog.DiscardHandler {
		var out io.Writer = &s.cues
		if *simLog {
			out = io.MultiWriter(out, os.Stderr)
		}
		s.log = slog.New(slog.NewTextHandler(out, nil))
	}
	opt.Log = s.log
	s.cluster = gulmtest.NewCluster(s.t, s.seed.N, opt)
	for _, server := range s.cluster.Config.Servers() {
		s.addresses = append(s.addresses, server.CoreAddr)
	}
	s.work = &gulmtest.Workload{Cluster: s.cluster, Seed: s.seed, Rest: 300 * time.Millisecond, Program: func(ctx context.Context, boot *gulmtest.Boot) {
		m := s.newMachine(ctx, boot)
		s.mu.Lock()
		s.machines[m.name] = m
		s.mu.Unlock()
		m.run(ctx)
	}}
}

func (s *simulation) hit(what string) { s.seed.Campaign.Sometimes.Hit(what) }

func (s *simulation) machine(name string) *machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machines[name]
}

// upTo draws a time below so many milliseconds.
func upTo(rnd *rand.Rand, limit int) time.Duration {
	return time.Duration(rnd.IntN(limit)) * time.Millisecond
}
