//go:build e2e

package session_test

import (
	"testing"

	"lock_gulmd/client/internal/session"
	"lock_gulmd/server/gulmtest"
)

func TestGulmWithdraw_EndsDelegations(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(false)
		r := at(0, 9, session.RangeWrite)
		n1.lockRange("f", r)
		_, err := n1.ls.Gulm().Withdraw(t.Context(), []byte("f"))
		n1.must(err)
		_, err = n1.ls.TryRangeLock(t.Context(), "f", r)
		wantIs(t, err, session.ErrTryFailed)
		_, err = n2.ls.Gulm().DropExpired(t.Context(), "n1", []byte("f"))
		n2.must(err)
		_, err = n2.ls.TryRangeLock(t.Context(), "f", r)
		n2.must(err)
	})
}

func TestGulmState_FailedConversion(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := boot(t, c, "n1")
		n1.state("k", 1, session.PR, 0)
		other := n1.state("k", 2, session.PR, 0)
		n1.refused(session.ErrTryFailed, "k", 1, session.EX, session.GulmTry)
		n1.must(other.UnlockWait(t.Context()))
		n1.state("k", 1, session.EX, 0, session.GulmTry)
	})
}
