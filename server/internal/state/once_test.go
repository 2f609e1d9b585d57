package state_test

import (
	"reflect"
	"slices"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// TestOnce_again: a request that is sent again gets its first answer, also after a snapshot and
// under a new master, and changes nothing.
func TestOnce_again(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	first := c.ask(a, lockOn("r", lock.EX))
	c.ask(b, lockOn("r", lock.PR))
	c.ask(a, state.Request{Op: state.OpUnlock, Lock: 1})
	c.ask(a, lockOn("r", lock.EX)) // now it waits

	again, err := reread(c.State)
	if err != nil {
		t.Fatal(err)
	}
	c.State = again
	c.must(state.BeginTerm{Term: 2, Server: "s2"})

	before := pictureOf(c.State)
	request := lockOn("r", lock.EX)
	request.Seq = 2
	r := c.do(batch(group(a, 0, request)))
	if want := []state.Reply{{Session: a, Seq: 2, Reply: first}}; !reflect.DeepEqual(r.Replies, want) || first.Outcome != lock.Granted {
		t.Errorf("replies %+v, want %+v", r.Replies, want)
	}
	if len(r.Events) != 0 || pictureOf(c.State).Locks != before.Locks || c.Applied(a) != 4 {
		t.Errorf("events %v, applied %d", r.Events, c.Applied(a))
	}

	// All of them again, and one that is new, in one group.
	r = c.do(batch(group(a, 0, []state.Request{{Seq: 1}, {Seq: 2}, {Seq: 3}, {Seq: 4}, {Seq: 5, Op: state.OpCancel, Lock: 1}}...)))
	var outcomes []lock.Outcome
	for _, p := range r.Replies {
		outcomes = append(outcomes, p.Outcome)
	}
	want := []lock.Outcome{lock.Joined, lock.Granted, lock.Unlocked, lock.Queued, lock.Cancelled}
	if !slices.Equal(outcomes, want) {
		t.Errorf("outcomes %v, want %v", outcomes, want)
	}
}

// TestOnce_confirmed: replies that the session confirmed are forgotten, and requests that it
// confirmed are skipped without an answer if they come once more.
func TestOnce_confirmed(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	c.ask(a, lockOn("r", lock.EX))
	c.ask(a, state.Request{Op: state.OpUnlock, Lock: 1})
	r := c.do(batch(group(a, 2, state.Request{Seq: 1}, state.Request{Seq: 2}, state.Request{Seq: 3})))
	if len(r.Replies) != 1 || r.Replies[0].Seq != 3 || r.Replies[0].Outcome != lock.Unlocked {
		t.Errorf("replies %+v", r.Replies)
	}

	for _, step := range []struct {
		confirmed uint64
		want      []uint64
	}{{1, []uint64{3}}, {2, []uint64{3}}, {9, []uint64{3}}, {^uint64(0), []uint64{3}}, {3, nil}, {2, nil}, {4, nil}} {
		c.do(batch(group(a, step.confirmed)))
		var kept []uint64
		for _, k := range c.Image().Sessions[0].Kept {
			kept = append(kept, k.Seq)
		}
		if !slices.Equal(kept, step.want) {
			t.Errorf("confirmed %d: kept %v, want %v", step.confirmed, kept, step.want)
		}
	}
	if got := c.ask(a, lockOn("r", lock.EX)); got.Outcome != lock.Granted {
		t.Errorf("next request: %+v", got)
	}
}

// TestOnce_gap: a request that is not the next in line is refused, like all behind it, and
// leaves no trace but the digest.
func TestOnce_gap(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	for _, step := range []struct {
		seqs    []uint64
		want    []lock.Outcome
		applied uint64
	}{
		{[]uint64{3, 4}, []lock.Outcome{lock.Refused, lock.Refused}, 1},
		{[]uint64{2, 4}, []lock.Outcome{lock.Granted, lock.Refused}, 2},
		{[]uint64{3, 4}, []lock.Outcome{lock.Granted, lock.Granted}, 4}, // not "again"
		{[]uint64{0}, nil, 4}, // no request has that number
	} {
		before := pictureOf(c.State)
		var requests []state.Request
		for _, seq := range step.seqs {
			req := lockOn("r", lock.PR)
			req.Seq = seq
			req.Lock = lock.ID(seq)
			requests = append(requests, req)
		}
		var outcomes []lock.Outcome
		for _, p := range c.do(batch(group(a, 0, requests...))).Replies {
			outcomes = append(outcomes, p.Outcome)
			if p.Outcome == lock.Refused && p.Reason != reason.OutOfOrder {
				t.Errorf("requests %v: %+v", step.seqs, p)
			}
		}
		if !slices.Equal(outcomes, step.want) || c.Applied(a) != step.applied {
			t.Errorf("requests %v: outcomes %v, applied %d", step.seqs, outcomes, c.Applied(a))
		}
		if changed := pictureOf(c.State).Locks != before.Locks; changed != slices.Contains(outcomes, lock.Granted) {
			t.Errorf("requests %v changed the locks: %v", step.seqs, changed)
		}
	}
}

// TestOnce_inFlight: a session that does not confirm is stopped, alone, and goes on as soon as
// it does.
func TestOnce_inFlight(t *testing.T) {
	c := newCluster(t, state.Limits{InFlight: 3})
	a, b := c.enter("a"), c.enter("b")
	var requests []state.Request
	for seq := range uint64(4) {
		req := lockOn("r", lock.PR)
		req.Seq = seq + 2
		req.Lock = lock.ID(seq + 1)
		requests = append(requests, req)
	}
	granted := func(confirmed uint64, want int) {
		t.Helper()
		for i, p := range c.do(batch(group(a, confirmed, requests...))).Replies {
			refusal := reason.Unconfirmed // of the first request without room
			if i > want {
				refusal = reason.OutOfOrder
			}
			if i < want && p.Outcome != lock.Granted || i >= want && p.Reason != refusal {
				t.Errorf("confirmed %d, reply %d: %+v", confirmed, i, p)
			}
		}
	}
	granted(0, 2)
	if got := c.ask(b, lockOn("r", lock.PR)); got.Outcome != lock.Granted {
		t.Errorf("another session: %+v", got)
	}
	granted(1, 3)
	c.must(state.BeginTerm{Term: 2, Server: "s2"}) // without a limit
	granted(1, 4)
}

// TestOnce_sessionIsOver: requests of sessions that are expired, ended or unknown are refused
// and change nothing.
func TestOnce_sessionIsOver(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	c.ask(a, lockOn("r", lock.PR))
	c.expire("a")
	c.must(state.Logout{Session: b})
	refused := func(want ...reason.Reason) {
		t.Helper()
		before := pictureOf(c.State)
		unlock := state.Request{Seq: 2, Op: state.OpUnlock, Lock: 1}
		r := c.do(batch(group(a, 2, unlock), group(b, 0, unlock), group(99, 0, unlock), group(0, 0, unlock)))
		var got []reason.Reason
		for _, p := range r.Replies {
			got = append(got, p.Reason)
		}
		if !slices.Equal(got, want) || pictureOf(c.State).Locks != before.Locks || len(r.Events) != 0 {
			t.Errorf("refused for %v, want %v; events %v", got, want, r.Events)
		}
	}
	refused(reason.NodeExpired, reason.NoSession, reason.NoSession, reason.NoSession)
	c.fence("a")
	refused(reason.NoSession, reason.NoSession, reason.NoSession, reason.NoSession)
}

// TestOnce_seen: a batch is a sign of life, also an empty one; that of an expired session is
// not.
func TestOnce_seen(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	before := c.next
	c.do(batch(group(a, 0)))
	if r := c.do(state.Expire{Term: 1, NodeID: c.id("a"), Seen: before}); r.Reason != reason.Alive {
		t.Errorf("expired in spite of a newer batch: %v", r.Reason)
	}
	c.must(state.Expire{Term: 1, NodeID: c.id("a"), Seen: before + 1})
	c.do(batch(group(a, 0)))
	if n, _ := c.Members().Node("a"); n.Seen != before+1 {
		t.Errorf("seen at %d, want %d", n.Seen, before+1)
	}
}

// TestApply_keepsNoNames: names in a command may be overwritten afterwards.
func TestApply_keepsNoNames(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	for _, name := range []string{"short", string(make([]byte, 200))} {
		request := lockOn(name, lock.EX)
		request.Lock = lock.ID(len(name))
		c.ask(a, request)
		clear(request.Name)
		if _, ok := resourceOf(c.Locks(), []byte(name)); !ok {
			t.Errorf("the name of %d bytes is lost", len(name))
		}
	}
	space := []byte("other")
	number := c.ask(a, state.Request{Op: state.OpJoin, Name: space}).Number
	clear(space)
	if got := c.Locks().Space(number).Name; got != "other" {
		t.Errorf("lockspace %q", got)
	}
}

func TestOnce_SurvivesRepeatedLogin(t *testing.T) {
	c, req := newCluster(t, state.Limits{}), lockOn("r", lock.EX)
	session := c.enter("a")
	token := c.ask(session, req).Token
	req.Seq = c.Applied(session)
	c.must(login("a", "boot1", 1))
	if got := c.do(batch(group(session, 0, req))).Replies[0]; got.Token != token {
		t.Errorf("retry: %+v, want token %d", got, token)
	}
}

// A snapshot is written from a clone while the log is applied.
func TestOnce_CloneKeepsRepliesAndMembers(t *testing.T) {
	c := newCluster(t, state.Limits{})
	session := c.enter("a")
	c.expect(session, state.Request{Op: state.OpEnterView}, reason.None)
	clone := c.Clone()
	want, err := reread(clone)
	if err != nil {
		t.Fatal(err)
	}
	c.do(batch(group(session, 1)))
	c.expire("a")
	if err := same(clone, want); err != nil {
		t.Error(err)
	}
}
