package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// daemonNode is a state in which the node daemon of n1 is logged in as session 1, and a node n2 as
// session 2 has joined the lockspace "jobs".
type daemonNode struct {
	t *testing.T
	*state.State
	index  uint64
	seq    map[uint64]uint64
	daemon uint64
}

func newDaemonNode(t *testing.T) *daemonNode {
	d := &daemonNode{t: t, State: state.New(), seq: map[uint64]uint64{}, daemon: 1}
	d.apply(state.BeginTerm{Term: 1, Server: "lk1", Limits: state.Limits{InFlight: 100}})
	daemon := login("n1", "boot1", 1)
	daemon.Flags = member.Unimportant
	d.apply(daemon)
	d.apply(login("n2", "boot2", 2))
	d.request(2, state.Request{Op: state.OpJoin, Name: []byte("jobs")})
	return d
}

func (d *daemonNode) apply(c state.Command) state.Result {
	d.index++
	return d.Apply(d.index, int64(d.index), c)
}

// program logs a program in whose end means onEnd, and takes the lock "job" for it.
func (d *daemonNode) program(id byte, process string, onEnd member.ProgramEnd) uint64 {
	d.t.Helper()
	c := login("n1", "boot1", id)
	c.Process, c.Program = process, member.Program{Daemon: d.daemon, PID: uint32(id), User: "root", OnEnd: onEnd}
	r := d.apply(c)
	if r.Reason != reason.None {
		d.t.Fatal(r.Reason)
	}
	d.request(r.Login.Number, state.Request{Op: state.OpJoin, Name: []byte("jobs")})
	return r.Login.Number
}

func (d *daemonNode) request(session uint64, r state.Request) lock.Reply {
	d.seq[session]++
	r.Seq = d.seq[session]
	result := d.apply(&state.Batch{Groups: []state.Group{{Session: session, Requests: []state.Request{r}}}})
	return result.Replies[0].Reply
}

// lock requests the lock "job" in EX without waiting.
func (d *daemonNode) lock(session uint64, want lock.Outcome) {
	d.t.Helper()
	r := d.request(session, state.Request{
		Op: state.OpLock, Lock: lock.ID(d.seq[session] + 1), Lockspace: 1, Name: []byte("job"), Mode: lock.EX, Flags: lock.NoQueue,
	})
	if r.Outcome != want {
		d.t.Fatalf("session %d: %+v, want outcome %v", session, r, want)
	}
}

func (d *daemonNode) end(session uint64, want reason.Reason) {
	d.t.Helper()
	if r := d.apply(state.Logout{Session: session, Ended: true}); r.Reason != want {
		d.t.Fatalf("end of session %d: %v, want %v", session, r.Reason, want)
	}
}

// TestProgram_EndReleasesLocks, and the daemon can log out afterwards only.
func TestProgram_EndReleasesLocks(t *testing.T) {
	d := newDaemonNode(t)
	p := d.program(3, "job", member.ReleaseLocks)
	d.lock(p, lock.Granted)
	d.lock(2, lock.Refused)
	d.end(1, reason.InUse)
	d.end(p, reason.None)
	d.lock(2, lock.Granted)
	d.end(1, reason.None)
}

// TestProgram_KeptLocksGoToTheNextOne of the same name only, in the mode that it requests.
func TestProgram_KeptLocksGoToTheNextOne(t *testing.T) {
	d := newDaemonNode(t)
	p := d.program(3, "keeper", member.KeepLocks)
	d.lock(p, lock.Granted)
	d.end(p, reason.None)
	d.lock(2, lock.Refused)
	d.lock(d.program(4, "other", member.KeepLocks), lock.Refused)

	next := d.program(5, "keeper", member.KeepLocks)
	d.lock(next, lock.Granted)
	if r := d.apply(state.Logout{Session: next}); r.Reason != reason.None { // by itself
		t.Fatal(r.Reason)
	}
	d.lock(2, lock.Granted)
}

