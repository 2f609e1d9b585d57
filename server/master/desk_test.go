package master

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/codec"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/member"
	"lock_gulmd/server/metrics"
	"lock_gulmd/server/replica"
	"lock_gulmd/server/state"
)

// desk stands in for the cluster: lk1 leads, and a command is applied at once.
type desk struct {
	tenure.Leader // nil: tests on a desk run no workers and hand nothing over
	r             *rig

	mu    sync.Mutex
	state *state.State
	// down has when each stopped server answered last, zero if that was in an earlier term.
	down map[string]time.Time
}

func (d *desk) Cluster() *ccs.Config         { return d.r.config }
func (d *desk) Verify(context.Context) error { return nil }

func (d *desk) View(read func(*state.State)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	read(d.state)
}

func (d *desk) Do(_ context.Context, c state.Command) (result state.Result, _ error) {
	d.View(func(s *state.State) { result = s.Apply(s.Index()+1, time.Now().UnixMilli(), c) })
	return result, nil
}

func (d *desk) Servers() (s replica.Status) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range d.r.config.Lock.Servers {
		p := replica.PeerStatus{Name: name, Voter: true, Self: name == d.r.Server}
		if at, down := d.down[name]; down && at.IsZero() {
			p.LastContact = -1
		} else if down {
			p.LastContact = time.Since(at)
		}
		s.Peers = append(s.Peers, p)
	}
	return s
}

func (d *desk) silence(server string) { d.View(func(*state.State) { d.down[server] = time.Now() }) }
func (d *desk) revive(server string)  { d.View(func(*state.State) { delete(d.down, server) }) }

func (d *desk) restart() {
	r := d.r
	r.endLoops()
	ctx, cancel := context.WithCancel(r.t.Context())
	r.Tenure = tenure.New(ctx, tenure.Config{
		Source: d, Leader: d, Lasting: tenure.NewLasting(), Server: "lk1", Number: d.state.Term() + 1, Log: slog.New(slog.DiscardHandler), Metrics: metrics.New(),
	})
	r.FixSettings()
	r.term, r.standbys = &term{cancel: cancel}, []string{"lk2", "lk3"}
	r.arrivals = newArrivals(r.Tenure, time.Time{})
	r.expiry = &expiry{Tenure: r.Tenure, arrivals: r.arrivals, sessionReports: &sessionReports{}}
	r.suspectsItself = func() bool { return false }
	r.fencing = &fencing{
		Tenure: r.Tenure, arrivals: r.arrivals, isIncomplete: func(*state.State) bool { return false }, returns: newReturns(),
		devices: &devices{r.Reader, r.power, r.power}, reports: &reports{},
	}
	for name := range d.down {
		d.down[name] = time.Time{}
	}
	r.apply(state.BeginTerm{Term: r.Number, Server: r.Server, Await: r.timeToReturn(d.state).Milliseconds()})
	r.beginPulse()
}

// lockServers is what a test of a rule does to the lock servers.
type lockServers interface {
	silence(server string)
	revive(server string)
	// restart is a start of the whole cluster, without the silenced servers.
	restart()
}

// raftServers are those of onRig.
type raftServers struct{ *rig }

func (r raftServers) silence(server string) { r.stop(server) }

func (r raftServers) revive(server string) {
	r.start(server)
	r.await(server, func() bool { return r.Follows(server) })
}

func (r raftServers) restart() {
	var running []string
	for _, name := range r.config.Lock.Servers {
		if r.servers[name].replica != nil {
			running = append(running, name)
		}
	}
	r.stop(running...)
	for _, name := range running {
		r.start(name)
	}
	r.elect()
}

// onDesk runs a test of expiry or fencing without a cluster. It then repeats it on three real replicas, which is the
// contract test of the desk.
func onDesk(t *testing.T, test func(r *rig, servers lockServers)) {
	t.Run("desk", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, 3)
			d := &desk{r: r, state: state.New(), down: map[string]time.Time{}}
			d.restart()
			defer r.endLoops()
			r.apply(state.RaiseLevel{Term: r.Number, Level: codec.Newest, Release: "test"})
			test(r, d)
		})
	})
	t.Run("raft", func(t *testing.T) { onRig(t, 3, func(r *rig) { test(r, raftServers{r}) }) })
}

// beatFor watches while sessions of a node send heartbeats, and reports whether all were acknowledged at once.
func (r *rig) beatFor(d time.Duration, node string, sessions ...uint64) bool {
	r.t.Helper()
	unanswered := 0
	for end := time.Now().Add(d); time.Now().Before(end) && r.stateOf(node) == member.LoggedIn; r.watch(r.LookPeriod()) {
		for _, number := range sessions {
			r.Beats.Received(node, number, 1)
			unanswered++
		}
		r.Beats.AcknowledgeSafe(first(r.Beats.TakePending()), timing.SiblingSilence(rigExpiry), func(uint64, uint64) { unanswered-- })
	}
	return unanswered == 0
}

// combined logs a standby in as a lock server and as a node that holds locks.
func (r *rig) combined() (machine string, holder uint64) {
	r.enter(r.standbys[0])
	return r.standbys[0], r.holder(r.standbys[0])
}
