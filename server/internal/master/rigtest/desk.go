package rigtest

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// desk stands in for the cluster: lk1 leads, and a command is applied at once.
type desk struct {
	tenure.Leader // nil: tests on a desk run no workers and hand nothing over
	r             *Rig

	mu    sync.Mutex
	state *state.State
	// down has when each stopped server answered last, zero if that was in an earlier term.
	down map[string]time.Time
}

func (d *desk) Cluster() *ccs.Config         { return d.r.Config }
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
	for _, name := range d.r.Config.Lock.Servers {
		p := replica.PeerStatus{Name: name, Voter: true, Self: name == d.r.Term.Server}
		if at, down := d.down[name]; down && at.IsZero() {
			p.LastContact = -1
		} else if down {
			p.LastContact = time.Since(at)
		}
		s.Peers = append(s.Peers, p)
	}
	return s
}

func (d *desk) Silence(server string) { d.View(func(*state.State) { d.down[server] = time.Now() }) }
func (d *desk) Revive(server string)  { d.View(func(*state.State) { delete(d.down, server) }) }

func (d *desk) Restart() {
	r := d.r
	r.endLoops()
	r.Standbys = []string{"lk2", "lk3"}
	r.newTenure(d, d, "lk1", d.state.Term()+1)
	for name := range d.down {
		d.down[name] = time.Time{}
	}
	r.beginTerm()
	r.beginPulse()
}

// LockServers is what a test of a rule does to the lock servers.
type LockServers interface {
	Silence(server string)
	Revive(server string)
	// Restart is a start of the whole cluster, without the silenced servers.
	Restart()
}

// raftServers are those of OnRaft.
type raftServers struct{ *Rig }

func (r raftServers) Silence(server string) { r.Stop(server) }

func (r raftServers) Revive(server string) {
	r.Start(server)
	r.Await(server, func() bool { return r.Term.Follows(server) })
}

func (r raftServers) Restart() {
	var running []string
	for _, name := range r.Config.Lock.Servers {
		if r.Machines[name].replica != nil {
			running = append(running, name)
		}
	}
	r.Stop(running...)
	for _, name := range running {
		r.Start(name)
	}
	r.Elect()
}

// OnDesk runs a test without a cluster. It then repeats it on three real replicas, which is the contract test of
// the desk. wrap is as for OnRaft.
func OnDesk[R any](t *testing.T, wrap func(*Rig) R, test func(R, LockServers)) {
	t.Run("desk", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, 3)
			wrapped := wrap(r)
			d := &desk{r: r, state: state.New(), down: map[string]time.Time{}}
			d.Restart()
			defer r.endLoops()
			test(wrapped, d)
		})
	})
	t.Run("raft", func(t *testing.T) { OnServers(t, wrap, test) })
}

// OnServers is OnRaft with three servers, for a test that silences or restarts them.
func OnServers[R any](t *testing.T, wrap func(*Rig) R, test func(R, LockServers)) {
	t.Helper()
	onRaft(t, 3, wrap, func(r *Rig, wrapped R) { test(wrapped, raftServers{r}) })
}

// Offer finds no successor, since a desk is one server.
func (*desk) Offer(context.Context, string) error { return replica.ErrTransferRefused }
