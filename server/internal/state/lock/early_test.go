package lock

import (
	"fmt"
	"testing"
)

// TestEarlyCallbacks: those are called back early who would be, but not sessions that answer each callback.
func TestEarlyCallbacks(t *testing.T) {
	for _, c := range []struct {
		held  Mode
		with  Flags
		mode  Mode
		flags Flags
		want  string
	}{
		{PR, 0, EX, 0, "[{1 1 EX}]"},
		{PR, 0, PR, 0, "[]"},
		{PR, 0, CW, 0, "[{1 1 CW}]"},
		{PR, 0, CW, AltPR, "[]"},
		{PW, 0, CW, AltPR, "[{1 1 CW}]"},
		{PR, Cached, EX, 0, "[]"},
		{PR, NoCallbacks, EX, 0, "[]"},
		{PR, 0, EX, NoQueue, "[]"},
		{PR, 0, EX, NoQueue | NoQueueBast, "[{1 1 EX}]"},
	} {
		table := opened(t, 2)
		table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: c.held, Flags: c.with})
		table.Lock(2, LockRequest{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: NL})
		table.TakeEvents()
		asked := func(events []Event) string {
			var list []string
			for _, e := range events {
				list = append(list, fmt.Sprintf("{%d %d %v}", e.Session, e.Lock, e.Mode))
			}
			return fmt.Sprint(list)
		}
		if got := asked(table.EarlyCallbacks(2, 0, 1, []byte("r"), c.mode, c.flags, nil)); got != c.want {
			t.Errorf("%v with %x, lock %v with %x: %s, want %s", c.held, c.with, c.mode, c.flags, got, c.want)
		}
		if got := asked(table.EarlyCallbacks(2, 1, 0, nil, c.mode, c.flags, nil)); got != c.want {
			t.Errorf("%v with %x, convert to %v with %x: %s, want %s", c.held, c.with, c.mode, c.flags, got, c.want)
		}
		if table.EarlyCallbacks(2, 9, 0, nil, EX, 0, nil) != nil || table.EarlyCallbacks(2, 0, 1, []byte("new"), EX, 0, nil) != nil {
			t.Error("callbacks for an unknown lock, or for a resource without locks")
		}
	}
}
