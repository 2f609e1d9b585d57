package client

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestBlockedLog_DelaysNeitherHeartbeatsNorNotifications(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		unread, out := io.Pipe()
		defer unread.Close()
		cfg := c.config("n1")
		cfg.Log = slog.New(slog.NewTextHandler(out, nil))
		n, err := Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		l := mustLock(t, joinSpace(t, n), "r", EX)
		for range 2 {
			c.cut(ErrUnavailable)
			time.Sleep(time.Minute)
			wantEqual(t, "state", n.State(), StateSafe)

			held, began := l.Context(), time.Now()
			c.with(func(f *faults) { f.mute = true })
			<-held.Done()
			wantEqual(t, "told before the expiry", time.Since(began) < n.Expiry(), true)
			c.with(func(f *faults) { f.mute = false })
		}
	})
}

// slowLog takes a moment for each line.
type slowLog struct{ bytes.Buffer }

func (l *slowLog) Write(p []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	return l.Buffer.Write(p)
}

func TestLog_IsCompleteAfterDialAndLogout(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var out slowLog
		cfg := c.config("n1")
		cfg.Log = slog.New(slog.NewTextHandler(&out, nil))
		n, err := Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		wantEqual(t, "logins", strings.Count(out.String(), "node logged in"), 1)
		wantErr(t, n.Logout(t.Context()), nil)
		wantEqual(t, "logouts", strings.Count(out.String(), "node logged out"), 1)
	})
}

func TestLog_CallerDoesNotWait(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.Log = slog.New(slog.NewTextHandler(&slowLog{}, nil))
		cfg, err := cfg.withDefaults()
		wantErr(t, err, nil)
		defer cfg.flushLog()
		began := time.Now()
		cfg.Log.Info("line")
		wantEqual(t, "wait", time.Since(began), 0)
	})
}
