package member

import (
	"testing"

	"lock_gulmd/server/internal/state/reason"
)

func TestRebooted_MigratedNeedsNoHardware(t *testing.T) {
	var r Registry
	for _, req := range []LoginRequest{{Node: "old"}, {Node: "container", Flags: Container}, {Node: "new"}} {
		req.BootID, req.LoginID = "first", LoginID{1}
		if _, why := r.Login(req, 1, 1, 0); why != reason.None {
			t.Fatal(why)
		}
	}
	r.RestoreMigrated(2)
	for _, c := range []struct {
		node, bootID string
		want         bool
	}{{"old", "second", true}, {"old", "first", false}, {"container", "second", false}, {"new", "second", false}} {
		if _, got := r.Rebooted(LoginRequest{Node: c.node, BootID: c.bootID, LoginID: LoginID{2}, Replaces: 1}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
