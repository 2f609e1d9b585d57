//go:build e2e

package job

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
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

// outlastsExec reports whether this process has a file open that an exec would not close.
func outlastsExec(path string) bool {
	links, _ := filepath.Glob("/proc/self/fd/*")
	return slices.ContainsFunc(links, func(link string) bool {
		target, _ := os.Readlink(link)
		fd, _ := strconv.Atoi(filepath.Base(link))
		flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		return target == path && flags&unix.FD_CLOEXEC == 0
	})
}

func TestBecome_NeedsTheDaemon(t *testing.T) {
	for _, only := range []bool{false, true} {
		s := (&fakeDaemon{}).session(t)
		_, j := Begin(t.Context(), &Session{Log: s.Log, Family: NewFamily(s.LoginID, s.Log)}, &fakeLock{}, Terms{Only: only})
		_, _, err := j.Become(t.Context(), nil)
		checktest.Err(t, err, gulmerr.ErrInvalid)
	}
}

func TestBecome_HasOneSessionIfThatEnforcesTheLease(t *testing.T) {
	for _, x := range []struct {
		old   bool
		terms Terms
	}{{false, Terms{Lease: time.Minute}}, {true, Terms{}}, {true, Terms{Lease: time.Minute, LoginHasLease: true}}} {
		d := &fakeDaemon{old: x.old}
		_, j := Begin(t.Context(), d.session(t), &fakeLock{}, x.terms)
		_, undo, err := j.Become(t.Context(), nil)
		checktest.Err(t, err, nil)
		undo()
		checktest.Equal(t, fmt.Sprintf("calls for %+v", x), d.called(), "AddJob1 DropJob1")
	}
}

func TestBecome_GivesAnOldDaemonALoginWithTheLease(t *testing.T) {
	var earlier []byte
	for _, only := range []bool{false, true} {
		d := &fakeDaemon{old: true}
		s := d.session(t)
		_, j := Begin(t.Context(), s, &fakeLock{}, Terms{Lease: time.Minute, Only: only})
		_, undo, err := j.Become(t.Context(), nil)
		checktest.Err(t, err, nil)
		checktest.Equal(t, "calls", d.called(), "AddJob1 DropJob1 Login AddJob2")
		checktest.Equal(t, "lease", d.login.GetProgram().GetLeaseMs(), 60_000)
		id := d.login.GetLoginId()
		if logins := d.jobs[1].GetOuterLoginIds(); len(id) != len(s.LoginID) || bytes.Equal(id, earlier) || len(logins) != 1 || !bytes.Equal(logins[0], id) {
			t.Errorf("login %x after %x, and the job belongs to %x", id, earlier, logins)
		}
		earlier = id
		checktest.Equal(t, "the command gets its descriptor", outlastsExec(d.familyPath(id)), !only)

		undo()
		checktest.Equal(t, "calls", d.called(), "AddJob1 DropJob1 Login AddJob2 DropJob2 Logout")
		checktest.Equal(t, "its descriptor is left", outlastsExec(d.familyPath(id)), false)
	}
}

func TestBecome_FailsWithoutTheLoginWithTheLease(t *testing.T) {
	for _, x := range []struct {
		daemon *fakeDaemon
		err    error
		calls  string
	}{
		{&fakeDaemon{old: true, rejects: "Login"}, gulmerr.ErrPermission, "AddJob1 DropJob1 Login Logout"},
		{&fakeDaemon{old: true, withoutFamily: true}, os.ErrNotExist, "AddJob1 DropJob1 Login Logout"},
		{&fakeDaemon{old: true, rejects: "AddJob2"}, gulmerr.ErrPermission, "AddJob1 DropJob1 Login AddJob2 Logout"},
	} {
		_, j := Begin(t.Context(), x.daemon.session(t), &fakeLock{}, Terms{Lease: time.Minute})
		_, _, err := j.Become(t.Context(), nil)
		checktest.Err(t, err, x.err)
		checktest.Equal(t, "calls", x.daemon.called(), x.calls)
	}
}

// A daemon of release 0.4.0 ignores the request for the parent, and waits for a command.
func TestAddParent_NeedsADaemonThatTracksIt(t *testing.T) {
	d := &fakeDaemon{}
	ctx, j := Begin(t.Context(), d.session(t), &fakeLock{}, Terms{})
	checktest.Err(t, j.AddParent(ctx), gulmerr.ErrVersion)
	checktest.Equal(t, "calls", d.called(), "AddJob1 DropJob1")
}

func TestAddParent_MakesTheLogoutWaitForTheJobs(t *testing.T) {
	for tracks, want := range map[bool]error{true: nil, false: gulmerr.ErrVersion} {
		s := (&fakeDaemon{tracksParent: tracks}).session(t)
		ctx, j := Begin(t.Context(), s, &fakeLock{}, Terms{})
		checktest.Err(t, j.AddParent(ctx), want)
		j.End(t.Context(), func() {})
		checktest.Equal(t, "the logout waits", s.awaited.Load(), tracks)
	}
}
