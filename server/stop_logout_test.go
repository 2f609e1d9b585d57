//go:build e2e

package server_test

import (
	"slices"
	"testing"

	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

func TestStop_LogsOutEvenIfNodesLoseTheQuorum(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.boot("n1")
		s := w.Server("lk1")
		hasLeft := func() (left bool) {
			s.View(func(st *state.State) { left = slices.Contains(st.ServersLeft(), "lk1") })
			return left
		}
		if err := s.Leave(t.Context(), false); err == nil || hasLeft() {
			t.Fatalf("the only server leaves without force: %v", err)
		}
		if s.Stop(t.Context(), false); !hasLeft() {
			t.Error("it has stopped without a logout")
		}
		w.KillServer("lk1")
	})
}
