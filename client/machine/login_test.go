package machine

import (
	"log/slog"
	"strings"
	"testing"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/route"
)

// newSession returns a session that never logs in.
func newSession(socket string) *core.Session {
	return core.New(core.Config{Config: route.Config{Socket: socket, Log: slog.New(slog.DiscardHandler)}}, nil)
}

func TestPositionDirs_SimulatedMachineUsesNoneOfTheHost(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	for socket, want := range map[string]string{"": "", "/simulated/node.sock": "/simulated"} {
		l := &Login{Machine: &Machine{simulated: true}, core: newSession(socket)}
		if got := strings.Join(l.positionDirs(), " "); got != want {
			t.Errorf("directories: %v, want %v", got, want)
		}
	}
}

// The lock server on the same machine must not take the node for idle between two sessions of the daemon.
func TestHasLogin_UntilALogout(t *testing.T) {
	l := &Login{Machine: &Machine{cfg: Config{RunDir: t.TempDir()}}, core: newSession(""), jobs: &job.Session{Family: &job.Family{}}}
	for _, loggedOut := range []bool{false, true} {
		if err := l.keepLogin(); err != nil || l.takesOver.Load() {
			t.Fatalf("takes over: %v, %v", l.takesOver.Load(), err)
		}
		if l.forgetLogin(loggedOut); HasLogin(l.cfg.RunDir) == loggedOut {
			t.Errorf("logged out: %v, and HasLogin says the opposite", loggedOut)
		}
	}
}
