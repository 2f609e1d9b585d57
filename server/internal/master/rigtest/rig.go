package rigtest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// The configuration of a rig.
const (
	Expiry = 6 * time.Second
	Settle = 20 * time.Second
	// Latency is the time from one server to another, so that a confirmation by a majority takes time.
	Latency = time.Millisecond
)

// Rig is a term after its takeover, in a synctest bubble. None of its loops runs: a test takes the steps itself, and
// so reaches moments that are a matter of luck in a whole cluster.
type Rig struct {
	T      *testing.T
	Config *ccs.Config
	Power  *fencetest.Switch
	// Term is the present term, and Subject the code that is tested in it.
	Term    *tenure.Tenure
	Subject Subject
	// Standbys are the names of the other servers.
	Standbys []string
	Machines map[string]*Machine
	// Replica is the one through which the term commits, nil on a desk. Stopped is one that no majority confirms.
	Replica, Stopped *replica.Replica
	// Loops end with the term.
	Loops sync.WaitGroup

	endTerm, endPulse context.CancelFunc
	// listeners has a *bufconn.Listener for each raft address.
	listeners sync.Map
	logins    byte
	// requests counts those of each session.
	requests map[uint64]uint64
}

// Subject connects the code under test to a rig. Only NewTerm has to be set.
type Subject struct {
	// NewTerm builds the parts for Rig.Term, which has not taken over. It may replace Rig.Term.
	NewTerm func()
	// TakeOver is the takeover of a term on real replicas.
	TakeOver func()
	// Await returns for how long the default takeover lets nodes come back.
	Await func(*state.State) time.Duration
	// Pulse shows that the master runs in time, until its context ends.
	Pulse func(context.Context)
	// LoggedIn records the first sign of life of a session.
	LoggedIn func(node string, session uint64)
}

func newRig(t *testing.T, servers int) *Rig {
	r := &Rig{T: t, Power: &fencetest.Switch{PoweredOn: func(string) {}}, Machines: map[string]*Machine{}, requests: map[uint64]uint64{}}
	r.Subject = Subject{
		TakeOver: r.takeOver,
		Pulse:    r.pulse,
		Await:    func(*state.State) time.Duration { return 0 },
		LoggedIn: func(node string, session uint64) { r.Term.Beats.Received(node, session, 0) },
	}
	for i := range servers {
		r.Machines[fmt.Sprint("lk", i+1)] = &Machine{Disk: replica.NewMemory()}
	}
	r.UseAgent("fence_sim")
	return r
}

// OnRaft runs a test on real replicas, with the lock servers lk1, lk2, ... and the nodes n1 to n4. wrap sets the
// rig's Subject, and returns what the test gets.
func OnRaft[R any](t *testing.T, servers int, wrap func(*Rig) R, test func(R)) {
	t.Helper()
	onRaft(t, servers, wrap, func(_ *Rig, wrapped R) { test(wrapped) })
}

func onRaft[R any](t *testing.T, servers int, wrap func(*Rig) R, test func(*Rig, R)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, servers)
		wrapped := wrap(r)
		defer r.close()
		r.Stopped = r.open("lk1", &Machine{Disk: replica.NewMemory()})
		r.Must(r.Stopped.Close(t.Context()))
		for name := range r.Machines {
			r.Start(name)
		}
		r.Elect()
		test(r, wrapped)
	})
}

// UseAgent resets the configuration. Each machine has one method, power, with the device switch.
func (r *Rig) UseAgent(agent string) {
	servers, nodes := slices.Sorted(maps.Keys(r.Machines)), ""
	for i, name := range append([]string{"n1", "n2", "n3", "n4"}, servers...) {
		nodes += fmt.Sprintf("%s { ip_interfaces { eth0 = \"127.0.1.%d\" } fence { power { switch { port = %q } } } }\n", name, i+1, name)
	}
	config, err := ccs.Parse(ccs.Source{
		Cluster: fmt.Appendf(nil, `cluster { name = "rig" lock_gulm { servers = ["%s"] heartbeat_rate = 2.0 allowed_misses = 2 } }`, strings.Join(servers, `", "`)),
		Nodes:   []byte("nodes {" + nodes + "}"),
		Fence:   fmt.Appendf(nil, "fence_devices { switch { agent = %q } }", agent),
	})
	r.Must(err)
	config.Lock.FenceServers, config.Lock.FenceStartDelay, config.Lock.FenceSettleTime = false, 0, Settle
	r.Config = config
}

