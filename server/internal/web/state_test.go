//go:build e2e

package web

import (
	"fmt"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// cluster is a state with sessions of nodes n0, n1, ..., at a log index.
type cluster struct {
	testing.TB
	*state.State
	config *ccs.Config
	index  uint64
	seqs   map[uint64]uint64
}

func newCluster(t testing.TB, nodes int) *cluster {
	t.Helper()
	var list strings.Builder
	for i := range nodes {
		fmt.Fprintf(&list, "  n%d { ip_interfaces { eth0 = \"10.0.%d.%d\" } fence { power { switch { port = %d } } } }\n", i, i/250, i%250+1, i)
	}
	config, err := ccs.Parse(ccs.Source{
		Cluster: []byte("cluster { name = \"sim\" lock_gulm { servers = [\"n0\"] } }\n"),
		Nodes:   []byte("nodes {\n" + list.String() + "}\n"),
		Fence:   []byte("fence_devices { switch { agent = \"fence_sim\" } }\n"),
	})
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t, state.New(), config, 0, map[uint64]uint64{}}
	c.do(state.BeginTerm{Term: 1, Server: "n0", Limits: state.Limits{Locks: 1 << 22, Sessions: 4096}})
	for i := range nodes {
		c.do(state.Login{LoginRequest: member.LoginRequest{Node: fmt.Sprint("n", i), BootID: "boot", LoginID: member.LoginID{1}}})
	}
	return c
}

func (c *cluster) do(command state.Command) state.Result {
	c.Helper()
	c.index++
	r := c.Apply(c.index, int64(c.index)*1000, command)
	if r.Reason != reason.None {
		c.Fatalf("%T: %v", command, r.Reason)
	}
	return r
}

// ask applies requests of a session, and confirms all earlier ones.
func (c *cluster) ask(session uint64, requests ...state.Request) {
	c.Helper()
	confirmed := c.seqs[session]
	for i := range requests {
		c.seqs[session]++
		requests[i].Seq = c.seqs[session]
	}
	for _, p := range c.do(&state.Batch{Groups: []state.Group{{Session: session, Confirmed: confirmed, Requests: requests}}}).Replies {
		if p.Reason != reason.None {
			c.Fatalf("request %d of session %d: %v", p.Seq, session, p.Reason)
		}
	}
}

// read returns all values of the state, by name and labels.
func (c *cluster) read() map[string]float64 {
	c.Helper()
	r := &reader{state: c.Clone(), cluster: c.config, metrics: metrics.New()}
	r.readAll()
	r.readJobs(func(*state.Job) bool { return false })
	values := map[string]float64{}
	for _, m := range r.out {
		var out dto.Metric
		if err := m.Write(&out); err != nil {
			c.Fatal(err)
		}
		_, name, _ := strings.Cut(m.Desc().String(), `fqName: "gulm_`)
		name, _, _ = strings.Cut(name, `"`)
		for _, l := range out.GetLabel() {
			name += " " + l.GetValue()
		}
		if _, again := values[name]; again {
			c.Errorf("%s is there twice", name)
		}
		values[name] = out.GetGauge().GetValue()
	}
	return values
}

// TestWaits_lockspaces: lockspaces with many waits have series of their own, the others share one.
func TestWaits_lockspaces(t *testing.T) {
	c := newCluster(t, 2)
	const spaces = 60
	for i := range uint32(spaces) {
		name := fmt.Appendf(nil, "space%d\xff", i)
		for session := range uint64(2) {
			c.ask(session+1, state.Request{Op: state.OpJoin, Name: name})
		}
		c.ask(1, state.Request{Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: i + 1, Name: []byte("r"), Mode: lock.EX})
		for k := range i + 1 {
			c.ask(2, state.Request{Op: state.OpLock, Lock: lock.ID(i<<8 + k + 1), Lockspace: i + 1, Name: []byte("r"), Mode: lock.EX})
		}
	}
	got := c.read()
	for name, want := range map[string]float64{
		`lock_waits holder "space59\xff"`: 60, `lock_waits holder "space10\xff"`: 11, `lock_waits holder "space9\xff"`: 0,
		`lock_waits holder other`: 55, `locks`: 60, `locks_limit_used`: 60 + 60*61/2, `node_locks n0`: 60,
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
	if first := got[`lock_wait_oldest_timestamp_seconds holder other`]; first != 7 { // after BeginTerm, logins, joins and a lock
		t.Errorf("the oldest wait is from second %v", first)
	}
}

// GulmLockWaitsLong reads only the waits for a holder.
func TestWaits_standbysAreCountedApart(t *testing.T) {
	c := newCluster(t, 4)
	for i, owner := range []uint64{0, names.StandbyOwner, names.StandbyOwner, 0} {
		if got := c.read(); got["lock_wait_oldest_timestamp_seconds holder jobs"] != 0 {
			t.Errorf("a standby waits for a holder: %v", got)
		}
		c.ask(uint64(i+1), state.Request{Op: state.OpJoin, Name: []byte("jobs")})
		c.ask(uint64(i+1), state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte("r"), Mode: lock.EX, WaitOptions: lock.WaitOptions{Owner: owner}})
	}
	got := c.read()
	later := got["lock_wait_oldest_timestamp_seconds holder jobs"] - got["lock_wait_oldest_timestamp_seconds leader jobs"]
	if got["lock_waits leader jobs"] != 2 || got["lock_waits holder jobs"] != 1 || later != 4 {
		t.Error(got)
	}
}

// BenchmarkRead measures what a scrape costs beside the pages that are copied afterwards: 300 nodes,
// 100,000 locks and 500 waiting requests.
func BenchmarkRead(b *testing.B) {
	c := newCluster(b, 300)
	for session := range uint64(300) {
		c.ask(session+1, state.Request{Op: state.OpJoin, Name: []byte("gfs")})
	}
	for i := range 100_000 {
		session := uint64(i%300) + 1
		c.ask(session, state.Request{Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: 1, Name: fmt.Appendf(nil, "inode %d", i), Mode: lock.EX})
	}
	for i := range 500 {
		session := uint64(i+1)%300 + 1
		c.ask(session, state.Request{Op: state.OpLock, Lock: lock.ID(1<<20 + i), Lockspace: 1, Name: fmt.Appendf(nil, "inode %d", i%40), Mode: lock.EX})
	}
	b.Run("clone", func(b *testing.B) {
		for b.Loop() {
			c.Clone()
		}
	})
	b.Run("read", func(b *testing.B) {
		for b.Loop() {
			r := &reader{state: c.Clone(), cluster: c.config, metrics: metrics.New()}
			r.readAll()
		}
	})
}
