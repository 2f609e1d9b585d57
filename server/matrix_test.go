//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A recoveryStep lies between a node's failure and the release of its locks. The
// master can die at each of them.
type recoveryStep struct {
	name string
	// when reports whether a command is this step; nil for a step in the log.
	when func(state.Command) bool
	// message is the master's log message at this step, and later the time after it.
	message string
	later   time.Duration
}

// isCommand reports whether a command has type T.
func isCommand[T state.Command](c state.Command) bool {
	_, ok := c.(T)
	return ok
}

// hasRequest matches batches with a request of that kind.
func hasRequest(op state.Op) func(state.Command) bool {
	return func(c state.Command) bool {
		b, ok := c.(*state.Batch)
		return ok && slices.ContainsFunc(b.Groups, func(g state.Group) bool {
			return slices.ContainsFunc(g.Requests, func(r state.Request) bool { return r.Op == op })
		})
	}
}

// agentTime is how long the fence agent takes.
const agentTime = 300 * time.Millisecond

// recoverySteps are in the order in which they happen.
var recoverySteps = []recoveryStep{
	{name: "expire", when: isCommand[state.Expire]},
	{name: "expired", message: "node expired"},
	{name: "fence-begin", when: isCommand[state.FenceBegin]},
	{name: "fence-begun", message: "fence begins"},
	{name: "agent-at-work", message: "fence begins", later: agentTime / 2},
	{name: "fence-attempt", when: isCommand[state.FenceAttempted]},
	{name: "fence-attempted", message: "fence attempt"},
	{name: "fence-proved", when: isCommand[state.FenceSucceeded]},
	{name: "proof-applied", message: "fence succeeded"},
	{name: "recovered", when: hasRequest(state.OpRecovered)},
}

// killPoint is a step and the moment of it at which the master dies.
type killPoint struct {
	recoveryStep
	// at is "before" or "stored" for the master's write of the command, "copied" for
	// that of a standby, and "said" for a log message.
	at string
}

func (m killPoint) String() string { return m.name + "/" + m.at }

func killPoints() []killPoint {
	var all []killPoint
	for _, s := range recoverySteps {
		if s.when == nil {
			all = append(all, killPoint{s, "said"})
			continue
		}
		for _, at := range []string{"before", "stored", "copied"} {
			all = append(all, killPoint{s, at})
		}
	}
	return all
}

// masterKiller kills the master once, at its kill point.
type masterKiller struct {
	w     *world
	point killPoint

	mu     sync.Mutex
	armed  bool
	victim string
}

func (a *masterKiller) onStore(server string, stored bool, c state.Command) {
	if a.point.when == nil || !a.point.when(c) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.armed {
		return
	}
	master := a.w.Master()
	mine := server == master
	if a.point.at == "before" && mine && !stored || a.point.at == "stored" && mine && stored ||
		a.point.at == "copied" && !mine && stored {
		a.kill(master)
	}
}

func (a *masterKiller) onLog(e entry) {
	if a.point.message != e.Message || e.Attrs["host"] == "" {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if master := e.Attrs["host"]; a.armed && master == a.w.Master() {
		if a.point.later == 0 {
			a.kill(master)
			return
		}
		a.armed = false
		time.AfterFunc(a.point.later, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.kill(master)
		})
	}
}

func (a *masterKiller) kill(master string) {
	a.armed, a.victim = false, master
	a.w.KillServer(master)
}

// recoverer is a node that has mounted the file system and replays journals.
type recoverer struct {
	*user
	mount *client.Mount
	// dies: this node crashes at the start of its first recovery.
	dies bool
	log  *recoveryLog
}

// recoveryLog records all recoveries.
type recoveryLog struct {
	mu   sync.Mutex
	list []*recovery
	dead map[string]bool // nodes that failed
}

// recovery is one node's replay of one journal.
type recovery struct {
	jid         int
	of, by      string
	begun       time.Time
	ended       time.Time // zero if it never did
	interrupted bool
}

