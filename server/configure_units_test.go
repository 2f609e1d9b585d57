//go:build e2e

package server_test

import (
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/codec"
)

func (w *world) finishUpgradeOfAll() {
	w.t.Helper()
	for _, server := range w.servers() {
		w.install(server, codec.Newest)
	}
	w.Await(time.Minute, "the end of the upgrade", func() bool {
		_, err := w.admin(w.Master()).FinishUpgrade(w.t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "alice", Level: codec.Newest})
		return err == nil
	})
}

// TestConfigure_TimeWithUnit: servers of level 1 cannot read "7s", so it enters the log only after their upgrade.
func TestConfigure_TimeWithUnit(t *testing.T) {
	const setting = `breaker_window = "7s"`
	bubble(t, oldProgram, func(t *testing.T, w *world) {
		w.awaitServers()
		newer := w.edited("allowed_misses = 2", "allowed_misses = 2 "+setting)
		if _, err := w.apply(newer); !is(err, gulmerr.ErrLevel) || !strings.Contains(err.Error(), "breaker_window") {
			t.Errorf("at level 1: %v", err)
		}
		w.finishUpgradeOfAll()
		if _, err := w.apply(newer); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})

	inFiles := oldProgram
	inFiles.Settings = setting
	bubble(t, inFiles, func(t *testing.T, w *world) {
		written := func() (has bool) {
			w.view(w.Master(), func(s *state.State) { has = s.Configuration().Version > 0 })
			return has
		}
		w.awaitServers()
		time.Sleep(10 * time.Second)
		if written() {
			t.Error("the first configuration was written at level 1")
		}
		w.finishUpgradeOfAll()
		w.Await(time.Minute, "the first configuration", written)
	})
}
