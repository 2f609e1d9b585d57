//go:build e2e

package server

import (
	"testing"
	"time"
)

func TestReady_OnceThereIsAMaster(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		first := w.open(w.options(0, "server/lk1"))
		for _, quorum := range []bool{false, true} {
			if quorum {
				w.open(w.options(1, "server/lk2"))
				w.open(w.options(2, "server/lk3"))
			}
			ready := false
			select {
			case <-first.Ready():
				ready = true
			case <-time.After(30 * time.Second):
			}
			if ready != quorum {
				t.Errorf("the others run: %v; ready: %v", quorum, ready)
			}
		}
	})
}
