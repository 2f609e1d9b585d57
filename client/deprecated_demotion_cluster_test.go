//go:build e2e

package client_test

import (
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

func TestPart_ExcludesADemotedConversion(t *testing.T) {
	const guardOwner = 0xff_7061727473_ffff
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		n1.state("k", 1, client.PR, 0)
		rival := n2.state("k", 2, client.PR, 0)
		done := make(chan error, 1)
		go func() {
			converted := rival.Convert(t.Context(), client.EX)
			// While n1 holds nothing, parts are announced as a guard does it.
			_, err := n2.ls.TryFlock(t.Context(), ranges.Parts("k"), guardOwner, client.RangeRead)
			done <- errors.Join(converted, err, rival.UnlockWait(t.Context()))
		}()
		wait(t, time.Second)
		n1.refused(client.ErrInUse, "k", 1, client.CW)
		n2.must(<-done)
		n2.must(n2.ls.Funlock(t.Context(), ranges.Parts("k"), guardOwner))
		n1.state("k", 1, client.CW, 0)
	})
}
