package state_test

import (
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func flagged(node, boot string, id byte, flags member.SessionFlags, replaces uint64) state.Login {
	l := login(node, boot, id)
	l.Flags = flags
	l.Replaces = replaces
	return l
}

// answered is a command with how it must be answered.
type answered struct {
	name    string
	command state.Command
	why     reason.Reason
}

// playAll applies commands in their order, each followed by a snapshot.
func (c *cluster) playAll(steps ...answered) {
	c.Helper()
	for _, step := range steps {
		if r := c.do(step.command); r.Reason != step.why {
			c.Errorf("%s: %v, want %v", step.name, r.Reason, step.why)
		}
		c.survives()
	}
}

// TestEndSession: a session ends alone only if it has nothing that needs a fence, and gave no newer
// sign of life.
func TestEndSession(t *testing.T) {
	c := newCluster(t, state.Limits{})
	server := c.must(state.ServerEntered{Server: "a", BootID: "boot1", Follows: true}).Login.Number
	idle := c.must(login("a", "boot1", 2)).Login.Number
	joined := c.must(flagged("b", "boot1", 3, member.Unimportant, 0)).Login.Number
	c.ask(joined, state.Request{Op: state.OpJoin, Name: []byte("gfs")})
	c.playAll(
		answered{"old master", state.EndSession{Term: 0, Session: idle, Seen: 99}, reason.StaleTerm},
		answered{"unknown", state.EndSession{Term: 1, Session: 99, Seen: 99}, reason.NoSession},
		answered{"lock server", state.EndSession{Term: 1, Session: server, Seen: 99}, reason.InUse},
		answered{"member of a lockspace", state.EndSession{Term: 1, Session: joined, Seen: 99}, reason.InUse},
		answered{"newer sign of life", state.EndSession{Term: 1, Session: idle, Seen: c.Seen(idle) - 1}, reason.Alive},
		answered{"silent", state.EndSession{Term: 1, Session: idle, Seen: c.Seen(idle)}, reason.None},
		answered{"again", state.EndSession{Term: 1, Session: idle, Seen: 99}, reason.NoSession},
	)

	c.ask(joined, state.Request{Op: state.OpLeave, Lockspace: 1})
	c.must(state.EndSession{Term: 1, Session: joined, Seen: c.Seen(joined)})
	for node, want := range map[string]member.State{"a": member.LoggedIn, "b": member.LoggedOut} {
		if n, _ := c.Members().Node(node); n.State != want {
			t.Errorf("%s is %v, want %v", node, n.State, want)
		}
	}
	c.expire("a")
	c.playAll(answered{"expired", state.EndSession{Term: 1, Session: server, Seen: 99}, reason.NodeExpired})
}

// TestLogin_reboot: the login of the next boot settles the incarnation before and releases its
// locks, whether it was logged in or expired, in one command.
func TestLogin_reboot(t *testing.T) {
	for _, expired := range []bool{false, true} {
		c := newCluster(t, state.Limits{})
		a, b := c.enter("a"), c.enter("b")
		c.ask(a, lockOn("r", lock.EX))
		c.ask(b, lockOn("r", lock.EX))
		if expired {
			c.expire("a")
		}
		if r := c.do(flagged("a", "boot2", 9, 0, 7)); r.Reason == reason.None || len(r.Events) > 0 || len(r.Ended) > 0 {
			t.Fatalf("a claim about another incarnation: %+v", r)
		}

		r := c.must(flagged("a", "boot2", 9, 0, 1))
		if r.Login.Incarnation != 2 || !slices.Equal(r.Ended, []uint64{a}) || len(r.Events) != 1 || r.Events[0].Session != lock.Session(b) {
			t.Errorf("expired %v: %+v", expired, r)
		}
		n, _ := c.Members().Node("a")
		if n.State != member.LoggedIn || n.Fence.State != member.FenceSucceeded || n.Fence.Incarnation != 1 || !strings.Contains(n.Fence.By, "boot1 -> boot2") {
			t.Errorf("expired %v: node %+v", expired, n)
		}
		if again := c.must(flagged("a", "boot2", 9, 0, 1)); again.Login.Number != r.Login.Number || len(again.Ended) > 0 {
			t.Errorf("repeated: %+v", again)
		}
		c.survives()
	}
}

// TestBreaker_commands: who may pause and resume fencing, and what a pause refuses.
func TestBreaker_commands(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.enter("a")
	c.enter("b")
	a, b := c.id("a"), c.id("b")
	pause, resume := state.PauseFencing{Term: 1, Reason: "4 of 6"}, state.ResumeFencing{Term: 1, Reason: "back"}
	byHand, resumeByHand := state.PauseFencing{Term: 1, Operator: "alice"}, state.ResumeFencing{Term: 1, Operator: "alice"}
	c.playAll(
		answered{"nothing to resume", resume, reason.NotPending},
		answered{"nor by hand", resumeByHand, reason.NotPending},
		answered{"old master pauses", state.PauseFencing{Term: 0}, reason.StaleTerm},
		answered{"too many vanished", pause, reason.None},
		answered{"again", pause, reason.Paused},
		answered{"expiry", state.Expire{Term: 1, NodeID: a, Seen: 99}, reason.Paused},
		answered{"expiry by an operator", state.Expire{Term: 1, NodeID: a, Seen: 99, Operator: "alice"}, reason.None},
		answered{"its fence", state.FenceBegin{Term: 1, NodeID: a}, reason.None},
		answered{"its agent", state.FenceStarted{Term: 1, NodeID: a, Method: "power"}, reason.None},
		answered{"a new master keeps the pause", state.BeginTerm{Term: 1, Server: "s1"}, reason.None},
		answered{"nodes are back", resume, reason.None},
		answered{"expiry after the pause", state.Expire{Term: 1, NodeID: b, Seen: 99}, reason.None},
		answered{"pause while a fence is pending", pause, reason.None},
		answered{"that fence", state.FenceBegin{Term: 1, NodeID: b}, reason.Paused},
		answered{"an agent of a fence that has begun", state.FenceStarted{Term: 1, NodeID: b, Method: "power"}, reason.Paused},
		answered{"success of that fence", state.FenceSucceeded{Term: 1, NodeID: b, By: "power/apc", Power: true}, reason.None},
		answered{"an operator resumes", resumeByHand, reason.None},
	)
	if b := c.Breaker(); b.Paused || !b.Overridden || b.Operator != "alice" || b.Trips != 2 || b.Resumes != 2 {
		t.Errorf("overridden breaker: %+v", b)
	}

	c.playAll(
		answered{"pause while overridden", pause, reason.WrongState},
		answered{"ready again", resume, reason.None},
		answered{"ready already", resume, reason.NotPending},
		answered{"an operator pauses", byHand, reason.None},
		answered{"nodes do not end that", resume, reason.WrongState},
		answered{"nor an old master", state.ResumeFencing{Term: 0, Operator: "alice"}, reason.StaleTerm},
		answered{"an operator does", resumeByHand, reason.None},
	)
	if b := c.Breaker(); b.Overridden || b.Paused {
		t.Errorf("resumed breaker: %+v", b)
	}
}

// TestServerEntered: a lock server logs in like a node, without the limit of sessions, and out
// when it leaves, or when it enters without a boot ID.
func TestServerEntered(t *testing.T) {
	c := newCluster(t, state.Limits{Sessions: 1})
	c.enter("n")
	enter := func(boot string, replaces uint64) state.Command {
		return state.ServerEntered{Server: "s1", BootID: boot, Replaces: replaces, Hardware: "name=s1"}
	}
	is := func(want member.State) {
		t.Helper()
		if n, _ := c.Members().Node("s1"); n.State != want {
			t.Errorf("s1 is %v, want %v", n.State, want)
		}
	}

	c.playAll(
		answered{"first", enter("boot1", 0), reason.None},
		answered{"again", enter("boot1", 0), reason.None},
		answered{"another boot", enter("boot2", 0), reason.StaleIncarnation},
		answered{"that says it has rebooted", enter("boot2", 1), reason.None},
		answered{"left", state.ServerLeft{Server: "s1"}, reason.None},
	)
	is(member.LoggedOut)
	if l := c.id("s1"); l.Incarnation != 2 {
		t.Errorf("two boots are incarnation %d", l.Incarnation)
	}
	c.playAll(answered{"back", enter("boot2", 0), reason.None}, answered{"without a boot ID", enter("", 0), reason.None})
	is(member.LoggedOut)

	c.must(enter("boot2", 0))
	c.expire("s1")
	c.playAll(answered{"leaves expired", state.ServerLeft{Server: "s1"}, reason.None}, answered{"enters expired", enter("", 0), reason.None})
	is(member.Expired)
	c.playAll(
		answered{"not fenced", enter("boot2", 0), reason.NotFenced},
		answered{"follows the master", state.ServerEntered{Server: "s1", BootID: "boot2", Follows: true}, reason.None},
	)
	is(member.LoggedIn)
	l := c.expire("s1")
	c.playAll(
		answered{"fenced", state.FenceSucceeded{Term: 1, NodeID: l, By: "power/apc", Power: true}, reason.None},
		answered{"the same boot after a power fence", enter("boot2", 0), reason.FenceLied},
		answered{"the next boot", enter("boot3", 0), reason.None},
	)
}

// The reboot of a lock server's machine proves nothing for its orphans, nor does it stand in for the operator.
func TestServerEntered_ReleasesNoOrphan(t *testing.T) {
	for level, want := range map[uint32]reason.Reason{4: reason.None, 5: reason.StaleIncarnation} {
		c := newClusterAt(t, level)
		c.must(state.ServerEntered{Server: "a", BootID: "boot1"})
		session, space := c.join("a", "kept", retained.PolicyManual, 0)
		c.ask(session, state.Request{Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("r"), Mode: lock.EX, Flags: lock.Persistent})
		c.must(state.Logout{Session: session})
		got := c.do(state.ServerEntered{Server: "a", BootID: "boot2", Follows: true}).Reason
		if kept := c.RetainedBy("a", retained.Adoption) == 1; got != want || kept != (level == 5) {
			t.Errorf("level %d: %v, the orphan is kept: %v", level, got, kept)
		}
	}
}

// A server that is no longer to be fenced enters without a boot ID.
func TestServerEntered_WithoutABootIDEndsOnlyANeedlessFence(t *testing.T) {
	for name, x := range map[string]struct {
		level           uint32
		follows, isNode bool
		want            member.State
	}{
		"back":        {5, true, false, member.Fenced},
		"level 4":     {4, true, false, member.Expired},
		"not in step": {5, false, false, member.Expired},
		"also a node": {5, true, true, member.Expired},
	} {
		c := newClusterAt(t, x.level)
		c.must(state.ServerEntered{Server: "a", BootID: "boot1"})
		if x.isNode {
			c.enter("a")
		}
		c.expire("a")
		if got := c.EntryEndsFence("a"); got != (x.level == 5 && !x.isNode) {
			t.Errorf("%s: an entry would end the fence: %v", name, got)
		}
		c.must(state.ServerEntered{Server: "a", Follows: x.follows})
		if n, _ := c.Members().Node("a"); n.State != x.want {
			t.Errorf("%s: the server is %v, want %v", name, n.State, x.want)
		}
	}

	c := newClusterAt(t, 5)
	c.must(state.ServerEntered{Server: "a", BootID: "boot1"})
	c.must(state.ServerEntered{Server: "a", Follows: true})
	if n, _ := c.Members().Node("a"); n.State != member.LoggedOut {
		t.Errorf("a server that has not failed is %v", n.State)
	}
}

func TestServerEntered_EndsALogoutFromLevel5EvenIfItIsRefused(t *testing.T) {
	for _, level := range []uint32{4, 5} {
		for _, expired := range []bool{false, true} {
			c := newClusterAt(t, level)
			c.must(state.ServerEntered{Server: "a", BootID: "boot1"})
			if expired {
				c.expire("a")
			}
			c.must(state.ServerLeft{Server: "a"})
			c.do(state.ServerEntered{Server: "a", BootID: "boot1"})
			if left := slices.Contains(c.ServersLeft(), "a"); left != (expired && level == 4) {
				t.Errorf("level %d, expired %v: logged out %v", level, expired, left)
			}
		}
	}
}

// TestServersLeft: a server has left until it enters again or becomes master.
func TestServersLeft(t *testing.T) {
	c := newCluster(t, state.Limits{})
	left := func(want ...string) {
		t.Helper()
		if got := c.ServersLeft(); !slices.Equal(got, want) {
			t.Errorf("left %v, want %v", got, want)
		}
		c.survives()
	}
	for _, server := range []string{"s2", "s1", "s3", "s2"} {
		c.must(state.ServerLeft{Server: server})
	}
	left("s1", "s2", "s3")
	c.must(state.ServerEntered{Server: "s2"})
	c.must(state.ServerEntered{Server: "s9"})
	left("s1", "s3")
	c.must(state.BeginTerm{Term: 2, Server: "s1"})
	left("s3")
}

// TestVanished: the newest incarnation of each node that was expired for silence is on the
// list, until a master of the present term forgets that very incarnation. One that an operator
// expired is not.
func TestVanished(t *testing.T) {
	c := newCluster(t, state.Limits{})
	id := func(node string, incarnation uint64) member.NodeID {
		return member.NodeID{Node: node, Incarnation: incarnation}
	}
	want := func(ids ...member.NodeID) {
		t.Helper()
		if !slices.Equal(c.Vanished(), ids) {
			t.Errorf("vanished are %v, want %v", c.Vanished(), ids)
		}
		c.survives()
	}
	for id, node := range []string{"b", "a", "c"} {
		c.must(login(node, "boot1", byte(id+1)))
	}
	want()
	c.expire("b")
	c.expire("a")
	c.must(state.Expire{Term: 1, NodeID: id("c", 1), Seen: 99, Operator: "alice"})
	want(id("a", 1), id("b", 1))
	c.fence("a")
	c.must(login("a", "boot2", 4))
	want(id("a", 1), id("b", 1)) // its return changes nothing
	c.expire("a")
	want(id("a", 2), id("b", 1))

	c.playAll(answered{"old master", state.ForgetVanished{Term: 0, Nodes: []member.NodeID{id("b", 1)}}, reason.StaleTerm})
	c.must(state.ForgetVanished{Term: 1, Nodes: []member.NodeID{id("a", 1), id("z", 1)}})
	want(id("a", 2), id("b", 1)) // a newer incarnation counts
	c.must(state.ForgetVanished{Term: 1, Nodes: []member.NodeID{id("b", 1), id("a", 2)}})
	want()
}