func (r *Rig) close() {
	r.endLoops()
	r.Stop(slices.Collect(maps.Keys(r.Machines))...)
	time.Sleep(time.Minute) // the clock of a bubble stops with its test, and a slowConn may still sleep
}

func (r *Rig) endLoops() {
	if r.Term != nil {
		r.endTerm()
		r.Loops.Wait()
	}
}

// Elect waits for a leader, and lets it take over.
func (r *Rig) Elect() {
	r.NewTerm()
	r.Subject.TakeOver()
	r.Term.Beats.RecordPulse()
	r.beginPulse()
}

// NewTerm waits for a leader, and gives it a term that has not taken over.
func (r *Rig) NewTerm() {
	r.endLoops()
	names, at := slices.Sorted(maps.Keys(r.Machines)), -1
	r.Await("a leader", func() bool {
		at = slices.IndexFunc(names, func(name string) bool { s := r.Machines[name].replica; return s != nil && s.Status().Leading })
		return at >= 0
	})
	server := names[at]
	leader := r.Machines[server]
	r.Replica, r.Standbys = leader.replica, slices.Delete(names, at, at+1)
	cluster := replicas{r: r, machine: leader.Machine}
	r.newTenure(cluster, cluster, server, leader.replica.Status().Term)
}

func (r *Rig) newTenure(source tenure.Source, leader tenure.Leader, server string, number uint64) {
	ctx, cancel := context.WithCancel(r.T.Context())
	r.endTerm = cancel
	r.Term = tenure.New(ctx, tenure.Config{
		Source: source, Leader: leader, Lasting: tenure.NewLasting(), Server: server, Number: number,
		Log: slog.New(slog.DiscardHandler), Metrics: metrics.New(),
	})
	r.Subject.NewTerm()
}

// beginTerm begins the term in a state that is up to date.
func (r *Rig) beginTerm() {
	t, s := r.Term, r.State()
	t.FixSettings()
	t.Before = s.Index()
	r.Apply(state.BeginTerm{Term: t.Number, Server: t.Server, Await: r.Subject.Await(s).Milliseconds()})
	if s.Level() < codec.Newest {
		r.Apply(state.RaiseLevel{Term: t.Number, Level: codec.Newest, Release: "test"})
	}
	t.ClockAtStart = s.Clock()
}

// MasterSeen returns when the term's server had last seen another master, zero on a desk.
func (r *Rig) MasterSeen() time.Time {
	if r.Replica == nil {
		return time.Time{}
	}
	return r.Replica.OtherLed()
}

// FirstTerm returns the term of the first leader after the last outage, 0 on a desk.
func (r *Rig) FirstTerm() uint64 {
	if r.Replica == nil {
		return 0
	}
	return r.Replica.FirstTerm()
}

// Loop runs a loop of the term, and returns where its result arrives.
func (r *Rig) Loop(loop func(context.Context) error) chan error {
	result := make(chan error, 1)
	r.Loops.Go(func() { result <- loop(r.Term.Ctx) })
	return result
}

// Depose makes each further confirmation and commit fail, without telling the term.
func (r *Rig) Depose() { r.Replica = r.Stopped }

// OnCommit calls f when a command of type C is committed, before it is applied.
func OnCommit[C state.Command](r *Rig, f func(C)) {
	hook := func(c state.Command) {
		if c, ok := c.(C); ok {
			f(c)
		}
	}
	r.Machines[r.Term.Server].applying.Store(&hook)
}

// beginPulse runs the pulse until the term ends or Stall is called.
func (r *Rig) beginPulse() {
	ctx, cancel := context.WithCancel(r.Term.Ctx)
	r.endPulse = cancel
	r.Loops.Go(func() { r.Subject.Pulse(ctx) })
}

func (r *Rig) pulse(ctx context.Context) {
	for timing.Sleep(ctx, r.Term.LookPeriod()) {
		r.Term.Beats.RecordPulse()
	}
}

// Stall lets the master stand still for longer than it may, and notice that.
func (r *Rig) Stall() {
	r.endPulse()
	time.Sleep(timing.StallLimit(r.Term.Settings.HeartbeatRate) + time.Millisecond)
	r.Want("a stall is noticed", r.Term.Beats.RecordPulse() > 0, true)
	r.beginPulse()
}
