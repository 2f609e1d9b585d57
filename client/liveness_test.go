package client

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestDeadlines_RefusesBadSettings(t *testing.T) {
	for _, bad := range []*gulmv1.LoginReply{{}, {HeartbeatRateMs: 10}, {HeartbeatRateMs: -1, ExpiryMs: 5}, {HeartbeatRateMs: 10, ExpiryMs: 9}} {
		_, err := live.DeadlinesOf(bad)
		wantErr(t, err, gulmerr.ErrBadConfig)
	}
}

// TestNode_JeopardyLostSafe: without acknowledgements the events come in order and in time, lost
// before the servers can expire the node.
func TestNode_JeopardyLostSafe(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		l := mustLock(t, joinSpace(t, n), "r", EX)
		time.Sleep(10 * time.Minute)
		held, lost := l.Context(), n.Lost()
		if err := l.Valid(); err != nil || n.State() != StateSafe || held.Err() != nil {
			t.Fatalf("after ten quiet minutes: %v, %v, %v", err, n.State(), held.Err())
		}
		lifeEvents(n, time.Now())

		c.with(func(f *faults) { f.mute = true })
		newest := c.newestBeat() // the servers count from here, the node from before
		<-lost
		events := lifeEvents(n, newest)
		want := []stamp{{EventJeopardy, 3 * time.Second}, {EventLost, 5 * time.Second}}
		if !slices.Equal(events, want) {
			t.Fatalf("events are %v, want %v", events, want)
		}
		if lateBy := time.Since(newest); lateBy >= c.expiry {
			t.Fatalf("lost %v after the newest beat, the servers expire after %v", lateBy, c.expiry)
		}
		wantErr(t, l.Valid(), ErrLost)
		wantErr(t, context.Cause(held), ErrLost)
		wantErr(t, context.Cause(l.Context()), ErrLost)
		if n.State() != StateLost {
			t.Fatalf("state is %v", n.State())
		}

		c.with(func(f *faults) { f.mute = false })
		for n.State() != StateSafe {
			time.Sleep(100 * time.Millisecond)
		}
		if events := lifeEvents(n, newest); len(events) != 1 || events[0].kind != EventSafe {
			t.Fatalf("events are %v, want safe", events)
		}
		if err := l.Valid(); err != nil || l.Context().Err() != nil || held.Err() == nil {
			t.Fatalf("after safe: %v, fresh context %v, old one %v", err, l.Context().Err(), held.Err())
		}
		select {
		case <-n.Lost():
			t.Fatal("Lost gave no fresh channel")
		default:
		}
		time.Sleep(10 * time.Minute)
		if events := lifeEvents(n, newest); len(events) != 0 {
			t.Fatalf("later events: %v", events)
		}
	})
}

func (c *fakeCluster) newestBeat() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	var newest time.Time
	for _, s := range c.sessions {
		if s.beat.After(newest) {
			newest = s.beat
		}
	}
	return newest
}

// TestNode_JeopardyAlone: the state returns to safe without being lost, and no context ends.
func TestNode_JeopardyAlone(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		l := mustLock(t, joinSpace(t, n), "r", EX)
		held := l.Context()
		lifeEvents(n, time.Now())
		c.with(func(f *faults) { f.mute = true })
		newest := c.newestBeat()
		time.Sleep(3500 * time.Millisecond)
		if n.State() != StateJeopardy || l.Valid() != nil {
			t.Fatalf("state is %v, valid: %v", n.State(), l.Valid())
		}
		c.with(func(f *faults) { f.mute = false })
		time.Sleep(time.Minute)
		events := lifeEvents(n, newest)
		if len(events) != 2 || events[0].kind != EventJeopardy || events[1].kind != EventSafe || held.Err() != nil {
			t.Fatalf("events are %v, context %v", events, held.Err())
		}
	})
}

// TestNode_RequestsWaitWhileLost sends requests while there are no servers.
func TestNode_RequestsWaitWhileLost(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		c.stop(c.addr(0))
		got := lockLater(t, ls, "r", EX)
		time.Sleep(time.Minute)
		pending(t, got)
		if n.State() != StateLost || n.Master() != "" {
			t.Fatalf("state is %v, master %q", n.State(), n.Master())
		}
		c.start(c.addr(0))
		if l := <-got; l.Valid() != nil {
			t.Fatal(l.Valid())
		}
		if n.Master() != c.addr(0) {
			t.Fatalf("master is %q", n.Master())
		}
	})
}

