//go:build e2e

package master

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// lockUser is a session in the lockspace 1.
type lockUser struct {
	*rig
	node         string
	session, seq uint64
}

// runWithUsers starts a term with all its loops, and returns a session of each node.
func (r *rig) runWithUsers(nodes ...string) (users []*lockUser) {
	r.Config.Lock.AllowedMisses = 1000
	r.NewTerm()
	r.Loop(func(context.Context) error { return r.run() })
	r.Await("the takeover", r.m.Serving)
	for _, node := range nodes {
		u := &lockUser{rig: r, node: node, session: r.Login(node), seq: 1}
		r.commitRequests(u.session, state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("app")})
		users = append(users, u)
	}
	time.Sleep(time.Minute) // the loops are idle
	return users
}

// request returns the session's next request, for an exclusive lock.
func (u *lockUser) request(name string, options lock.WaitOptions) state.Request {
	u.seq++
	req := state.Request{Seq: u.seq, Op: state.OpLock, Lock: lock.ID(u.seq), Lockspace: 1, Name: []byte(name), Mode: lock.EX, WaitOptions: options}
	if options.Timeout != 0 {
		req.Flags = lock.Timeout
	}
	return req
}

func (u *lockUser) submit(name string, options lock.WaitOptions) {
	u.T.Helper()
	u.Must(u.term.Submit(u.Ctx, u.node, state.Group{Session: u.session, Requests: []state.Request{u.request(name, options)}}))
}

// watched returns how many requests with an owner or a timeout wait.
func (r *rig) watched() (n int) {
	r.View(func(s *state.State) { n = s.Locks().Watched() })
	return n
}

func TestWaits_EndWithTheirTimeout(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		users := r.runWithUsers("n1", "n2")
		users[0].submit("a", lock.WaitOptions{})
		synctest.Wait() // the next request arrives while this entry is in flight
		users[1].submit("a", lock.WaitOptions{Timeout: 3000})
		time.Sleep(2 * time.Second)
		r.Want("waiting before the timeout", r.watched(), 1)
		time.Sleep(2 * time.Second)
		r.Want("waiting after it", r.watched(), 0)
	})
}

// A search denies one request of cycles that touch each other, so the denial has to start the next search.
func TestWaits_EveryDeadlockIsResolved(t *testing.T) {
	// With the crowd, a search is too long for the state itself, and runs on a copy.
	for crowd, limit := range map[int]time.Duration{0: time.Second / 2, 5000: 3 * time.Second} {
		onRig(t, 1, func(r *rig) {
			users := r.runWithUsers("n1", "n2", "n3", "n4")
			a, b, c, idle := users[0], users[1], users[2], users[3]
			owner := lock.WaitOptions{Owner: 1}
			var others []state.Request
			for i := range crowd {
				others = append(others, idle.request(fmt.Sprint(i), lock.WaitOptions{}), idle.request(fmt.Sprint(i), lock.WaitOptions{Timeout: 1e6}))
			}
			if crowd > 0 {
				r.commitRequests(idle.session, others...)
			}
			for _, u := range []*lockUser{a, b, c} {
				r.commitRequests(u.session, u.request(u.node, owner))
			}
			r.commitRequests(b.session, b.request(a.node, owner), b.request(c.node, owner))
			time.Sleep(2 * limit)
			r.Want("waiting without a cycle", r.watched()-crowd, 2)
			r.Apply(&state.Batch{Groups: []state.Group{
				{Session: a.session, Requests: []state.Request{a.request(b.node, owner)}},
				{Session: c.session, Requests: []state.Request{c.request(b.node, owner)}},
			}})
			r.Want("waiting in two cycles", r.watched()-crowd, 4)
			time.Sleep(limit)
			r.Want("waiting after the cycles", r.watched()-crowd, 2)
		})
	}
}

// rangeRequest returns the session's next request, for bytes of the file "f".
func (u *lockUser) rangeRequest(op state.Op, mode lock.Mode, r state.Range) state.Request {
	u.seq++
	return state.Request{Seq: u.seq, Op: op, Lock: lock.ID(u.seq), Lockspace: 1, Name: []byte("f"), Mode: mode, Range: r}
}

// readRanges locks the first n even bytes, each for the owner that a function returns.
func (u *lockUser) readRanges(n uint64, owner func(i uint64) uint64) {
	var all []state.Request
	for i := range n {
		all = append(all, u.rangeRequest(state.OpRangeLock, lock.PR, state.Range{Owner: owner(i), Start: 2 * i, End: 2 * i}))
	}
	u.commitRequests(u.session, all...)
}

func (r *rig) waitingForRanges() (n int) {
	r.View(func(s *state.State) { n = s.Locks().Counts().Ranges.Waiting })
	return n
}

// No request here has a timeout, which would wake the search by itself.
func TestWaits_DeadlockOnALargeFileIsResolved(t *testing.T) {
	for _, ranges := range []uint64{500, 6000} { // the second search runs on a copy
		onRig(t, 1, func(r *rig) {
			users := r.runWithUsers("n1", "n2")
			a, b, last := users[0], users[1], state.Range{Start: 2 * ranges, End: 2 * ranges}
			a.readRanges(ranges, func(i uint64) uint64 { return i / (ranges - 1) })
			r.commitRequests(b.session, b.rangeRequest(state.OpRangeLock, lock.EX, last))
			r.commitRequests(b.session, b.rangeRequest(state.OpRangeLock, lock.EX, state.Range{End: 2*ranges - 1}))
			time.Sleep(3 * time.Second)
			r.Want("waiting without a cycle", r.waitingForRanges(), 1)
			last.Owner = 1 // its range is the last in the way
			r.commitRequests(a.session, a.rangeRequest(state.OpRangeLock, lock.EX, last))
			r.Want("waiting in a cycle", r.waitingForRanges(), 2)
			time.Sleep(3 * time.Second)
			r.Want("waiting after the cycle", r.waitingForRanges(), 1)
			r.View(func(s *state.State) {
				r.Want("denials of the younger", len(s.Locks().Unacknowledged(lock.Session(a.session))), 1)
			})
		})
	}
}

func TestWaits_LongCycleIsResolved(t *testing.T) {
	const owners = 1500
	onRig(t, 1, func(r *rig) {
		u := r.runWithUsers("n1")[0]
		u.readRanges(owners, func(i uint64) uint64 { return i })
		var ring []state.Request
		for i := range uint64(owners) {
			next := 2 * ((i + 1) % owners)
			ring = append(ring, u.rangeRequest(state.OpRangeLock, lock.EX, state.Range{Owner: i, Start: next, End: next}))
		}
		r.commitRequests(u.session, ring...)
		time.Sleep(3 * time.Second)
		r.Want("waiting", r.waitingForRanges(), owners-1)
	})
}

func TestWaits_ReleaseOfManyLocksIsContinued(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		u := r.runWithUsers("n1")[0]
		var many []state.Request
		for i := range 5000 {
			many = append(many, u.request(fmt.Sprint(i), lock.WaitOptions{}))
		}
		r.commitRequests(u.session, many...)
		r.Want("too many for one entry", r.Apply(state.Logout{Session: u.session}).Releasing, true)
		time.Sleep(time.Second)
		r.View(func(s *state.State) { r.Want("not released", s.Locks().Releasing(), 0) })
	})
}

func TestSubmit_QueuesWithoutWaitingByDefault(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		for seq := 2; seq < 10; seq++ {
			r.Must(r.term.Submit(r.Within(time.Second), "n1", rigtest.Group(number, seq, seq+1)))
		}
	})
}
