//go:build e2e

package proc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/tap"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/gulmerr"
)

const defaultSessions, unitFiles = 1024, 65536

func newLedger(files int) *Ledger { return NewQuota(defaultSessions, func() int { return files }) }

// leak takes a kind until it is refused.
func leak(l *Ledger, p QuotaProcess, k Kind) (releases []func()) {
	for {
		release, err := l.Take(p, k)
		if err != nil {
			return releases
		}
		releases = append(releases, release)
	}
}

// exhaust lets new processes of a user leak until one gets nothing.
func exhaust(l *Ledger, uid int, k Kind) (taken int) {
	for pid := 1 << 20; ; pid++ {
		more := len(leak(l, QuotaProcess{PID: pid, UID: uid}, k))
		if taken += more; more == 0 {
			return taken
		}
	}
}

// logIn does what the start of an application does, and returns the end of its connection.
func logIn(t *testing.T, l *Ledger, p QuotaProcess) (disconnect func()) {
	t.Helper()
	var releases []func()
	for _, k := range []Kind{Connections, Calls, Sessions} {
		release, err := l.Take(p, k)
		if err != nil {
			t.Fatalf("%+v: %v", p, err)
		}
		releases = append(releases, release)
	}
	return releases[0]
}

func TestLeak_StopsOnlyItsProcess(t *testing.T) {
	for _, files := range []int{256, 4096, unitFiles} {
		for _, k := range []Kind{Connections, Calls, Watches} {
			for _, uid := range []int{0, 1000} {
				l, leaker := newLedger(files), QuotaProcess{PID: 1, UID: uid}
				releases := leak(l, leaker, k)
				if n := len(releases); n > minShare/2 || files == unitFiles && n != minShare/2 {
					t.Errorf("%d files: user %d gets %d %v", files, uid, n, k)
				}
				if _, err := l.Take(leaker, k); !errors.Is(err, gulmerr.ErrLimit) {
					t.Errorf("refusal: %v", err)
				}
				for i, other := range []int{uid, 0, 1001} {
					logIn(t, l, QuotaProcess{PID: 2 + i, UID: other})
				}
				for _, release := range releases {
					release()
					release()
				}
				logIn(t, l, leaker)
			}
		}
	}
}

func TestUsers_LeaveTheReserveAndRoomForRoot(t *testing.T) {
	for _, files := range []int{256, 4096, unitFiles} {
		for k, cost := range map[Kind]int{Connections: 1, Sessions: sessionFiles} {
			l, taken := newLedger(files), 0
			for uid := 1; uid < 100; uid++ {
				taken += cost * exhaust(l, uid, k)
				if uid == 1 {
					logIn(t, l, QuotaProcess{PID: 1, UID: 1000})
				}
			}
			logIn(t, l, QuotaProcess{PID: 2})
			if taken += cost * exhaust(l, 0, k); taken > files-reserve(files) {
				t.Errorf("%v take %d of %d files", k, taken, files)
			}
		}
	}
}

func TestHolder_ComesBackWhenEverythingIsTaken(t *testing.T) {
	l, holder := newLedger(4096), QuotaProcess{PID: 1, UID: 1000}
	logIn(t, l, holder)()
	for _, k := range []Kind{Connections, Calls, Watches} {
		for _, uid := range []int{holder.UID, 1001, 1002, 0} {
			exhaust(l, uid, k)
		}
		if len(leak(l, holder, k)) == 0 {
			t.Errorf("it gets no %v", k)
		}
		if _, err := l.Take(holder, k); !errors.Is(err, gulmerr.ErrUnavailable) {
			t.Errorf("more %v: %v, want an error after which it tries again", k, err)
		}
	}
}

func TestHolder_StartsCommandsWhenItsUserHasNoShareLeft(t *testing.T) {
	l, holder := newLedger(unitFiles), QuotaProcess{PID: 1, UID: 1000}
	logIn(t, l, holder)
	if got := exhaust(l, holder.UID, Connections); got != minShare {
		t.Errorf("the user gets %d connections", got)
	}
	if got := len(leak(l, holder, Connections)); got != spareConnections {
		t.Errorf("the holder gets %d more", got)
	}
}

// Linux starts init with a hard limit of 4,096.
func TestUser_GetsAllItsSessions(t *testing.T) {
	for _, files := range []int{4096, unitFiles} {
		for name, pid := range map[string]func(int) int{"jobs": func(i int) int { return i }, "one application": func(int) int { return 1 }} {
			t.Run(name, func(t *testing.T) {
				l := newLedger(files)
				for i := range defaultSessions {
					logIn(t, l, QuotaProcess{PID: pid(i), UID: 1000})
				}
			})
		}
	}
}

