//go:build e2e

package watchdog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// node is a promiser whose servers record what they are told. Its locks are lost until prove.
type node struct {
	promiser
	t      *testing.T
	cancel context.CancelFunc
	term   atomic.Uint64
	// answer may change the reply to a login.
	answer func(*gulmv1.LoginRequest, *gulmv1.KnownWatchdog) error

	mu   sync.Mutex
	uses []string
}

func newNode(t *testing.T, cfg Config) *node {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	g, err := Open(cfg, log)
	checktest.Err(t, err, nil)
	deadlines, err := live.DeadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 200_000, ExpiryMs: 600_000})
	checktest.Err(t, err, nil)
	n := &node{t: t, answer: func(*gulmv1.LoginRequest, *gulmv1.KnownWatchdog) error { return nil }}
	conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(n.intercept))
	checktest.Err(t, err, nil)
	none := func() error { return nil }
	n.promiser = promiser{g, &Session{
		Log: log, Live: live.New(deadlines, func(live.Change) {}), Failure: none, Err: none, Running: &sync.WaitGroup{},
		Term: n.term.Load, Conn: func() *grpc.ClientConn { return conn },
		LoginRequest: func() *gulmv1.LoginRequest { return &gulmv1.LoginRequest{} },
		Call: func(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
			return call(ctx, conn)
		},
	}}
	n.Context, n.cancel = context.WithCancel(t.Context())
	t.Cleanup(func() {
		n.cancel()
		n.Running.Wait()
		n.EndLogin()
		_ = conn.Close()
	})
	return n
}

func (n *node) intercept(_ context.Context, _ string, in, out any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	if reply, ok := out.(*gulmv1.LoginReply); ok {
		n.mu.Lock()
		defer n.mu.Unlock()
		req := in.(*gulmv1.LoginRequest)
		n.uses = append(n.uses, strings.TrimPrefix(req.GetWatchdogUse().String(), "WATCHDOG_USE_"))
		reply.Watchdog = &gulmv1.KnownWatchdog{Use: req.GetWatchdogUse()}
		if req.GetWatchdogUse() == pausing().use {
			reply.Watchdog.Withdrawal = 1
		}
		return n.answer(req, reply.GetWatchdog())
	}
	return nil
}

func (n *node) prove() { n.Live.Acknowledge(n.Live.NextBeat()) }

// hears takes an acknowledgement that says whether fencing is paused.
func (n *node) hears(paused bool) { n.Note(&gulmv1.SessionReply{Beat: 1, WatchdogsPaused: paused}) }

// wantTold checks the uses in the logins since the last call.
func (n *node) wantTold(when, want string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	checktest.Equal(n.t, "told "+when, strings.Join(n.uses, " "), want)
	n.uses = nil
}

// wantToldSoon is wantTold after the next look of maintain. It needs a synctest bubble.
func (n *node) wantToldSoon(when, want string) {
	n.t.Helper()
	synctest.Sleep(PromisePeriod)
	n.wantTold(when, want)
}

func TestIdle_OnlyIfNoResetMayHaveBeenPromised(t *testing.T) {
	for _, x := range []struct {
		known          *gulmv1.KnownWatchdog
		tookOver, asks bool
	}{
		{nil, false, true},
		{nil, true, false},
		{&gulmv1.KnownWatchdog{}, true, true},
		{&gulmv1.KnownWatchdog{WatchdogMs: names.WatchdogVoid}, true, true},
	} {
		n := promiser{&Guard{idle: &idleness{}}, &Session{Log: slog.New(slog.DiscardHandler), TookOver: x.tookOver}}
		checktest.Equal(t, fmt.Sprintf("asks with %+v", x), n.mayAskIdle(x.known), x.asks)
	}
}

func TestStart_WithoutAWatchdogEndsOnlyWhatItInherits(t *testing.T) {
	for _, x := range []struct {
		known    *gulmv1.KnownWatchdog
		tookOver bool
		told     string
	}{
		{nil, false, ""},
		{nil, true, "ALWAYS"},
		{&gulmv1.KnownWatchdog{}, true, ""},
		{&gulmv1.KnownWatchdog{WatchdogMs: 2000}, true, "ALWAYS"},
		{&gulmv1.KnownWatchdog{Withdrawal: 3}, true, "ALWAYS"},
	} {
		n := newNode(t, Config{})
		n.TookOver = x.tookOver
		n.answer = func(req *gulmv1.LoginRequest, _ *gulmv1.KnownWatchdog) error {
			checktest.Equal(t, "withdrawal that ends", req.GetEndsWithdrawal(), x.known.GetWithdrawal())
			return nil
		}
		n.paused.Store(true) // there is no watchdog to pause
		checktest.Err(t, n.Start(t.Context(), x.known, n.Session), nil)
		n.wantTold(fmt.Sprintf("with %+v", x), x.told)
	}
}

func TestStart_WithdrawsOtherSessionsOnlyIfTheDeviceIsUseless(t *testing.T) {
	busy := errors.New("another process has it open")
	for _, x := range []struct {
		why, err error
		told     string
	}{{ErrNoWatchdog, nil, "WITHDRAWN"}, {busy, busy, ""}} {
		n := newNode(t, Config{Path: "fake", Arm: func(string, time.Duration) (Device, time.Duration, error) { return nil, 0, x.why }})
		checktest.Err(t, n.Start(t.Context(), nil, n.Session), x.err)
		n.wantTold(fmt.Sprint("after ", x.why), x.told)
	}
}

func TestStart_PromisesIfThePauseHasJustEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, (&fakeDevice{}).config(""))
		n.answer = func(req *gulmv1.LoginRequest, _ *gulmv1.KnownWatchdog) error {
			if req.GetWatchdogMs() == 0 {
				return gulmerr.ErrNotPending
			}
			return nil
		}
		n.paused.Store(true)
		checktest.Err(t, n.Start(t.Context(), nil, n.Session), nil)
		n.wantTold("at the start", "PAUSING ALWAYS")
		n.mu.Lock()
		n.answer = func(*gulmv1.LoginRequest, *gulmv1.KnownWatchdog) error { return nil }
		n.mu.Unlock()
		n.wantToldSoon("if the next pause has begun", "PAUSING PAUSED")
	})
}

func TestPromise_FollowsMastersAndPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, (&fakeDevice{}).config(""))
		checktest.Err(t, n.Start(t.Context(), nil, n.Session), nil)
		n.term.Add(1)
		time.Sleep(firstLook + 1)
		n.wantTold("to the first two masters", "ALWAYS ALWAYS")
		n.term.Add(1)
		time.Sleep(2 * firstLook)
		n.wantTold("to the third", "ALWAYS")

		n.hears(true)
		n.wantToldSoon("in a pause", "PAUSING PAUSED")
		n.Note(&gulmv1.SessionReply{})
		checktest.Equal(t, "paused after a message that is no acknowledgement", n.paused.Load(), true)

		n.hears(false)
		n.wantToldSoon("after old news of a resume", "")
		n.prove()
		n.wantToldSoon("after a recent acknowledgement", "ALWAYS")

		n.hears(true)
		n.wantToldSoon("in the second pause", "PAUSING PAUSED")
		n.pauseChanged <- struct{}{}
		n.wantToldSoon("after a resume and the next pause", "PAUSING PAUSED")
	})
}

func TestPromise_IsNotSentForADisarmedWatchdog(t *testing.T) {
	for final, want := range map[bool]error{false: nil, true: live.ErrClosed} {
		n := newNode(t, Config{})
		n.withdrawal.active, n.withdrawal.final = true, final
		_, err := n.announce(t.Context(), promiseOf(time.Second, false))
		checktest.Err(t, err, want)
		checktest.Equal(t, "sent", len(n.uses) > 0, !final)
	}
}

func TestPromise_IsRecordedOnlyIfAllHasWorked(t *testing.T) {
	for _, x := range []struct {
		withdrawal       uint64
		closed, recorded bool
	}{{0, false, true}, {1, false, false}, {0, true, false}} {
		n := newNode(t, Config{Path: "fake", RunDir: t.TempDir(), Holds: func() bool { return false }})
		n.answer = func(_ *gulmv1.LoginRequest, known *gulmv1.KnownWatchdog) error {
			known.Withdrawal = x.withdrawal
			return nil
		}
		n.idle.closed = x.closed
		checktest.Equal(t, fmt.Sprintf("recorded with %+v", x), n.repeatPromise(promiseOf(time.Second, true)), x.recorded)
	}
}

// pinnedAt20s is the reply to the takeover of a session whose watchdog of 10 s is pinned.
func pinnedAt20s() *gulmv1.KnownWatchdog {
	return &gulmv1.KnownWatchdog{WatchdogMs: 20_000, PinnedMs: 20_000}
}

func TestStart_FeedsADeviceBeyondThePinOnlyOnceThatIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeDevice{}
		n := newNode(t, d.config(""))
		n.prove()
		back := time.Now().Add(10 * time.Second)
		n.answer = func(*gulmv1.LoginRequest, *gulmv1.KnownWatchdog) error {
			if time.Now().After(back) {
				return nil
			}
			checktest.Equal(t, "fed while refused", d.fed.Load(), false)
			return gulmerr.ErrWatchdogPinned
		}
		checktest.Err(t, n.Start(t.Context(), pinnedAt20s(), n.Session), nil)
		synctest.Wait()
		checktest.Equal(t, "fed", d.fed.Load(), true)
	})
}

func TestStart_ArmsWithThePinnedTimeoutIfItCannotWithdraw(t *testing.T) {
	d := &fakeDevice{}
	n := newNode(t, Config{Path: "fake", Timeout: time.Second, Arm: func(_ string, timeout time.Duration) (Device, time.Duration, error) {
		if timeout != 10*time.Second {
			return d, 0, errors.New("its pretimeout is too long")
		}
		return d, timeout, nil
	}})
	n.TookOver = true
	n.answer = func(req *gulmv1.LoginRequest, _ *gulmv1.KnownWatchdog) error {
		if req.GetWatchdogMs() != 20_000 {
			return gulmerr.ErrWatchdogPinned
		}
		return nil
	}
	checktest.Err(t, n.Start(t.Context(), pinnedAt20s(), n.Session), nil)
	checktest.Equal(t, "armed", n.Armed() && !d.disarmed.Load(), true)
	checktest.Err(t, n.Alarm().Err, nil)
}

func TestTimeout_StaysWithinThePin(t *testing.T) {
	for known, want := range map[int64]time.Duration{0: 10 * time.Second, 10_000: 5 * time.Second, 60_000: 10 * time.Second} {
		n := newNode(t, Config{Timeout: time.Minute})
		got, _, err := n.agreeOnTimeout(t.Context(), &gulmv1.KnownWatchdog{WatchdogMs: known, PinnedMs: 20_000}, false)
		checktest.Err(t, err, nil)
		checktest.Equal(t, fmt.Sprint("timeout after ", known), got, want)
	}
}
