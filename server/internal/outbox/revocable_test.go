//go:build e2e

package outbox

import (
	"errors"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
)

// ErrNodeExpired would make the node kill jobs whose leases still run.
func TestDeliver_RevocableExpiryAsksToAttachAgain(t *testing.T) {
	for revocable, want := range map[bool]error{true: gulmerr.ErrUnavailable, false: gulmerr.ErrNodeExpired} {
		h := NewHub(0)
		box := h.Attach(1, Message{})
		h.Deliver(applied(1, state.Expire{Revocable: revocable}, state.Result{Ended: []uint64{1}}))
		if _, err := box.Take(); !errors.Is(err, want) {
			t.Errorf("revocable: %v: %v, want %v", revocable, err, want)
		}
	}
}
