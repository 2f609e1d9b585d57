package master

import (
	"context"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
)

// unpinLimit bounds how long a login or logout waits for a lock server that has just failed, or is slow.
const unpinLimit = time.Second

// Unpin drops the pins of some nodes. Errors as for Do, and ErrWatchdogPinned.
func (t *term) Unpin(ctx context.Context, nodes ...string) error {
	if len(nodes) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, unpinLimit+2*t.Rounds.Worst())
	defer cancel()
	return t.pins.Unpin(ctx, nodes...)
}

// NoteHeedsPin records whether the process that has just logged a session in can handle what a pin forbids.
func (m *Master) NoteHeedsPin(session uint64, heeds bool) { m.heeds.Note(session, heeds) }

// UnpinBelow drops the pins that would keep nodes from learning a longer expiry time. Errors as for Unpin.
func (t *term) UnpinBelow(ctx context.Context, expiry time.Duration) error {
	if expiry <= t.Settings.Expiry {
		return nil
	}
	var nodes []string
	t.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			if n.Pin.Expiry < expiry.Milliseconds() { // also those without a pin, which must not get one meanwhile
				nodes = append(nodes, n.Name)
			}
		}
	})
	if err := t.pins.Unpin(ctx, nodes...); err != nil {
		return gulmerr.New(gulmerr.ErrWatchdogPinned, "the expiry time cannot be raised for nodes with a pinned watchdog: %v", err)
	}
	return nil
}

// MissingServers returns the lock servers that keep the pins from being dropped; none unless this server is the master.
func (m *Master) MissingServers() []string {
	if !m.Serving() {
		return nil
	}
	return tenure.MissingServers(m.cfg.Replica.Status())
}
