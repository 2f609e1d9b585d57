package state_test

import (
	"fmt"
	"slices"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// failed is a cluster in which both sessions of a failed node hold a lock, and another session
// waits for the first one.
type failed struct {
	*cluster
	sessions [2]uint64
	waiter   uint64
	id       member.NodeID
}

func newFailed(t *testing.T, held lock.Mode) *failed {
	t.Helper()
	f := &failed{cluster: newCluster(t, state.Limits{})}
	f.sessions[0] = f.enter("failed")
	f.waiter = f.enter("waiter")
	f.sessions[1] = f.must(login("failed", "boot1", 2)).Login.Number
	f.ask(f.sessions[1], state.Request{Op: state.OpJoin, Name: []byte("gfs")})
	f.ask(f.sessions[0], lockOn("r", held))
	f.ask(f.sessions[1], lockOn("q", held))
	f.id = f.expire("failed")
	if r := f.ask(f.waiter, lockOn("r", lock.EX)); r.Outcome != lock.Queued {
		t.Fatalf("%v held, EX: %+v", held, r)
	}
	return f
}

// retains checks that both locks are held as before, and that the fence is still wanted.
func (f *failed) retains(held lock.Mode, after state.Command) {
	f.Helper()
	for _, name := range []string{"r", "q"} {
		r, _ := resourceOf(f.Locks(), []byte(name))
		if len(r.Locks) == 0 || r.Locks[0].Entry == 0 || r.Locks[0].Granted != held {
			f.Fatalf("%v held, after %T %+v: %s has %+v", held, after, after, name, r.Locks)
		}
	}
	if got := f.Members().Pending(); !slices.Equal(got, []member.NodeID{f.id}) {
		f.Fatalf("%v held, after %T %+v: pending fences %v", held, after, after, got)
	}
}

// others returns each command but the two that settle the fence, in the forms that come nearest
// to that.
func (f *failed) others() []state.Command {
	l := f.id
	later := member.NodeID{Node: l.Node, Incarnation: l.Incarnation + 1}
	commands := []state.Command{
		state.BeginTerm{Term: 1, Server: "s1"},
		state.BeginTerm{Term: 1, Server: "s2"},
		state.Logout{Session: f.sessions[0]},
		state.Logout{Session: f.sessions[1]},
		state.EndSession{Term: 1, Session: f.sessions[0], Seen: ^uint64(0)},
		login("failed", "boot1", 1),
		login("failed", "boot1", 9),
		login("failed", "boot2", 1),
		login("failed", "boot2", 9),
		login("third", "boot1", 1),
		state.Expire{Term: 1, NodeID: l, Seen: ^uint64(0)},
		state.Expire{Term: 1, NodeID: later, Seen: ^uint64(0)},
		state.FenceBegin{Term: 1, NodeID: l},
		state.FenceAttempted{Term: 1, NodeID: l, Attempt: member.Attempt{Outcome: "ok"}},
		state.FenceStarted{Term: 1, NodeID: l, Method: "m"},
		state.FenceReleased{Term: 1, NodeID: l},
		state.FenceManual{Node: "failed", ManualFence: member.ManualFence{Fenced: true, By: "m/d", Operator: "root"}},
		state.FenceSeen{Term: 1, Node: "failed", Alive: 1, Outlets: []member.Outlet{{Device: "d", Power: "off"}}},
		state.LeaseEnded{Term: 1, NodeID: l, Silent: 1 << 40},
		state.PauseFencing{Term: 1, Operator: "root"},
		state.ResumeFencing{Term: 1, Operator: "root"},
		state.ForgetVanished{Term: 1, Nodes: []member.NodeID{l}},
		state.ServerLeft{Server: "s1"},
		state.ServerLeft{Server: "failed"},
		state.ServerEntered{Server: "failed"},
		state.Check{},
		&state.Batch{},
	}
	for _, wrong := range []member.NodeID{{Node: l.Node}, later, {Node: "waiter", Incarnation: 1}, {}} {
		commands = append(commands, state.FenceSucceeded{Term: 1, NodeID: wrong, By: "m/d"}, state.FenceAcknowledged{Term: 1, NodeID: wrong})
	}
	for _, stale := range []uint64{0, 2} {
		commands = append(commands, state.FenceSucceeded{Term: stale, NodeID: l, By: "m/d"}, state.FenceAcknowledged{Term: stale, NodeID: l})
	}
	for op := range state.OpWithdraw + 1 {
		request := state.Request{Op: op, Lock: 1, Lockspace: 1, Name: []byte("r"), Mode: lock.EX}
		for _, session := range f.sessions {
			request.Seq = f.Applied(session) + 1
			commands = append(commands, batch(group(session, 0, request)))
		}
		if op != state.OpUnlock && op != state.OpCancel { // which end the wait
			request.Seq = f.Applied(f.waiter) + 1
			commands = append(commands, batch(group(f.waiter, 0, request)))
		}
	}
	return commands
}

// TestRelease_onlyByFence: no command but the success or the acknowledgement of the fence of that
// very incarnation, in the present term, releases what a failed node holds.
func TestRelease_onlyByFence(t *testing.T) {
	for held := lock.CR; held <= lock.EX; held++ {
		all := newFailed(t, held)
		for i := range all.others() {
			f := newFailed(t, held)
			command := f.others()[i]
			if r := f.do(command); slices.Contains(r.Ended, f.sessions[0]) {
				t.Errorf("%v held, %T %+v ended a session: %+v", held, command, command, r)
			}
			f.retains(held, command)
			f.must(state.BeginTerm{Term: 2, Server: "s2"})
			f.retains(held, command)

			all.do(command) // one after the other
			all.retains(held, command)
		}

		for _, settle := range []state.Command{
			state.FenceSucceeded{Term: 1, NodeID: all.id, By: "m/d"}, state.FenceAcknowledged{Term: 1, NodeID: all.id, Operator: "root"},
		} {
			f := newFailed(t, held)
			r := f.must(settle)
			if len(r.Events) != 1 || r.Events[0].Kind != lock.EventGranted || r.Events[0].Session != lock.Session(f.waiter) {
				t.Errorf("%v held, %T brings %+v", held, settle, r.Events)
			}
			if !slices.Equal(r.Ended, f.sessions[:]) || r.Node != "failed" || f.Locks().Counts().Locks != 1 {
				t.Errorf("%v held, %T ended %v of %s, %d locks are left", held, settle, r.Ended, r.Node, f.Locks().Counts().Locks)
			}
			if r := f.do(settle); r.Reason != reason.NotPending {
				t.Errorf("%T again: %v", settle, r.Reason)
			}
		}
	}
}

// TestRelease_nextIncarnation: the next incarnation of a node has nothing of the earlier one, and
// commands about that do not touch it.
func TestRelease_nextIncarnation(t *testing.T) {
	f := newFailed(t, lock.EX)
	f.fence("failed")
	again := f.enter("failed")
	if got := f.ask(again, state.Request{Op: state.OpUnlock, Lock: 1}); got.Reason != reason.NotHeld {
		t.Errorf("lock 1 of the earlier incarnation: %+v", got)
	}
	f.ask(f.waiter, state.Request{Op: state.OpUnlock, Lock: 1})
	f.ask(again, lockOn("r", lock.EX))
	f.playAll(
		answered{"expired again", state.Expire{Term: 1, NodeID: f.id, Seen: ^uint64(0)}, reason.StaleIncarnation},
		answered{"fence begun", state.FenceBegin{Term: 1, NodeID: f.id}, reason.NotPending},
		answered{"fenced again", state.FenceSucceeded{Term: 1, NodeID: f.id}, reason.NotPending},
		answered{"acknowledged", state.FenceAcknowledged{Term: 1, NodeID: f.id}, reason.NotPending},
	)
	if r, _ := resourceOf(f.Locks(), []byte("r")); len(r.Locks) != 1 || r.Locks[0].Granted != lock.EX || r.Locks[0].Entry != 0 {
		t.Errorf("the lock of the next incarnation: %+v", r)
	}
}

// TestRelease_logout: a logout releases the locks of its own session only.
func TestRelease_logout(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	other := c.must(login("a", "boot1", 2)).Login.Number
	c.ask(other, state.Request{Op: state.OpJoin, Name: []byte("gfs")})
	c.ask(other, lockOn("q", lock.PR))
	c.ask(a, lockOn("r", lock.EX))
	c.ask(b, lockOn("r", lock.PR))
	r := c.must(state.Logout{Session: a})
	if len(r.Events) != 1 || r.Events[0].Session != lock.Session(b) || r.Events[0].Kind != lock.EventGranted || !slices.Equal(r.Ended, []uint64{a}) {
		t.Errorf("logout brings %+v", r)
	}
	if n, _ := c.Members().Node("a"); c.Locks().Counts().Locks != 2 || n.State != member.LoggedIn {
		t.Errorf("%d locks are left, a is %v", c.Locks().Counts().Locks, n.State)
	}
}

// TestRelease_fullTable: the journal of a node that had filled the table with its locks can be
// replayed, although no other request for a lock is granted meanwhile.
func TestRelease_fullTable(t *testing.T) {
	p := &play{newCluster(t, state.Limits{Locks: 3}), retained.PolicyFence, lock.EX, map[string]uint64{}, 0, map[lock.ID]string{}}
	for _, step := range [][2]string{
		{"m mounts", "journal 0 first"},
		{"m replayed all", "-"},
		{"a mounts", "journal 1"},
		{"a locks x", "granted"},
		{"a locks y", "granted"},
		{"a locks z", "granted"},
		{"a locks u", "MAX_LOCKS"},
		{"a fails", "-"},
		{"a fenced", "m replays 1"},
		{"m tries v", "MAX_LOCKS"},
		{"m passes x", "granted"},
		{"m recovers x", "granted"},
		{"m recovers y", "granted"},
		{"m recovers z", "granted"},
		{"m recovers u", "MAX_LOCKS"},
		{"m replayed 1", "-"},
		{"m tries v", "MAX_LOCKS"},
	} {
		if got := p.event(step[0]); got != step[1] {
			t.Errorf("%q brings %q, want %q", step[0], got, step[1])
		}
		p.survives()
	}
}

// TestRelease_manyLocksInSteps: however the locks of a session come to be released, one command does it for a
// limited number. Those that are left block others, count for no limit, survive a snapshot, and wait for nothing
// that happens to their node.
func TestRelease_manyLocksInSteps(t *testing.T) {
	const many, most = 10_000, 4096
	logout := func(c *cluster, a uint64) { c.must(state.Logout{Session: a}) }
	for name, end := range map[string]func(c *cluster, a uint64){
		"logout": logout,
		"forced leave": func(c *cluster, a uint64) {
			c.ask(a, state.Request{Op: state.OpLeave, Lockspace: 1, Flags: state.LeaveForce})
		},
		"fence":             func(c *cluster, _ uint64) { c.expire("a"); c.fence("a") },
		"failure meanwhile": func(c *cluster, a uint64) { logout(c, a); c.enter("a"); c.expire("a") },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, state.Limits{Locks: many + 2, Resources: many + 2})
			a, b := c.enter("a"), c.enter("b")
			g := group(a, 0)
			for i := range many {
				g.Requests = append(g.Requests, state.Request{
					Seq: c.Applied(a) + uint64(i) + 1, Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: 1, Name: fmt.Appendf(nil, "x%d", i), Mode: lock.EX,
				})
			}
			c.must(batch(g))
			if r := c.ask(b, lockOn(fmt.Sprint("x", many-1), lock.EX)); r.Outcome != lock.Queued {
				t.Fatalf("the last lock is free: %+v", r)
			}
			end(c, a)

			for steps, granted := 1, 0; ; steps++ {
				before := c.Locks().Counts().Locks
				if before < many+1-(steps+1)*most { // the failure is a step, too
					t.Fatalf("%d locks after %d steps", before, steps)
				}
				c.survives()
				other := lockOn(fmt.Sprint("y", steps), lock.EX)
				other.Lock = lock.ID(steps + 1)
				if r := c.ask(b, other); r.Outcome != lock.Granted {
					t.Errorf("another lock, after step %d: %+v", steps, r)
				}
				try := lockOn(fmt.Sprint("x", many-1-steps), lock.EX)
				try.Lock, try.Flags = 99, lock.NoQueue
				if r := c.ask(b, try); r.Outcome != lock.Granted {
					t.Errorf("a lock that waits for its release only, after step %d: %+v", steps, r)
				}
				c.ask(b, state.Request{Op: state.OpUnlock, Lock: 99})
				r := c.must(state.ContinueRelease{})
				granted += len(r.Events)
				if r.Releasing {
					continue
				}
				if n := c.Locks().Counts().Locks; granted != 1 || n != steps+1 || steps > many/most+1 {
					t.Errorf("%d grants and %d locks after %d steps", granted, n, steps)
				}
				return
			}
		})
	}
}
