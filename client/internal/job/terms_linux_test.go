package job

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

func TestJobs_ShortestMaxTimeCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, limits := range [][2]time.Duration{{time.Minute, time.Hour}, {time.Hour, time.Minute}, {0, time.Minute}, {time.Minute, 0}} {
			ctx, _ := Begin(t.Context(), &Session{}, &fakeLock{}, Terms{MaxTime: limits[0]})
			_, j := Begin(ctx, &Session{}, &fakeLock{}, Terms{MaxTime: limits[1]})
			for _, want := range []int64{60_000, 20_000, 1} {
				req := &gulmv1.AddJobRequest{}
				j.describe(req)
				checktest.Equal(t, fmt.Sprint("milliseconds for ", limits), req.GetMaxTimeMs(), want)
				time.Sleep(40 * time.Second)
			}
		}
	})
}

func TestJobs_KeepEnclosingLocks(t *testing.T) {
	for _, x := range []struct {
		local, outerOnly, only bool
		kept                   int
	}{{true, false, false, 1}, {true, false, true, 1}, {true, true, true, 1}, {true, true, false, 0}, {false, false, false, 0}} {
		ctx, _ := Begin(t.Context(), &Session{Local: x.local}, &fakeLock{}, Terms{Only: x.outerOnly})
		_, j := Begin(ctx, &Session{Local: true}, &fakeLock{}, Terms{Only: x.only})
		req := &gulmv1.AddJobRequest{}
		j.describe(req)
		checktest.Equal(t, fmt.Sprintf("enclosing sessions for %+v", x), len(req.GetOuterLoginIds()), x.kept)
	}
}

func TestBecome_NeedsTheDaemon(t *testing.T) {
	for _, only := range []bool{false, true} {
		s := (&fakeDaemon{}).session(t)
		_, j := Begin(t.Context(), &Session{Log: s.Log, Family: NewFamily(s.LoginID, s.Log)}, &fakeLock{}, Terms{Only: only})
		_, err := j.Become(t.Context())
		checktest.Err(t, err, gulmerr.ErrInvalid)
	}
}

func TestBecome_RejectsADaemonThatEnforcesNoTerms(t *testing.T) {
	for old, want := range map[bool]error{true: gulmerr.ErrVersion, false: nil} {
		d := &fakeDaemon{old: old}
		_, j := Begin(t.Context(), d.session(t), &fakeLock{}, Terms{})
		undo, err := j.Become(t.Context())
		checktest.Err(t, err, want)
		if err == nil {
			undo()
		}
		checktest.Equal(t, "calls", d.called(), "AddJob1 DropJob1")
	}
}

func TestAddFunction_NeedsAGuardAndAValidLock(t *testing.T) {
	for _, x := range []struct {
		unguarded  bool
		valid, err error
		calls      string
	}{
		{calls: "AddJob1"},
		{unguarded: true, err: gulmerr.ErrVersion, calls: "AddJob1 DropJob1"},
		{valid: live.ErrLost, err: live.ErrLost, calls: "AddJob1"},
	} {
		d := &fakeDaemon{unguarded: x.unguarded}
		ctx, _ := Begin(t.Context(), &Session{Local: true}, &fakeLock{}, Terms{Lease: time.Second, MaxTime: time.Second})
		s := d.session(t)
		ctx, j := Begin(ctx, s, &fakeLock{err: x.valid}, Terms{Lease: time.Minute, MaxTime: time.Hour})
		isInFunction := func() bool {
			lock := unix.Flock_t{Type: unix.F_WRLCK, Start: names.FunctionByte, Len: 1}
			checktest.Err(t, unix.FcntlFlock(s.Family.File().Fd(), unix.F_OFD_GETLK, &lock), nil)
			return lock.Type != unix.F_UNLCK
		}
		returned, err := j.AddFunction(ctx)
		checktest.Err(t, err, x.err)
		checktest.Equal(t, "in its function", isInFunction(), err == nil)
		if err == nil {
			returned()
			checktest.Equal(t, "in its function after the return", isInFunction(), false)
		}
		checktest.Equal(t, "calls", d.called(), x.calls)
		if req := d.jobs[0]; !req.GetFunction() || req.GetLeaseMs() != 60_000 || req.GetMaxTimeMs() != 0 || len(req.GetOuterLoginIds()) > 0 {
			t.Errorf("the request has more or less than its own lease: %v", req)
		}
	}
}
