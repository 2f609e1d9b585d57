//go:build e2e

package central

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// delayRequests delays what the first kernel's node sends to the servers.
func delayRequests(c *gulmtest.Cluster, by time.Duration) { c.Net.SetDelay("n1", c.Master(), by, 0) }

// answerDelegation ends the request for the first range in place of the servers.
func (k *kernel) answerDelegation(err error) {
	var l *client.Lock
	k.inSpace(func(s *Space) { l = s.delegations[0].lock })
	k.space.OnResult(l, err)
}

// wantCounts checks the totals on which the limits rely, when no request is under way.
func (k *kernel) wantCounts(locks, delegations int) {
	k.t.Helper()
	time.Sleep(time.Second)
	k.wantLocal(locks)
	k.inSpace(func(s *Space) {
		if len(s.byDelegation) != delegations || s.reporting != 0 {
			k.t.Errorf("%d delegations, %d reports; want %d delegations", len(s.byDelegation), s.reporting, delegations)
		}
	})
}

func TestDelegation_CountsFollowItsLife(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)
		a.wantCounts(2, 1)
		x[0].release()
		a.wantCounts(1, 1)
		b.hold(nameOfInode(1, 2))
		for _, k := range []*kernel{a, b} { // one has returned the delegation, and the other was refused
			k.wantCounts(0, 0)
			k.wantNoted(firstDelegation, gone)
		}
	})
}

// noDelegations cannot queue the request for a delegation.
type noDelegations struct{ Locks }

func (n noDelegations) StartLock(ctx context.Context, name string, mode client.Mode, options ...client.Option) (*client.Lock, error) {
	if _, is := ranges.Delegated([]byte(name)); is {
		return nil, client.ErrInvalid
	}
	return n.Locks.StartLock(ctx, name, mode, options...)
}

func TestDelegation_NoLockWaitsForAnUnsentRequest(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		a.inSpace(func(s *Space) { s.locks = noDelegations{s.locks} })
		a.hold(nameOfInode(1, 1))
		a.wantCounts(0, 0)
	})
}

func TestDelegation_NoneWithoutADirectory(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		a.dropDirectory()
		a.hold(nameOfInode(1, 1))
		a.wantCounts(0, 0)
	})
}

func TestDelegation_GrantWithoutTermsServesNoLock(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		delayRequests(c, commit)
		a.lock(nameOfInode(1, 1), client.PR, 0)
		a.awaitPhase(rangestate.Requested)
		a.answerDelegation(nil)
		a.wantLocal(0)
		a.inSpace(func(s *Space) {
			if state := s.delegations[0].state; !state.IsGivenUp() {
				a.t.Errorf("the delegation is %v", state.Phase())
			}
		})
	})
}

// The session ends before the servers have confirmed a change. Only the next process can find out what they have.
func TestDelegation_UnknownResultMakesNoLockLocal(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		read, held := excludedInodes(a, b)
		delayRequests(c, commit)
		read.convert(client.EX, 0)
		a.awaitPhase(rangestate.Settling)
		a.answerDelegation(client.ErrClosed)
		a.wantLocal(0)
		a.inSpace(func(s *Space) {
			if k, state := s.byNumber[held.id], s.delegations[0].state; k.tasks == nil || !state.IsGivenUp() {
				t.Errorf("the delegation is %v, and a taken lock has the tasks %v", state.Phase(), k.tasks)
			}
		})
		a.withoutDaemon(func() { delayRequests(c, 0) })
		read.want(granted, client.EX)
		b.lock(held.name, client.PR, flagNoQueue).want(notGranted, none)
	})
}

func TestDelegation_LateAnswerToAReportIsIgnored(t *testing.T) {
	for name, end := range map[string]func(a *kernel){
		"end of the process": func(a *kernel) { a.space.master.Close() },
		"reset":              func(a *kernel) { a.withoutConnection(func() {}) },
	} {
		t.Run(name, func(t *testing.T) {
			runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				a.hold(nameOfInode(1, 1))
				done := make(chan func(error), 2)
				a.inSpace(func(s *Space) { s.locks = heldReports{s.locks, done} })
				y := b.lock(nameOfInode(1, 2), client.EX, 0)
				answer := <-done
				end(a)
				answer(nil)
				y.wantNoResult()
				a.inSpace(func(s *Space) {
					if s.reporting != 1 {
						t.Errorf("%d reports count as under way", s.reporting)
					}
				})
			})
		})
	}
}

func TestAllowance_IsBounded(t *testing.T) {
	for room, want := range map[int]int{4: 0, 100: 90, 10 * maxAllowance: maxAllowance - 10} {
		g := delegating{reporting: 10}
		if g.takeRoom(room); g.allowance != want {
			t.Errorf("room for %d: allowance %d, want %d", room, g.allowance, want)
		}
	}
}

// A process inherits a delegation that the servers do not grant to it, so it cannot ask them for room.
func TestAdmission_NotAskedWithoutAGrant(t *testing.T) {
	runSmall(t, "max_locks", func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		a.hold(nameOfInode(1, ranges.RangeInodes)) // its grant tells the level
		a.fillCache(smallTable/4, spread(smallTable), client.PR, 0)
		b.holdIn(nameOfInode(1, 1), client.PR)
		a.inSpace(func(s *Space) {
			if err := s.present.set(firstDelegation, writes); err != nil {
				t.Error(err)
			}
		})
		a.withoutDaemon(func() {})
		a.wantCounts(1, 1)
	})
}

// Its list of excluded inodes may be wrong, so it is returned although no request waits for it.
func TestAdmission_UnsettledDelegationNeedsNoRecall(t *testing.T) {
	runSmall(t, "max_locks", func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		cached := a.fillCache(300, spread(300), client.PR, 0)
		a.inSpace(func(s *Space) {
			s.step(s.delegations[0], rangestate.UpgradeAhead)
			s.failNextNote() // that of the grant
		})
		a.wantRecalled(true)
		a.evictCache(cached[100:])
		a.wantRecalled(false)
		a.wantCounts(0, 0)
	})
}

func TestUnblock_LeavesOtherRequestsWaiting(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		y := b.hold("no inode")
		x := a.lock(y.name, client.EX, 0)
		<-y.wanted
		a.space.master.Unblock()
		x.wantNoResult()
		y.release()
		x.want(granted, client.EX)
	})
}
