package watchdog

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// acknowledge records in a run directory that a session has had an acknowledgement, as every release does.
func acknowledge(t *testing.T, dir string, session uint64) {
	t.Helper()
	w, err := live.NewProofWriter(dir, session, func() time.Duration { return time.Second })
	if err == nil {
		err = errors.Join(w.Write(0, 5*time.Second), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// begun returns a withdrawal of session 7.
func begun(t *testing.T) (*withdrawal, *Config) {
	t.Helper()
	cfg := &Config{RunDir: t.TempDir()}
	acknowledge(t, cfg.RunDir, 7)
	w := openWithdrawal(cfg)
	if err := w.begin(7); err != nil {
		t.Fatal(err)
	}
	return w, cfg
}

func TestWithdrawal_IsInheritedOnlyWhileItLasts(t *testing.T) {
	w, cfg := begun(t)
	if !openWithdrawal(cfg).isActive() {
		t.Error("not inherited")
	}
	if err := w.end(); err != nil || openWithdrawal(cfg).isActive() {
		t.Errorf("inherited after its end: %v", err)
	}

	_, cfg = begun(t)
	acknowledge(t, cfg.RunDir, 8)
	if openWithdrawal(cfg).isActive() {
		t.Error("inherited although an older release has had another session")
	}
}

func TestWithdrawal_CannotAlwaysEnd(t *testing.T) {
	w, _ := begun(t)
	if !w.makeFinal() || w.end() == nil {
		t.Error("a disarmed watchdog may be promised")
	}

	w, _ = begun(t)
	if err := errors.Join(os.Remove(w.path), os.MkdirAll(filepath.Join(w.path, "in the way"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if w.end() == nil || !w.isActive() {
		t.Error("it ends although its file stays")
	}
}

// scripted returns a promiser whose logins are answered by a function, which returns the number of the withdrawal.
func scripted(t *testing.T, answer func(*gulmv1.LoginRequest) (uint64, error)) promiser {
	t.Helper()
	intercept := func(_ context.Context, _ string, in, out any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		req, reply := in.(*gulmv1.LoginRequest), out.(*gulmv1.LoginReply)
		number, err := answer(req)
		reply.Watchdog = &gulmv1.KnownWatchdog{Use: req.GetWatchdogUse(), Withdrawal: number}
		return err
	}
	conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(intercept))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return promiser{&Guard{withdrawal: &withdrawal{}}, &Session{
		Log:          slog.New(slog.DiscardHandler),
		LoginRequest: func() *gulmv1.LoginRequest { return &gulmv1.LoginRequest{} },
		Call: func(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
			return call(ctx, conn)
		},
	}}
}

func TestWithdrawal_NeedsTheServersAnswer(t *testing.T) {
	for _, failure := range []error{context.DeadlineExceeded, nil} {
		n := scripted(t, func(*gulmv1.LoginRequest) (uint64, error) { return 0, failure })
		if recorded, _ := n.announce(t.Context(), pausing()); recorded || n.withdrawal.isActive() {
			t.Errorf("withdrawn after the answer %v", failure)
		}
	}
}

func TestWithdrawal_LiesBetweenItsTwoEntries(t *testing.T) {
	var n promiser
	var feeds []bool // at each login
	var newest uint64
	n = scripted(t, func(req *gulmv1.LoginRequest) (uint64, error) {
		feeds = append(feeds, n.withdrawal.isActive())
		if req.GetWatchdogMs() == 0 {
			newest++
		} else if req.GetEndsWithdrawal() == newest {
			newest = 0
		}
		return newest, nil
	})
	for _, p := range []promise{pausing(), promiseOf(time.Second, false)} {
		if recorded, err := n.announce(t.Context(), p); !recorded {
			t.Fatalf("%+v is not recorded: %v", p, err)
		}
		newest++ // a delayed copy of the withdrawal, so the first renewal is ignored
	}
	if want := []bool{false, true, false, false}; !slices.Equal(feeds, want) {
		t.Errorf("fed without acknowledgements: %v, want %v", feeds, want)
	}
}