// TestProgram_TakeoverWithoutGrant: the next program requests a kept lock in a mode that is not free, and never
// gets it. The lock stays with the machine.
func TestProgram_TakeoverWithoutGrant(t *testing.T) {
	const id = 77
	for name, end := range map[string]func(d *daemonNode, next uint64){
		"refused":   nil,
		"cancelled": func(d *daemonNode, next uint64) { d.request(next, state.Request{Op: state.OpCancel, Lock: id}) },
		"denied": func(d *daemonNode, next uint64) {
			d.apply(state.Deny{Term: 1, Session: next, Lock: id, Reason: reason.TimedOut})
			d.request(next, state.Request{Op: state.OpUnlock, Lock: id}) // acknowledges it
		},
		"logged out": func(*daemonNode, uint64) {},
		"unlocked unused": func(d *daemonNode, next uint64) {
			d.request(next, state.Request{Op: state.OpUnlock, Lock: id, Flags: lock.Orphan})
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDaemonNode(t)
			ask := func(session uint64, mode lock.Mode, flags lock.Flags) lock.Outcome {
				return d.request(session, state.Request{Op: state.OpLock, Lock: id, Lockspace: 1, Name: []byte("job"), Mode: mode, Flags: flags}).Outcome
			}
			p := d.program(3, "keeper", member.KeepLocks)
			ask(p, lock.PR, 0)
			ask(2, lock.PR, 0)
			d.end(p, reason.None)

			next, flags := d.program(4, "keeper", member.KeepLocks), lock.Flags(0)
			if end == nil {
				flags = lock.NoQueue
			}
			if got := ask(next, lock.EX, flags); got == lock.Granted {
				t.Fatal(got)
			}
			if end != nil {
				end(d, next)
			}
			d.apply(state.Logout{Session: next})
			d.request(2, state.Request{Op: state.OpUnlock, Lock: id})
			if err := d.Check(); err != nil {
				t.Fatal(err)
			}
			d.lock(2, lock.Refused)
			d.lock(d.program(5, "keeper", member.KeepLocks), lock.Granted)
		})
	}
}

// TestProgram_ShutdownLeavesLocks of programs that did not want them to be released, until the machine has
// booted, an operator says that it is off, or has fenced it.
func TestProgram_ShutdownLeavesLocks(t *testing.T) {
	boot := login("n1", "boot9", 9)
	twin := login("n1", "boot9", 9)
	twin.Hardware = "name=other"
	for name, test := range map[string]struct {
		command state.Command
		want    lock.Outcome
	}{
		"nothing":                 {state.Check{}, lock.Refused},
		"boot":                    {boot, lock.Granted},
		"boot of another machine": {twin, lock.Refused},
		"acknowledgement":         {state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: "n1", Incarnation: 1}, Operator: "ann"}, lock.Granted},
		"fence by an operator":    {state.FenceManual{Node: "n1", ManualFence: member.ManualFence{Operator: "ann", Fenced: true}}, lock.Granted},
		"failed fence":            {state.FenceManual{Node: "n1", ManualFence: member.ManualFence{Operator: "ann"}}, lock.Refused},
	} {
		for _, onEnd := range []member.ProgramEnd{member.KeepLocks, member.FenceNode} {
			t.Run(name, func(t *testing.T) {
				d := newDaemonNode(t)
				other := d.program(3, "job", member.ReleaseLocks)
				p := d.program(4, "agent", onEnd)
				d.lock(p, lock.Granted)
				shutdown := state.Logout{Session: 1, Shutdown: true}
				if r := d.apply(shutdown); r.Reason != reason.InUse {
					t.Fatalf("shutdown with a program that is still there: %v", r.Reason)
				}
				d.end(other, reason.None)
				if r := d.apply(shutdown); r.Reason != reason.None {
					t.Fatal(r.Reason)
				}
				if n, _ := d.Members().Node("n1"); n.State != member.LoggedOut {
					t.Fatalf("n1 is %v", n.State)
				}
				if err := d.Check(); err != nil { // servers refuse a snapshot that does not pass
					t.Fatal(err)
				}
				d.lock(2, lock.Refused)
				d.apply(test.command)
				d.lock(2, test.want)
			})
		}
	}
}

