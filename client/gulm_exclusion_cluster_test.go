//go:build e2e

package client_test

import (
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

func TestGulmWithdraw_EndsDelegations(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(false)
		r := at(0, 9, client.RangeWrite)
		n1.lockRange("f", r)
		_, err := n1.ls.Gulm().Withdraw(t.Context(), []byte("f"))
		n1.must(err)
		_, err = n1.ls.TryRangeLock(t.Context(), "f", r)
		wantIs(t, err, client.ErrTryFailed)
		_, err = n2.ls.Gulm().DropExpired(t.Context(), "n1", []byte("f"))
		n2.must(err)
		_, err = n2.ls.TryRangeLock(t.Context(), "f", r)
		n2.must(err)
	})
}

func TestGulmState_FailedConversion(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := boot(t, c, "n1")
		n1.state("k", 1, client.PR, 0)
		other := n1.state("k", 2, client.PR, 0)
		n1.refused(client.ErrTryFailed, "k", 1, client.EX, client.GulmTry)
		n1.must(other.UnlockWait(t.Context()))
		n1.state("k", 1, client.EX, 0, client.GulmTry)
	})
}
