//go:build e2e

package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

func TestFirstHeld_IsOnlyOfAHolder(t *testing.T) {
	c := newCluster(t, state.Limits{})
	holder, waiter, unknown := c.enter("a"), c.enter("b"), uint64(99)
	c.expect(holder, lockOn("job", lock.EX), reason.None)
	c.expect(waiter, lockOn("job", lock.EX), reason.None)
	for session, want := range map[uint64]string{holder: "job", waiter: "", unknown: ""} {
		if _, name, _ := c.Locks().FirstHeld(lock.Session(session)); string(name) != want {
			t.Errorf("session %d holds %q, want %q", session, name, want)
		}
	}
}