// TestProgram_KeptLocksOutliveTheDaemon: the node daemon was stopped and started again, and the machine has
// not shut down, so the next program of that name gets the locks.
func TestProgram_KeptLocksOutliveTheDaemon(t *testing.T) {
	d := newDaemonNode(t)
	p := d.program(3, "keeper", member.KeepLocks)
	d.lock(p, lock.Granted)
	d.end(p, reason.None)
	if r := d.apply(state.Logout{Session: 1, Shutdown: true}); r.Reason != reason.None {
		t.Fatal(r.Reason)
	}
	d.daemon = d.apply(login("n1", "boot1", 4)).Login.Number
	d.lock(2, lock.Refused)
	d.lock(d.program(5, "keeper", member.KeepLocks), lock.Granted)
}

// TestProgram_MountNeedsTheFence: the end of the program would release the locks of a file system that the
// machine still writes to.
func TestProgram_MountNeedsTheFence(t *testing.T) {
	d := newDaemonNode(t)
	for onEnd, want := range map[member.ProgramEnd]reason.Reason{
		member.ReleaseLocks: reason.NotProtected, member.KeepLocks: reason.NotProtected, member.FenceNode: reason.None,
	} {
		p := d.program(3+byte(onEnd), "agent", onEnd)
		if r := d.request(p, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2}); r.Reason != want {
			t.Errorf("mount with %d: %v, want %v", onEnd, r.Reason, want)
		}
	}
	if r := d.apply(state.Logout{Session: 1, Shutdown: true}); r.Reason != reason.InUse {
		t.Errorf("shutdown with a mounted file system: %v", r.Reason)
	}
}

// TestProgram_JoinsItsLockspacesOnly.
func TestProgram_JoinsItsLockspacesOnly(t *testing.T) {
	d := newDaemonNode(t)
	c := login("n1", "boot1", 3)
	c.Program = member.Program{Daemon: 1, Lockspaces: []string{"jobs"}}
	p := d.apply(c).Login.Number
	for name, want := range map[string]reason.Reason{"jobs": reason.None, "gfs": reason.Permission} {
		if r := d.request(p, state.Request{Op: state.OpJoin, Name: []byte(name)}); r.Reason != want {
			t.Errorf("join of %s: %v, want %v", name, r.Reason, want)
		}
	}
}

// TestProgram_IdleNodeEndsAlone: the silence of a daemon whose programs need no fence ends sessions only.
func TestProgram_IdleNodeEndsAlone(t *testing.T) {
	d := newDaemonNode(t)
	idle := login("n1", "boot1", 3)
	idle.Program = member.Program{Daemon: 1}
	d.apply(idle)
	daemon, _ := d.Members().Session(1)
	if !d.EndsAlone(daemon) {
		t.Error("an idle machine would be fenced")
	}
	p := d.program(4, "job", member.ReleaseLocks)
	if d.EndsAlone(daemon) {
		t.Error("a machine with a program in a lockspace would not be fenced")
	}
	d.end(p, reason.None)
	if r := d.apply(state.EndSession{Term: 1, Session: 1, Seen: d.index}); r.Reason != reason.None {
		t.Fatal(r.Reason)
	}
	if n, _ := d.Members().Node("n1"); n.State != member.LoggedOut {
		t.Errorf("n1 is %v", n.State)
	}
}

func TestLogout_BarsADelayedLogin(t *testing.T) {
	d := newDaemonNode(t)
	loginOf := func(id int) state.Result {
		c := login("n1", "boot1", 3)
		c.LoginID[1], c.LoginID[2] = byte(id), byte(id>>8)
		c.Program = member.Program{Daemon: d.daemon, PID: 3, User: "root"}
		return d.apply(c)
	}
	const remembered = 256
	for id := range remembered + 1 {
		d.apply(state.Logout{Session: loginOf(id).Login.Number, BarsLogin: true})
	}
	d.apply(state.Logout{Session: loginOf(1000).Login.Number})

	for id, want := range map[int]reason.Reason{0: reason.None, 1: reason.NoSession, remembered: reason.NoSession, 1000: reason.None} {
		if got := loginOf(id).Reason; got != want {
			t.Errorf("login %d: %v, want %v", id, got, want)
		}
	}
}
