package state_test

import (
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// newPictured is a state with a bit of everything: a has mounted, d left a dirty journal that a
// replays, and b is expired with a lock for which a waits.
func newPictured(t *testing.T) *cluster {
	c := newCluster(t, state.Limits{})
	a, b, d := c.enter("a"), c.enter("b"), c.enter("d")
	mount := state.Request{Op: state.OpMount, Lockspace: 1, Journals: 3}
	c.ask(a, mount)
	c.ask(a, state.Request{Op: state.OpMounted, Lockspace: 1})
	c.ask(d, mount)
	c.must(state.Logout{Session: d})
	c.ask(b, lockOn("r", lock.EX))
	c.ask(a, lockOn("r", lock.EX))
	for id := range lock.ID(2) {
		read := lockOn("s", lock.PR)
		read.Lock = id + 2
		c.ask(a, read)
	}
	c.expire("b")
	return c
}

// TestFromImage_refuses: an image that no log can lead to is refused, with the reason.
func TestFromImage_refuses(t *testing.T) {
	for _, c := range []struct {
		change func(p *picture)
		want   string
	}{
		{func(*picture) {}, ""},
		{func(p *picture) { p.Image.Sessions[0].Kept = p.Image.Sessions[0].Kept[1:] }, "session 1: 6 applied, 0 confirmed, 5 kept"},
		{func(p *picture) { p.Image.Sessions[0].Kept[0].Seq = 9 }, "keeps reply 9"},
		{func(p *picture) { p.Image.Sessions[0].Applied++ }, "session 1: 7 applied"},
		{func(p *picture) { p.Image.Sessions[0].Confirmed = 9 }, "9 confirmed"},
		{func(p *picture) { p.Image.Sessions[0].Seen = 99 }, "seen at 99"},
		{func(p *picture) { p.Image.Sessions = append(p.Image.Sessions, p.Image.Sessions[0]) }, "exists twice"},
		{func(p *picture) { p.Image.Sessions = p.Image.Sessions[1:] }, `"a" is logged in and has 0 sessions`},
		{func(p *picture) { p.Image.Sessions[0].Expired = true }, "the node is logged in"},
		{func(p *picture) { p.Image.Nodes = p.Image.Nodes[1:] }, `node "a", which is unknown`},
		{func(p *picture) { p.Image.Nodes[1].State = member.Fenced }, "the node is fenced"},
		{func(p *picture) { p.Image.Nodes[1].Fence = member.Fence{} }, "its fence in state 0"},
		{func(p *picture) { p.Image.Spaces = nil }, "lockspace 1"},
		{func(p *picture) { p.Image.Spaces[0].Members = append(p.Image.Spaces[0].Members, 77) }, "77"},
		{func(p *picture) { p.Image.Counters.Order = 0 }, "order"},
		{func(p *picture) { p.Image.Counters.Token = 0 }, "token"},
		{func(p *picture) { p.Image.Counters.Lockspace = 0 }, "lockspace"},
		{func(p *picture) { p.Image.Vanished = append(p.Image.Vanished, p.Image.Vanished[0]) }, "vanished"},
		{func(p *picture) { p.Image.Vanished[0].Incarnation = 9 }, "vanished"},
		{func(p *picture) { p.Image.Vanished[0].Node = "z" }, "vanished"},
		{func(p *picture) { p.Resources[0].Locks = nil }, "empty"},
		{func(p *picture) { p.Resources[0].Locks[0].Changed = 99 }, "changed at log index 99"},
		{func(p *picture) { p.Resources[0].Locks[1].Session = 77 }, "session 77"},
		{func(p *picture) { p.Resources[0].Locks[0].Entry = 77 }, "77"},
		{func(p *picture) {
			p.Resources[1].Locks[0].Granted = lock.EX
			p.Resources[1].Locks[0].Requested = lock.EX
		}, "incompatible modes are held by sessions"},
		{func(p *picture) {
			f := byterange.FileState{File: byterange.File{Lockspace: 1, Name: []byte("f")}}
			p.Image.RangeFiles = append(p.Image.RangeFiles, f)
		}, "no range"},
		{func(p *picture) { p.Image.Retained[0].Node = "z" }, "which never existed"},
		{func(p *picture) { p.Image.Retained[0].Session = 99 }, "which never existed"},
		{func(p *picture) { p.Image.Retained[0].Incarnation = 9 }, "which never existed"},
		{func(p *picture) { p.Image.Retained[0].Until |= retained.Fence }, "waits for 0x5, and the node is logged out"},
		{func(p *picture) { p.Image.Retained[1].Until = retained.Drop }, "waits for 0x8, and the node is expired"},
		{func(p *picture) {
			p.Image.Spaces[0].Policy = retained.PolicyManual
			for i := range p.Image.Retained {
				p.Image.Retained[i].Policy = retained.PolicyManual
				p.Image.Retained[i].Until |= retained.Operator
				p.Image.Retained[i].Until &^= retained.Fence
			}
		}, "the last one that failed is 0"},
		{func(p *picture) { p.Image.Retained = p.Image.Retained[1:] }, "journal"},
		{func(p *picture) { p.Image.LastEntry = 0 }, "retained entry 1"},
		{func(p *picture) { p.Image.Journals = nil }, "journal 1 of lockspace 1, which does not exist"},
		{func(p *picture) { p.Image.Journals[0].Mounts[0].Session = 2 }, "session 2"},
		{func(p *picture) { p.Image.Journals[0].Mounts[0].Incarnation = 7 }, "mounted by session 1, which is not one of incarnation 7"},
		{func(p *picture) { p.Image.Journals[0].Mounts[0].State = journal.First }, "replay"},
	} {
		p := pictureOf(newPictured(t).State)
		c.change(&p)
		_, err := p.restored()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("error %v, want %q", err, c.want)
		}
	}
}

