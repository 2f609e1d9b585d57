//go:build e2e

package noded

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/proc"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// TestNothingOutlivesItsOwner lets long-running applications make random calls with short deadlines and panics, while lock servers and
// node daemons come and go. owners_calls_test.go has the calls, and owners_checks_test.go what must hold.
//
// Time is simulated, but run directories, descriptors and commands are real. The daemon's kill at the end of a lease needs the real clock,
// so here only the library ends commands.
func TestNothingOutlivesItsOwner(t *testing.T) {
	for _, kind := range []string{"fencing", "leases"} {
		t.Run(kind, func(t *testing.T) {
			for seed := range gulmtest.Seeds(t, *schedules) {
				dir := proctest.MemoryDir(t)
				synctest.Test(t, func(t *testing.T) {
					o := &owners{simulation: newSimulation(t, seed, dir, ""), leasesOnly: kind == "leases", reported: map[string]int{}}
					o.run()
				})
			}
		})
	}
}

const (
	// ownersExpiry is the expiry time, which leaves a node daemon ownersRestart to come back.
	ownersExpiry, ownersRestart = 10 * time.Second, 4 * time.Second
	ownersLease                 = 15 * time.Second
	// ownersRecovery is how long a healthy cluster may take to clean up, or to elect a leader.
	ownersRecovery = 40 * time.Second
)

// owners is one schedule of TestNothingOutlivesItsOwner.
type owners struct {
	*simulation
	leasesOnly bool
	hosts      []*ownerHost
	holders    holderBook

	// reported counts the violations of each rule. The simulation's mu guards it.
	reported map[string]int
}

// ownerHost is a machine with one application, which never exits.
type ownerHost struct {
	*machine
	app *simulated
	// resident is the newest of its long sessions, nil before the first.
	resident atomic.Pointer[client.Node]
	// away is the time.Duration between the end of a node daemon and the start of the next.
	away atomic.Int64
}

func (o *owners) run() {
	// A finalizer would close the descriptors that have leaked.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 << 20))
	rnd := o.seed.Rand("shape")
	opt := gulmtest.ClusterOptions{Servers: oneOf(rnd, 1, 3), Nodes: 2, HeartbeatRate: ownersExpiry / 5, AllowedMisses: 4}
	if o.leasesOnly {
		opt.ClusterLease = ownersLease
	}
	o.build(opt)
	defer o.close()
	for _, name := range o.cluster.NodeNames() {
		o.hosts = append(o.hosts, o.bootHost(name))
	}

	calling, stopCalls := context.WithCancel(context.Background())
	defer stopCalls()
	staying, leave := context.WithCancel(context.Background())
	defer leave()
	var callers, residents sync.WaitGroup
	var candidates []*candidate
	time.Sleep(time.Second) // the applications start after their node daemons, but before the lock servers
	for _, h := range o.hosts {
		for i := range 3 {
			a := o.newActor(h, "caller", i)
			goAsApplication(&callers, func() { a.makeCalls(calling) })
		}
		for i := range 6 {
			candidates = append(candidates, o.newActor(h, "candidate", i).stand(staying, &residents, fmt.Sprint("election", i), time.Duration(min(i, 1))*ownersExpiry))
		}
		a := o.newActor(h, "resident", 0)
		callers.Add(1)
		goAsApplication(&residents, func() { a.reside(calling, staying, callers.Done) })
	}
	time.Sleep(upTo(rnd, 5000))
	o.cluster.StartAll()
	o.cluster.AwaitMaster(time.Minute)
	for round, f := range gulmtest.Deal(rnd, ownerFaults, proctest.Size(1, 3)*len(ownerFaults)) {
		time.Sleep(4*time.Second + upTo(rnd, 2000))
		o.rush(&callers, round)
		o.log.Info("fault", "what", f.what)
		f.do(o, oneOf(rnd, o.hosts...), rnd)
	}
	stopCalls()
	callers.Wait()

	o.checkSuccession(candidates)
	o.releaseKept()
	o.eventually("no lock without an owner", o.locksLeft) // the residents are still logged in
	leave()
	residents.Wait()
	o.checkHolds()
	o.checkNothingLeft()
}

// bootHost starts a machine whose node daemon is restarted whenever it ends.
func (o *owners) bootHost(name string) *ownerHost {
	h, booted := &ownerHost{}, make(chan struct{})
	o.cluster.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		h.machine = o.newMachine(ctx, boot)
		h.booted = h.booted.AddDate(-20, 0, 0) // by the real clock, its proof of life is never old
		close(booted)
		defer h.killed.Wait()
		for ctx.Err() == nil {
			h.runDaemon(ctx)
			timing.Sleep(ctx, max(100*time.Millisecond, time.Duration(h.away.Swap(0))))
		}
	})
	<-booted
	o.cluster.Net.SetRoundTrip(2*time.Millisecond, name)
	self, err := proc.Find(os.Getpid(), os.Getuid())
	if err != nil {
		o.t.Fatal(err)
	}
	h.app = h.start()
	o.cluster.Net.SetDelay(h.app.host.Name(), name, 0, time.Millisecond) // so that a call can overtake one on another connection
	h.mu.Lock()
	defer h.mu.Unlock()
	h.app.Process = self // the daemon looks for commands among its children
	return h
}

// restartDaemon kills the node daemon, and starts the next one after some time.
func (h *ownerHost) restartDaemon(away time.Duration) {
	h.away.Store(int64(away))
	h.killDaemon()
}

// ownerFaults get no machine fenced. Each schedule has all of them.
var ownerFaults = []struct {
	what string
	do   func(*owners, *ownerHost, *rand.Rand)
}{
	{"quick restart", func(_ *owners, h *ownerHost, rnd *rand.Rand) { h.restartDaemon(upTo(rnd, 1000)) }},
	{"slow restarts", func(o *owners, _ *ownerHost, rnd *rand.Rand) {
		for _, h := range o.hosts {
			h.restartDaemon(ownersRestart - upTo(rnd, 1000))
		}
		time.Sleep(ownersRestart)
	}},
	{"short outage", func(o *owners, _ *ownerHost, rnd *rand.Rand) { o.cluster.Blackout(upTo(rnd, 4000), 0) }},
	{"long outage", func(o *owners, _ *ownerHost, rnd *rand.Rand) { o.cluster.Blackout(ownersExpiry+upTo(rnd, 15_000), 0) }},
	{"restart during an outage", func(o *owners, h *ownerHost, rnd *rand.Rand) {
		time.AfterFunc(upTo(rnd, 8000), h.killDaemon)
		o.cluster.Blackout(ownersExpiry, 0)
	}},
	{"connections reset", func(o *owners, h *ownerHost, rnd *rand.Rand) {
		for range 20 {
			o.cluster.Net.Break(h.app.host.Name(), h.name)
			time.Sleep(upTo(rnd, 100))
		}
	}},
	{"partition", func(o *owners, h *ownerHost, rnd *rand.Rand) {
		length := upTo(rnd, 3000)
		if o.leasesOnly { // the node expires, and its daemon exits
			length += ownersLease
		}
		for _, server := range o.cluster.Config.Servers() {
			o.cluster.Net.Partition([]string{h.name}, []string{server.Name})
		}
		time.Sleep(length)
		o.cluster.Net.HealAll()
	}},
}
