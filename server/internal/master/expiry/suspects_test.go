//go:build e2e

package expiry

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state/member"
)

// The check that stops the acknowledgements is the last one. If a later one spared the node, it would keep its locks
// and never be told so.
func TestSuspects_SilentMachineIsExpiredOnceItsAcknowledgementsAreStopped(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.leased(time.Hour)
		r.look()
		time.Sleep(2 * rigtest.Expiry)
		late := r.look().suspects[0]
		// No heartbeat can be timed to follow that check at once, so the suspect names a session that it does not cover.
		late.session.Number = r.Login("n2")
		r.Beats.Received("n2", late.session.Number, 1)
		r.Must(r.expireSuspect(r.Ctx, &late))
		r.Want("n1", r.StateOf("n1"), member.Expired)
		r.Want("n2", r.StateOf("n2"), member.LoggedIn)
	})
}
