package master

import (
	"errors"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A call may arrive just after the term has ended.
func TestStandby_IgnoresWhatOnlyAMasterRecords(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		for _, serves := range []bool{true, false} {
			if !serves {
				r.m.serving.Store(nil)
			}
			r.m.LoggedIn("n1", number)
			r.m.Forwarded(number, "lk2")
			r.m.Reported(number, SessionReport{Troubles: []Trouble{{Probe: "disk"}}, Unused: 3})
			r.Want("forwarded", r.m.ForwardedBy(number) == "lk2", serves)
			r.Want("has a failing probe", r.m.FailingProbes()[number] == 1, serves)
			r.Want("has unused locks", r.m.UnusedLocks() == 3, serves)
			r.Want("misses nodes", r.m.missesNodes(), false)
			for call, err := range map[string]error{
				"fence by hand": r.m.NoteManual(r.Ctx, "n1", member.ManualFence{Operator: "alice"}),
				"silent server": r.m.LogOutSilentServer(r.Ctx, &member.Session{Node: "n1"}, true),
				"minimum hold":  r.m.AddHold(&state.Logout{}, 1),
			} {
				r.Want(call+": not the master", errors.Is(err, gulmerr.ErrNotMaster), !serves)
			}
		}
	})
}
