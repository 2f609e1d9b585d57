package master

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

const (
	// answerLimit, and one of answerParts of the expiry time, bound how long a logout waits for the lock server of its machine.
	// The node sends no heartbeats meanwhile, and a late reply leaves its watchdog armed.
	answerLimit = 500 * time.Millisecond
	answerParts = 12
	answerPoll  = 2 * time.Millisecond
)

// LogOutSilentServer precedes the logout of a session. It ends the session of the lock server on the same machine unless that
// server answers now, because its silence would get the machine fenced during a clean shutdown. A lock server holds no locks, and one
// that was only slow logs in again by itself. isDaemon says that the session is a node daemon's. Errors as for Do.
func (t *term) LogOutSilentServer(ctx context.Context, x *member.Session, isDaemon bool) error {
	if x.Program.Daemon != 0 || x.Node == t.m.cfg.Server {
		return nil
	}
	began := time.Now()
	if !t.mayLogOutServer(x.Node, isDaemon) {
		return nil
	}
	if err := t.Verify(ctx); err != nil { // which asks every server
		return err
	}
	for !t.hasAnswered(x.Node, began) && t.mayLogOutServer(x.Node, isDaemon) {
		if time.Since(began) > min(answerLimit, t.Settings.Expiry/answerParts) {
			t.Log.Warn("silent lock server is logged out with its node", "node", x.Node)
			_, err := t.Do(ctx, state.ServerEntered{Server: x.Node})
			return err
		}
		if !timing.Sleep(ctx, answerPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// mayLogOutServer reports whether a machine's lock server is logged in, and the caller can speak for it. After a possible loss of
// entries only a node daemon can.
func (t *term) mayLogOutServer(node string, isDaemon bool) (may bool) {
	t.View(func(s *state.State) {
		_, loggedIn := s.Members().ServerSession(node)
		may = loggedIn && (isDaemon || !s.Doubt().Open())
	})
	return may
}

func (t *term) hasAnswered(server string, since time.Time) bool {
	elapsed := time.Since(since)
	age, heard := t.ServerContacts()[server]
	return heard && age < elapsed
}
