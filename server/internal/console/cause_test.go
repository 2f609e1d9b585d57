package console

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestCause_saysWhetherTheHolderRuns(t *testing.T) {
	for _, c := range []struct {
		session    *gulmv1.Session
		title, end string
	}{
		{&gulmv1.Session{}, "n1 holds it and runs", "and runs"},
		{&gulmv1.Session{Stopped: true}, "n1 holds it and is stopped", "and is stopped"},
		{&gulmv1.Session{Keepers: &gulmv1.Keepers{HoldUntilMs: 9}}, "n1 holds it for a finished job's minimum hold", "for a finished job's minimum hold"},
		{&gulmv1.Session{Keepers: &gulmv1.Keepers{Count: 2}}, "n1 holds it for a job's remaining processes", "for a job's remaining processes"},
	} {
		c.session.Session = 1
		locks := []*gulmv1.Lock{lockOf("n1", 1, 1, 0, gulmv1.Queue_QUEUE_GRANTED), lockOf("n2", 2, 2, 0, gulmv1.Queue_QUEUE_WAITING, 1)}
		status := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1", Sessions: []*gulmv1.Session{c.session}}}}
		s := newScene(status, []*gulmv1.Resource{{Locks: locks}}, nil, 0)
		if title, end := s.draw().Causes[0].Title, s.chain(s.places[0])[0].Note; title != c.title || end != c.end {
			t.Errorf("%v: %q, and the chain ends with %q", c.session, title, end)
		}
	}
}

func TestCause_MinimumHoldOnTheServersIsNoTrouble(t *testing.T) {
	held := lockOf("n1", 1, 1, 0, gulmv1.Queue_QUEUE_GRANTED)
	held.Retained, held.Hold, held.HeldFor = true, true, "the minimum hold of a finished job, 9m0s left"
	locks := []*gulmv1.Lock{held, lockOf("n2", 2, 2, 0, gulmv1.Queue_QUEUE_WAITING, 1)}
	s := newScene(&gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1"}}}, []*gulmv1.Resource{{Locks: locks}}, nil, 0)
	if c := s.draw().Causes[0]; c.Kind != "holder" || c.Title != "n1 holds it for a finished job's minimum hold" {
		t.Errorf("%+v", c)
	}
}