// TestNode_GrantWhileLost: a grant arrives while no heartbeat is acknowledged. Lock returns it when
// the node is safe again.
func TestNode_GrantWhileLost(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		c.with(func(f *faults) { f.mute = true })
		<-n.Lost()
		got := lockLater(t, ls, "r", EX)
		time.Sleep(time.Minute)
		pending(t, got)
		_, err := ls.Lock(shortly(t, time.Minute), "s", EX)
		wantErr(t, err, context.DeadlineExceeded)
		wantErr(t, err, ErrLost)
		c.with(func(f *faults) { f.mute = false })
		if l := <-got; l.Valid() != nil {
			t.Fatal(l.Valid())
		}
		time.Sleep(time.Second)
		if n := c.left(); n != 1 {
			t.Fatalf("%d locks are left, want the one that was waited for", n)
		}
	})
}

func TestNode_Expired(t *testing.T) {
	bubble(t, 2, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		l := mustLock(t, ls, "r", EX)
		held := l.Context()
		waiting := make(chan error, 1)
		go func() {
			_, err := ls.Lock(t.Context(), "r", EX)
			waiting <- err
		}()
		synctest.Wait()
		lifeEvents(n, time.Now())
		c.expireNode("n1")
		wantErr(t, <-waiting, ErrNodeExpired)
		wantErr(t, l.Valid(), ErrNodeExpired)
		wantErr(t, l.Unlock(), ErrNodeExpired)
		wantErr(t, l.Convert(t.Context(), NL), ErrNodeExpired)
		wantErr(t, context.Cause(held), ErrNodeExpired)
		wantErr(t, context.Cause(l.Context()), ErrNodeExpired)
		wantErr(t, n.Err(), ErrNodeExpired)
		wantErr(t, n.Valid(), ErrNodeExpired)
		_, err := ls.Lock(t.Context(), "s", EX)
		wantErr(t, err, ErrNodeExpired)
		_, err = n.Join(t.Context(), "gfs02", JoinOptions{})
		wantErr(t, err, ErrNodeExpired)
		wantErr(t, ls.Leave(t.Context()), ErrNodeExpired)
		<-n.Lost()
		if events := lifeEvents(n, time.Now()); len(events) != 1 || events[0].kind != EventExpired || n.State() != StateExpired {
			t.Fatalf("events are %v, state %v", events, n.State())
		}
		wantErr(t, n.Logout(t.Context()), ErrNodeExpired)
	})
}

// TestNode_ExpiredWhileCutOff: the node learns that it was expired when it reaches the servers
// again.
func TestNode_ExpiredWhileCutOff(t *testing.T) {
	for _, end := range []error{gulmerr.ErrNodeExpired, gulmerr.ErrStaleIncarnation, gulmerr.ErrNoSession} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n := dialNode(t, c, "n1")
			l := mustLock(t, joinSpace(t, n), "r", EX)
			lifeEvents(n, time.Now())
			c.with(func(f *faults) { f.attach = end })
			c.stop(c.addr(0))
			<-n.Lost()
			wantErr(t, l.Valid(), ErrLost)
			c.start(c.addr(0))
			<-n.core.Ended()
			wantErr(t, l.Valid(), end)
			wantErr(t, context.Cause(l.Context()), end)
			var kinds []EventKind
			for _, e := range lifeEvents(n, time.Now()) {
				kinds = append(kinds, e.kind)
			}
			if !slices.Equal(kinds, []EventKind{EventJeopardy, EventLost, EventExpired}) {
				t.Fatalf("events are %v", kinds)
			}
		})
	}
}

func TestNode_SlowEventReader(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		const kept = 64  // as Node.Events says
		const cuts = 100 // each makes two events, which are not read
		for range cuts {
			c.cut(gulmerr.ErrUnavailable)
			mustLock(t, ls, "r", PR)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		var events []Event
		for e := range n.Events() {
			events = append(events, e)
		}
		missed := 0
		for _, e := range events {
			missed += e.Missed
		}
		if len(events) != kept || missed < cuts*2-kept || events[len(events)-1].Kind != EventDisconnected {
			t.Fatalf("%d events, %d missed, the last is %v", len(events), missed, events[len(events)-1].Kind)
		}
	})
}
