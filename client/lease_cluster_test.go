//go:build e2e

package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

const (
	testLease = 30 * time.Second
	// An outage of the lock servers revokes nothing, so only the node's clock tells these two apart.
	withinLease, beyondLease = testLease / 2, 2 * testLease
)

func (u *user) leased(cache *client.Cache) *client.Lockspace {
	u.t.Helper()
	ls, err := u.node.Join(u.t.Context(), "leased", client.JoinOptions{Policy: client.PolicyLease, Lease: testLease, Cache: cache})
	u.must(err)
	return ls
}

// outlast returns when the node is safe again after an outage of its lock server.
func (u *user) outlast(c *gulmtest.Cluster, outage time.Duration) {
	duringOutage(c, func() { time.Sleep(outage) })
	c.Await(time.Minute, "a safe node", func() bool { return u.node.State() == client.StateSafe })
}

func TestLease_LockNeverBecomesValidAgain(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, u *user) {
		ls, n := u.leased(nil), u.node
		l, fenced := lockIn(u.t, ls, client.EX), lockIn(u.t, u.ls, client.EX)
		u.outlast(c, withinLease)
		u.must(errors.Join(l.Valid(), l.Context().Err(), n.Valid()))

		u.outlast(c, beyondLease)
		time.Sleep(time.Hour)
		_, other := ls.Lock(u.t.Context(), "other", client.EX)
		for _, err := range []error{l.Valid(), context.Cause(l.Context()), n.Valid(), l.Convert(u.t.Context(), client.PR), other} {
			wantIs(u.t, err, client.ErrLeaseExpired)
		}
		<-n.Lost()
		u.must(errors.Join(fenced.Valid(), fenced.Context().Err()))

		u.must(l.Unlock())
		u.must(errors.Join(lockIn(u.t, ls, client.EX).Valid(), n.Valid()))
		wantIs(u.t, l.Valid(), client.ErrNotHeld)
	})
}

func TestLease_IsLearnedFromTheLockspace(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, u *user) {
		boot(u.t, c, "n2").leased(nil)
		ls, err := u.node.Join(u.t.Context(), "leased", client.JoinOptions{Policy: client.PolicyLease})
		u.must(err)
		l := lockIn(u.t, ls, client.EX)
		u.outlast(c, withinLease)
		u.must(l.Valid())
		u.outlast(c, beyondLease)
		wantIs(u.t, l.Valid(), client.ErrLeaseExpired)
	})
}

func TestLease_WaiterOutlastsIt(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, u *user) {
		ls := u.leased(nil)
		granted := make(chan error)
		duringOutage(c, func() {
			go func() {
				l, err := ls.Lock(u.t.Context(), "r", client.EX)
				if err == nil {
					err = l.Valid()
				}
				granted <- err
			}()
			time.Sleep(beyondLease)
		})
		u.must(<-granted)
	})
}

func TestLease_KeptLockIsNotUsedAgain(t *testing.T) {
	for outage, want := range map[time.Duration]bool{withinLease: true, beyondLease: false} {
		withOneServer(t, func(c *gulmtest.Cluster, u *user) {
			ls := u.leased(&client.Cache{Idle: time.Hour})
			u.must(lockIn(u.t, ls, client.EX).Unlock())
			u.outlast(c, outage)
			if l := lockIn(u.t, ls, client.EX); l.Reused() != want || l.Valid() != nil {
				u.t.Errorf("after %v: reused: %v, valid: %v", outage, l.Reused(), l.Valid())
			}
		})
	}
}

func TestLease_WhatHasNoLockStaysInvalidUntilLeave(t *testing.T) {
	takeRange := func(u *user, ls *client.Lockspace) {
		_, err := ls.RangeLock(u.t.Context(), "f", at(0, 9, client.RangeWrite))
		u.must(err)
	}
	flush := func(string, client.Mode, client.Mode) { t.Error("cached data is written after the lease") }
	for name, tc := range map[string]struct {
		cache *client.Cache
		take  func(*user, *client.Lockspace)
	}{
		"range":           {nil, takeRange},
		"delegated range": {&client.Cache{}, takeRange},
		"cached data": {&client.Cache{Idle: time.Hour, OnGiveBack: flush}, func(u *user, ls *client.Lockspace) {
			u.must(lockIn(u.t, ls, client.EX).Unlock())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withOneServer(t, func(c *gulmtest.Cluster, u *user) {
				ls, n := u.leased(tc.cache), u.node
				tc.take(u, ls)
				u.outlast(c, withinLease)
				u.must(n.Valid())

				u.outlast(c, beyondLease)
				var err error
				if name == "cached data" { // its lockspace has no ranges
					_, err = ls.Lock(u.t.Context(), "another", client.EX)
				} else {
					_, err = ls.RangeLock(u.t.Context(), "f", at(20, 29, client.RangeWrite))
				}
				wantIs(u.t, err, client.ErrLeaseExpired)
				wantIs(u.t, n.Valid(), client.ErrLeaseExpired)

				u.must(ls.RangeCloseAll(u.t.Context(), at(0, 9, client.RangeWrite).Owner))
				u.must(ls.Leave(u.t.Context()))
				u.must(n.Valid())
				takeRange(u, u.leased(nil))
			})
		})
	}
}
