package master

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// besideSilentServer runs a test with a session on the machine of a lock server that has just stopped.
func besideSilentServer(t *testing.T, test func(r *rig, x *member.Session, serverIsIn func() bool)) {
	t.Helper()
	onRig(t, 3, func(r *rig) {
		machine, number := r.Combined()
		x, _ := r.State().Members().Session(number)
		r.Stop(machine)
		time.Sleep(10 * rigtest.Latency)
		test(r, &x, func() bool {
			_, in := r.State().Members().ServerSession(machine)
			return in
		})
	})
}

func TestSilentServer_WhoMayLogItOut(t *testing.T) {
	openDoubt := func(r *rig, _ *member.Session) { r.Apply(state.OpenDoubt{Term: r.Number}) }
	// The logout can see the doubt before its commit has returned, so the term must outlast that.
	var committed chan struct{}
	openDoubtLater := func(r *rig, x *member.Session) {
		committed = make(chan struct{})
		time.AfterFunc(answerLimit/2, func() {
			defer close(committed)
			openDoubt(r, x)
		})
	}
	for name, tt := range map[string]struct {
		change        func(*rig, *member.Session)
		isDaemon, may bool
	}{
		"a process":             {func(*rig, *member.Session) {}, false, true},
		"a program":             {func(_ *rig, x *member.Session) { x.Program.Daemon = 1 }, false, false},
		"a process in doubt":    {openDoubt, false, false},
		"the daemon in doubt":   {openDoubt, true, true},
		"a doubt while waiting": {openDoubtLater, false, false},
	} {
		besideSilentServer(t, func(r *rig, x *member.Session, serverIsIn func() bool) {
			committed = nil
			tt.change(r, x)
			r.Must(r.term.LogOutSilentServer(r.Ctx, x, tt.isDaemon))
			r.Want(name+": the server is logged in", serverIsIn(), !tt.may)
			if committed != nil {
				<-committed
			}
		})
	}
}

// The node sends no heartbeats while its logout waits.
func TestSilentServer_DelaysALogoutOnlyBriefly(t *testing.T) {
	for expiry, want := range map[time.Duration]time.Duration{time.Hour: answerLimit, time.Second: time.Second / answerParts} {
		besideSilentServer(t, func(r *rig, x *member.Session, serverIsIn func() bool) {
			r.Settings.Expiry = expiry
			r.Want("an abandoned call succeeds", r.term.LogOutSilentServer(r.Within(want/2), x, true) == nil, false)
			r.Want("logged in after it", serverIsIn(), true)
			r.Must(r.term.LogOutSilentServer(r.Within(want*3/2), x, true))
			r.Want("logged in", serverIsIn(), false)
		})
	}
}