// TestFromImage_shutDownWithOrphans: orphans wait for a boot under every policy, but never for the condition of another policy.
func TestFromImage_shutDownWithOrphans(t *testing.T) {
	for _, join := range []state.Request{{}, {Policy: retained.PolicyManual}, {Policy: retained.PolicyLease, Lease: 10}} {
		c := newCluster(t, state.Limits{})
		session, orphan := c.must(login("a", "boot1", 1)).Login.Number, lockOn("r", lock.EX)
		join.Op, join.Name, orphan.Flags = state.OpJoin, []byte("app"), lock.Persistent
		c.ask(session, join)
		c.ask(session, orphan)
		c.must(state.Logout{Session: session, Shutdown: true})
		c.restart()
		if n := c.RetainedBy("a", retained.Boot); n != 1 {
			t.Fatalf("policy %d: %d locks wait for a boot, want 1", join.Policy, n)
		}

		c.Retained().All()[0].Until |= (retained.Fence | retained.Operator) &^ join.Policy.OnFailure()
		_, loading := reread(c.State)
		for _, err := range []error{loading, c.Check()} {
			if want := "whose failures wait for"; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("policy %d: error %v, want %q", join.Policy, err, want)
			}
		}
	}
}

// TestFromImage_hugeNumbers: sessions are found again under the highest numbers.
func TestFromImage_hugeNumbers(t *testing.T) {
	const huge = uint64(1)<<63 - 5
	c := newCluster(t, state.Limits{})
	c.enter("a")
	c.enter("b")
	p := pictureOf(c.State)
	p.Image.LastSession = huge
	p.Image.Sessions[1].Number = huge
	p.Image.Sessions[1].Kept[0].Session = huge
	p.Image.Spaces[0].Members[1] = lock.Session(huge)
	s, err := p.restored()
	if err != nil {
		t.Fatal(err)
	}
	for _, session := range []uint64{1, huge} {
		if s.Applied(session) != 1 {
			t.Errorf("session %d applied %d", session, s.Applied(session))
		}
	}
}
