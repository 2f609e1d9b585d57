// These tests make thousands of requests, so a check of the whole state after each would take many minutes.

//go:build !invariants

package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/statetest"
)

func TestRefusal_OfLeaksKeepsNoMemory(t *testing.T) {
	for name, l := range leaks {
		t.Run(name, func(t *testing.T) {
			x := newTenants(t, lock.UserLevel, l.limits)
			session := x.start("a", "nobody")
			x.take(session, "leak", l.join, l.one, 2*tenantLocks)
			statetest.WantFlatHeap(t, func(i int) bool {
				why := l.one(x, session, 1, 1<<20+i)
				return why == reason.MaxLocks || why == reason.MaxResources || why == reason.NodeShare
			})
		})
	}
}

// Each case reaches a limit with a session that has joined lockspace 1, and returns an attempt to go past it.
func TestRefusal_KeepsNoMemory(t *testing.T) {
	const sessions, inFlight = 64, 16
	// bySize is for a request that is refused for a number alone, which may be most.
	bySize := func(most int, request func(size int) state.Request) func(*tenants, uint64) func(int) bool {
		return func(x *tenants, session uint64) func(int) bool {
			if r := x.request(session, request(most)); r.Reason != reason.None {
				x.Fatalf("at the limit: %+v", r)
			}
			return func(i int) bool { return x.request(session, request(most+1+i%1000)).Reason == reason.Invalid }
		}
	}
	for name, reach := range map[string]func(x *tenants, session uint64) func(int) bool{
		"sessions": func(x *tenants, _ uint64) func(int) bool {
			x.leakSessions(tenantNodes, "job", "nobody")
			return func(int) bool {
				c := x.loginOf("a", "job", "nobody")
				c.BarsLogin = true
				return x.fast(c).Reason == reason.NodeShare
			}
		},
		"minimum holds": func(x *tenants, _ uint64) func(int) bool {
			for range sessions {
				x.finishJob("a", "job", "nobody", 1)
			}
			return func(int) bool { return x.finishJob("a", "job", "nobody", 1) == reason.NodeShare }
		},
		"requests in flight": func(x *tenants, session uint64) func(int) bool {
			confirmed := x.Applied(session)
			send := func(i int) reason.Reason {
				req := newLock(1, i, 0)
				req.Seq = x.Applied(session) + 1
				return x.fast(batch(group(session, confirmed, req))).Replies[0].Reason
			}
			for i := range inFlight {
				if why := send(1 + i); why != reason.None {
					x.Fatalf("request %d: %v", 1+i, why)
				}
			}
			return func(i int) bool { return send(1+inFlight+i) == reason.Unconfirmed }
		},
		"ranges of a client that ignores its room": func(x *tenants, session uint64) func(int) bool {
			const most = tenantLocks + 1<<16
			x.delegateFile(session, "first")
			taken := x.take(session, "first", 0, useRange, 2*most)
			if taken > most || taken < most-tenantLocks {
				x.Fatalf("%d ranges are taken back", taken)
			}
			x.wantNeighboursServed("root", "alice")
			other := x.start("a", "bob")
			if lockspace, _, _ := x.delegateFile(other, "of bob"); x.take(other, "of bob", 0, useRange, 100) != 100 {
				x.Errorf("the ranges of another user in lockspace %d are not taken back", lockspace)
			}
			return func(i int) bool { return useRange(x, session, 1, 4*most+i) == reason.MaxLocks }
		},
		"name of a resource": bySize(lock.MaxName, func(size int) state.Request {
			req := newLock(1, size, 0)
			req.Name = make([]byte, size)
			return req
		}),
		"name of a lockspace": bySize(lock.MaxLockspaceName, func(size int) state.Request {
			return state.Request{Op: state.OpJoin, Name: fmt.Appendf(nil, "%0*d", size, 0)}
		}),
		"value block": func(x *tenants, session uint64) func(int) bool {
			useLock(x, session, 1, 1)
			return bySize(lock.MaxValueLen, func(size int) state.Request {
				return state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.EX, Flags: lock.ValBlk, Value: make([]byte, size)}
			})(x, session)
		},
		"journals": func(x *tenants, _ uint64) func(int) bool {
			x.request(x.daemons["a"], state.Request{Op: state.OpJoin, Name: []byte("first")})
			return bySize(journal.MaxJournals, func(size int) state.Request {
				return state.Request{Op: state.OpMount, Lockspace: 1, Journals: uint32(size)}
			})(x, x.daemons["a"])
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTenants(t, lock.UserLevel, state.Limits{Locks: tenantLocks, Sessions: sessions, InFlight: inFlight})
			session := x.start("a", "nobody")
			x.request(session, state.Request{Op: state.OpJoin, Name: []byte("first"), ValueLen: lock.MaxValueLen})
			statetest.WantFlatHeap(t, reach(x, session))
		})
	}
}