func (s *recoverer) recover(ctx context.Context, r client.Recovery) error {
	o := &recovery{jid: r.JID, of: r.Node, by: s.name, begun: time.Now()}
	s.log.mu.Lock()
	s.log.list = append(s.log.list, o)
	dies := s.dies
	s.dies = false
	if dies {
		s.log.dead[s.name] = true
		o.interrupted = true
	}
	s.log.mu.Unlock()
	if dies {
		s.w.Node(s.name).Kill()
		<-ctx.Done()
		return context.Cause(ctx)
	}
	l, err := s.Lock(ctx, "data-"+r.Node, client.EX, client.DuringRecovery)
	if err != nil {
		return err
	}
	select {
	case <-time.After(500 * time.Millisecond): // the replay
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := l.Unlock(); err != nil {
		return err
	}
	s.log.mu.Lock()
	o.ended = time.Now()
	s.log.mu.Unlock()
	return nil
}

// mountAs boots a node that mounts the file system.
func (w *world) mountAs(name string, log *recoveryLog, dies bool) *recoverer {
	w.t.Helper()
	s := &recoverer{user: w.boot(name), log: log, dies: dies}
	var err error
	s.mount, err = s.Mount(w.t.Context(), client.MountOptions{Journals: 4, OnRecover: s.recover})
	if err == nil && s.mount.First() {
		err = s.mount.OthersMayMount(w.t.Context())
	}
	if err != nil {
		w.t.Fatalf("node %s: %v", name, err)
	}
	return s
}

// TestRecovery_MasterDiesAtEachStep kills the master at every step of the recovery
// of one node and of two, also with a recovering node that crashes. In every case no
// lock of a failed node is granted before its fence and its recovery (S1, S2), no
// other node is expired or fenced (S3), and the recovery completes.
func TestRecovery_MasterDiesAtEachStep(t *testing.T) {
	for _, failed := range [][]string{{"n1"}, {"n1", "n2"}} {
		for _, stumbles := range []bool{false, true} {
			for i, m := range killPoints() {
				if !proctest.Full() && (i+len(failed))%3 != 0 {
					continue // a third of them
				}
				name := fmt.Sprintf("%d failed/%v", len(failed), m)
				if stumbles {
					name = fmt.Sprintf("%d failed and a recoverer/%v", len(failed), m)
				}
				t.Run(name, func(t *testing.T) { recoverWithoutMaster(t, m, failed, stumbles) })
			}
		}
	}
}

func recoverWithoutMaster(t *testing.T, m killPoint, failed []string, stumbles bool) {
	a := &masterKiller{point: m}
	opt := gulmtest.ClusterOptions{Nodes: 5, OnStore: a.onStore, Settings: "breaker_percent = 100"}
	bubble(t, opt, func(t *testing.T, w *world) {
		a.w = w
		w.logs.on(a.onLog)
		log := &recoveryLog{dead: map[string]bool{}}
		var nodes []*recoverer
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			nodes = append(nodes, w.mountAs(name, log, stumbles && name == "n3"))
		}
		bystander := w.boot("n5")
		waiters := map[string]*waiter{}
		for i, name := range failed {
			nodes[i].take("data-"+name, client.EX)
			w.Power.Set(name, fencetest.Behaviour{Delay: agentTime})
			waiters[name] = bystander.enqueue("data-"+name, client.EX)
		}
		a.mu.Lock()
		a.armed = true
		a.mu.Unlock()
		for _, name := range failed {
			log.dead[name] = true
			w.Node(name).Kill()
		}
		w.Await(3*time.Minute, "the death of the master", func() bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.victim != ""
		})
		time.Sleep(30 * time.Second)
		w.StartServer(a.victim)
		for _, name := range failed {
			log.check(t, w, name, waiters[name].granted(5*time.Minute))
		}
		w.agree()
		log.checkDead(t, w)
	})
}

// check verifies the order in which a failed node was fenced, its journal replayed
// and its lock granted.
func (s *recoveryLog) check(t *testing.T, w *world, node string, granted time.Time) {
	t.Helper()
	fenced := time.Time{}
	for _, c := range w.Power.CallsFor(node) {
		if c.Cut && fenced.IsZero() {
			fenced = c.Start.Add(c.Dur)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	whole := 0
	for i, o := range s.list {
		if o.of != node {
			continue
		}
		if fenced.IsZero() || o.begun.Before(fenced) {
			t.Errorf("recovery %d of %s began before its fence", i, node)
		}
		if !o.ended.IsZero() && !o.ended.After(granted) {
			whole++
		}
		for j, p := range s.list[:i] {
			if p.jid == o.jid && p.by != o.by && p.interrupted && w.fenceOf(p.by).IsZero() {
				t.Errorf("recovery %d of journal %d began while %d by %s, which is not fenced, was under way", i, o.jid, j, p.by)
			}
		}
	}
	if whole != 1 {
		t.Errorf("the journal of %s was replayed to its end %d times before its lock was granted, want once; %v", node, whole, s)
	}
}

// fenceOf returns when a node's power was cut first.
func (w *world) fenceOf(node string) time.Time {
	for _, c := range w.Power.CallsFor(node) {
		if c.Cut {
			return c.Start.Add(c.Dur)
		}
	}
	return time.Time{}
}

// checkDead verifies that exactly the failed nodes were expired and fenced, and that
// no journal is dirty.
func (s *recoveryLog) checkDead(t *testing.T, w *world) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range w.logs.find("node expired") {
		if !s.dead[e.Attrs["node"]] {
			t.Errorf("%s was expired and had not failed: %s", e.Attrs["node"], e.Attrs["reason"])
		}
	}
	for _, c := range w.Power.Calls() {
		if !s.dead[c.Plan.Node] {
			t.Errorf("%s was fenced and had not failed", c.Plan.Node)
		}
	}
	for _, n := range []string{"n1", "n2", "n3", "n4", "n5"} {
		want := member.LoggedIn
		if s.dead[n] {
			want = member.Fenced
		}
		if got := w.member(n).State; got != want {
			t.Errorf("%s is %v in the end, want %v", n, got, want)
		}
	}
	w.view(w.Master(), func(st *state.State) {
		if left := st.Retained().All(); len(left) > 0 {
			t.Errorf("retained in the end: %+v", left)
		}
	})
}

// String lists the recoveries.
func (s *recoveryLog) String() string {
	var b strings.Builder
	for _, o := range s.list {
		fmt.Fprintf(&b, "journal %d of %s by %s at %v to %v; ", o.jid, o.of, o.by, o.begun.Format(time.TimeOnly), o.ended.Format(time.TimeOnly))
	}
	return b.String()
}
