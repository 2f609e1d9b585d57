package guard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestGuardUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told []error
		cfg := Config{StallLimit: 8 * time.Second}
		g := New(cfg, func(err error) { told = append(told, err) })
		g.Running.Store(true)
		must(t, g.call("reading", func() error { time.Sleep(7 * time.Second); return nil }))
		if err := g.call("reading", func() error { return raft.ErrLogNotFound }); err != raft.ErrLogNotFound { //nolint:errorlint // as raft compares it
			t.Errorf("an absent entry gave %v: raft compares with ==", err)
		}
		synctest.Wait()
		if len(told) != 0 {
			t.Errorf("harmless calls were fatal: %v", told)
		}
		if err := g.call("writing", func() error { time.Sleep(9 * time.Second); return nil }); !errors.Is(err, ErrPoisoned) {
			t.Errorf("a call that took too long gave %v", err)
		}
		if err := g.call("writing", func() error { t.Error("a poisoned store was asked"); return nil }); !errors.Is(err, ErrPoisoned) {
			t.Errorf("a poisoned store gave %v", err)
		}
		synctest.Wait()
		if len(told) != 1 {
			t.Errorf("told %d times: %v", len(told), told)
		}
	})
}
