package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// recovering returns the command that begins a new cluster on s2, with a new disk of s3.
func recovering(c *cluster, unused ...string) state.Recovery {
	return state.Recovery{
		Term: c.Term() + 1000, Unused: unused, Operator: "alice", Reason: "recovered from s2",
		Disks: state.Disks{
			Cluster: "new", Version: 1, Admitted: []state.Disk{{Server: "s2", Generation: "b"}},
			Replacements: []state.Replacement{{Disk: state.Disk{Server: "s3", Generation: "c"}, Operator: "alice"}},
		},
		Nodes: []state.RecoveredNode{
			{Name: "never", Number: member.Numbering{Own: 77}}, {Name: "a"}, {Name: "s1"}, {Name: "s2"}, {Name: "s3"},
		},
	}
}

// recover begins a new cluster.
func (c *cluster) recover(r state.Recovery) reason.Reason {
	c.Helper()
	c.next++
	why := c.Recover(c.next, int64(c.next)*10, r)
	if err := c.Check(); err != nil {
		c.Fatal(err)
	}
	return why
}

func enterServer(server string) state.ServerEntered {
	return state.ServerEntered{Server: server, BootID: "boot-" + server, Hardware: "name=" + server}
}

// TestRecover_everyNodeIsFenced: nodes that are logged in, logged out, fenced, or were never seen are
// all expired, and nothing is granted before the last of them is fenced.
func TestRecover_everyNodeIsFenced(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(state.FoundCluster{Term: 1, Cluster: "old", Disks: []state.Disk{{Server: "s1", Generation: "a"}, {Server: "s2", Generation: "b"}}})
	a, out, fenced := c.enter("a"), c.enter("out"), c.enter("fenced")
	c.enter("pending")
	c.ask(a, lockOn("x", lock.EX))
	c.ask(fenced, lockOn("y", lock.EX))
	c.must(state.Logout{Session: out})
	c.expire("fenced")
	c.must(state.FenceAttempted{Term: 1, NodeID: c.id("fenced"), Attempt: member.Attempt{Method: "power", Outcome: "timeout", Late: true}})
	c.fence("fenced")
	if n, _ := c.Members().Node("fenced"); !n.Ledger.Held {
		t.Error("the login of the fenced node is not blocked")
	}
	c.expire("pending")
	for _, server := range []string{"s1", "s2", "s3"} {
		c.must(enterServer(server))
	}
	token := c.Locks().Counters().Token

	if why := c.recover(recovering(c, "s2", "s3")); why != reason.None {
		t.Fatal(why)
	}
	c.survives()
	if d := c.Doubt(); !d.Open() || !d.Former || fmt.Sprint(d.FormerServers) != "[s1 s2]" || c.Disks().Cluster != "new" {
		t.Errorf("the new cluster %q begins with the doubt %+v", c.Disks().Cluster, d)
	}
	if got := fmt.Sprint(c.Members().Pending()); got != "[{a 1} {fenced 2} {never 1} {out 2} {pending 1} {s1 1}]" {
		t.Errorf("expired are %s", got)
	}
	if n, _ := c.Members().Node("never"); n.Number != 77 {
		t.Errorf("the new node has number %d", n.Number)
	}

	c.must(state.BeginTerm{Term: c.Term() + 1001, Server: "s2"})
	for _, l := range c.Members().Pending() {
		if r := c.do(login(l.Node, "boot1", 9)); r.Reason != reason.NotFenced {
			t.Errorf("login of %s before its fence: %v", l.Node, r.Reason)
		}
		c.fence(l.Node)
	}
	c.must(login("never", "boot2", 1))
	if got := fmt.Sprint(c.Doubt().Settled); got != "[a fenced never out pending s1 s2 s3]" {
		t.Errorf("settled are %s", got)
	}

	c.must(state.CloseDoubt{Term: c.Term(), Reason: "every node is accounted for"})
	c.survives()
	b := c.enter("b")
	x := lockOn("x", lock.EX)
	x.Lockspace = 2 // the first one vanished with its last node
	if r := c.ask(b, x); r.Outcome != lock.Granted || r.Token < token+1<<20 {
		t.Errorf("after the fences: %+v, tokens were at %d", r, token)
	}
}

// TestRecover_serverWithLocks: a lock server takes part and says that nothing uses locks on its machine,
// but the state knows of a program there. It is fenced.
func TestRecover_serverWithLocks(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(enterServer("s2"))
	c.must(enterServer("s3"))
	c.must(login("s3", "boot-s3", 5))
	if why := c.recover(recovering(c, "s2", "s3")); why != reason.None {
		t.Fatal(why)
	}
	if got := fmt.Sprint(c.Members().Pending()); got != "[{a 1} {never 1} {s1 1} {s3 1}]" {
		t.Errorf("expired are %s", got)
	}
}

// TestRecover_refused: the new cluster needs an ID and a term of its own.
func TestRecover_refused(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(state.FoundCluster{Term: 1, Cluster: "old", Disks: []state.Disk{{Server: "s2", Generation: "b"}}})
	for name, change := range map[string]func(*state.Recovery){
		"the old ID":   func(r *state.Recovery) { r.Disks.Cluster = "old" },
		"the old term": func(r *state.Recovery) { r.Term = 1 },
		"no operator":  func(r *state.Recovery) { r.Operator = "" },
	} {
		r := recovering(c)
		change(&r)
		if why := c.recover(r); why != reason.Invalid {
			t.Errorf("%s: %v", name, why)
		}
	}
}

// TestRecovery_term: the tokens of the new cluster are above those of the old one, also if the clock is
// wrong, and the term does not run ahead of a right one.
func TestRecovery_term(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.enter("a")
	if got := c.RecoveryTerm(5000); got != 5000 {
		t.Errorf("term %d", got)
	}
	r := recovering(c)
	r.Term = 900_000_000_000
	if why := c.recover(r); why != reason.None {
		t.Fatal(why)
	}
	c.must(state.BeginTerm{Term: r.Term + 1, Server: "s2"})
	if got := c.RecoveryTerm(r.Term + 20_000); got != r.Term+20_000 {
		t.Errorf("a second recovery after 20 s has term %d after %d", got, r.Term)
	}
	if got := c.RecoveryTerm(1000); got <= r.Term || got > r.Term+1<<21 {
		t.Errorf("with a wrong clock the term is %d after %d", got, r.Term)
	}
}