func TestTakeover_CountsSessionsBeyondTheLimit(t *testing.T) {
	l := newLedger(256)
	for pid := range 200 {
		defer l.CountSession(QuotaProcess{PID: pid, UID: 1000})()
	}
	for pid := range 201 {
		if _, err := l.Take(QuotaProcess{PID: pid, UID: 1000}, Connections); (err == nil) != (pid < 200) {
			t.Errorf("process %d: %v", pid, err)
		}
	}
}

func TestComplaints_NameTheLargestProcessWhileItLeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, leaker := newLedger(unitFiles), QuotaProcess{PID: 7, UID: 1000}
		disconnect, err := l.Take(QuotaProcess{PID: 6, UID: leaker.UID}, Connections)
		if got := l.Complaints(); err != nil || len(got) > 0 {
			t.Fatalf("before the leak: %v, %v", got, err)
		}
		want := Complaint{Kind: Connections, Since: time.Now(), Count: minShare/2 + 1, Largest: leaker, LargestCount: minShare / 2}
		releases := leak(l, leaker, Connections)
		time.Sleep(time.Hour)
		if got := l.Complaints(); len(got) != 1 || got[0] != want || len(l.Refused) == 0 {
			t.Errorf("got %+v, want %+v", got, want)
		}
		for _, release := range append(releases, disconnect) {
			release()
		}
		if got := l.Complaints(); len(got)+len(l.users)+l.files > 0 {
			t.Errorf("after the leak: %v, users %v, %d files", got, l.users, l.files)
		}
	})
}

func TestContainer_LeavesRoomForRoot(t *testing.T) {
	for _, files := range []int{256, unitFiles} {
		for _, k := range []Kind{Sessions, Connections, Calls} {
			l := newLedger(files)
			for pid := 2; len(leak(l, QuotaProcess{PID: pid, Lockspace: "jobs"}, k)) > 0; {
				pid++
			}
			logIn(t, l, QuotaProcess{PID: 1})
		}
	}
}

func TestComplaints_ShowWhatOthersCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(unitFiles)
		l.NoteRefusal(jobtree.User{UID: 7}, Leases, 1000)
		want := Complaint{Kind: Leases, Since: time.Now(), Count: 1000, Largest: QuotaProcess{UID: 7}}
		if got := l.Complaints(); len(got) != 1 || got[0] != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		time.Sleep(linger)
		if got := l.Complaints(); len(got) > 0 {
			t.Errorf("later: %+v", got)
		}
	})
}

func TestCall_CountsUntilItsHandlerHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, p := newLedger(unitFiles), QuotaProcess{PID: 1, UID: 1000}
		admit := func() (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(t.Context())
			ctx, err := l.Admit(ctx, p, &tap.Info{})
			if err != nil {
				t.Fatal(err)
			}
			return ctx, cancel
		}
		want := func(when string, calls int) {
			synctest.Wait()
			l.mu.Lock()
			defer l.mu.Unlock()
			if got := l.userOf(p).extra[Calls]; got != calls {
				t.Errorf("%s: %d calls count, want %d", when, got, calls)
			}
		}
		ctx, cancel := admit()
		err := Handle(ctx, func() error {
			cancel()
			want("after the cancellation", 1)
			return nil
		})
		want("after the handler", 0)

		ctx, cancel = admit()
		if err := errors.Join(err, Handle(ctx, func() error { return nil })); err != nil {
			t.Error(err)
		}
		want("while the reply is sent", 1)
		cancel()
		want("after the reply", 0)

		ctx, cancel = admit()
		cancel()
		want("without a handler", 0)
		if Handle(ctx, func() error { return nil }) == nil {
			t.Error("a handler runs uncounted")
		}
	})
}

func TestRefusedConnection_DisplacesTheOldest(t *testing.T) {
	const files = 1024
	l, most := newLedger(files), reserve(files)/explainedPart
	var all []*conn
	refuse := func(pid int) *conn {
		all = append(all, &conn{process: QuotaProcess{PID: pid, UID: 1000}})
		return l.turnAway(all[len(all)-1])
	}
	for pid := range most {
		if refuse(pid) != nil {
			t.Fatalf("only %d of one user stay open", pid)
		}
	}
	if refuse(7) != all[0] || refuse(7) != all[7] || len(l.turnedAway) != most {
		t.Errorf("others were displaced, or not %d but %d stay open", most, len(l.turnedAway))
	}
	for _, c := range all {
		c.release()
	}
	if len(l.turnedAway) > 0 {
		t.Errorf("%d count after their end", len(l.turnedAway))
	}
}
