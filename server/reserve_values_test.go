//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// Kept values belong to no session, so the status names their lockspace.
func TestReserve_KeptValuesAreShown(t *testing.T) {
	const limit = 256
	bubble(t, gulmtest.ClusterOptions{Settings: fmt.Sprint("max_resources = ", limit)}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		orders, err := n1.node.Join(t.Context(), "orders", client.JoinOptions{KeepValues: true})
		if err != nil {
			t.Fatal(err)
		}
		write := func(name string) error {
			l, err := orders.TryLock(t.Context(), name, client.EX)
			if err != nil {
				return err
			}
			l.SetValue([]byte("x"))
			return l.UnlockWait(t.Context(), client.Value)
		}
		for i := range limit - limit/32 {
			if err := write(fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := write("more"); !errors.Is(err, gulmerr.ErrMaxResources) {
			t.Errorf("a value of the reserve: %v", err)
		}
		if err := write("0"); err != nil {
			t.Errorf("a value that exists: %v", err)
		}
		n1.take("elsewhere", client.EX)
		if p := w.checkHeadline(diagnosis.KindMaxResources, diagnosis.Stopped); !strings.Contains(p.Effect, "lockspace orders has 248 resources") {
			t.Errorf("%s: %s", p.Title, p.Effect)
		}
	})
}
