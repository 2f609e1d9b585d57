package job

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
)

func TestCommand_InheritsTheDescriptorUnlessTheDaemonTracksItAlone(t *testing.T) {
	for _, x := range []struct {
		only, local bool
		files       int
	}{{false, true, 1}, {false, false, 1}, {true, false, 1}, {true, true, 0}} {
		s := (&fakeDaemon{}).session(t)
		s.Local = x.local
		ctx, j := Begin(t.Context(), s, &fakeLock{}, Terms{Only: x.only})
		cmd := j.Command(ctx, "true")
		checktest.Err(t, cmd.Run(), nil)
		checktest.Equal(t, fmt.Sprintf("files for %+v", x), len(cmd.ExtraFiles), x.files)
	}
}

func TestCommand_LeavesNoJobIfTheLockIsInDoubt(t *testing.T) {
	for local, calls := range map[bool]string{true: "AddJob1 DropJob1", false: ""} {
		d := &fakeDaemon{}
		s := d.session(t)
		s.Local = local
		ctx, j := Begin(t.Context(), s, &fakeLock{err: live.ErrLost}, Terms{})
		cmd := j.Command(ctx, "true")
		checktest.Err(t, cmd.Run(), live.ErrLost)
		checktest.Equal(t, "calls", d.called(), calls)
		checktest.Equal(t, "variables", len(cmd.Env), 0)
	}
}

func TestCommand_StartsOnlyIfItsMaxTimeIsEnforced(t *testing.T) {
	for name, x := range map[string]struct {
		old, direct, released bool
		err                   error
		calls                 string
	}{
		"enforced":      {calls: "AddJob1 JobStarted"},
		"released lock": {released: true, err: gulmerr.ErrInvalid},
		"no daemon":     {direct: true, err: gulmerr.ErrInvalid},
		"old daemon":    {old: true, err: gulmerr.ErrVersion, calls: "AddJob1 DropJob1"},
	} {
		t.Run(name, func(t *testing.T) {
			d := &fakeDaemon{old: x.old}
			s := d.session(t)
			s.Local = !x.direct
			ctx, j := Begin(t.Context(), s, &fakeLock{released: x.released}, Terms{MaxTime: time.Hour})
			checktest.Err(t, j.Command(ctx, "true").Run(), x.err)
			checktest.Equal(t, "calls", d.called(), x.calls)
		})
	}
}

// The test runs again as process 1 of a PID namespace, with the /proc of the outer one.
func TestCommand_MaxTimeNeedsProc(t *testing.T) {
	if _, err := jobtree.Self(); err != nil {
		for limit, want := range map[time.Duration]error{0: nil, time.Hour: gulmerr.ErrInvalid} {
			ctx, j := Begin(t.Context(), (&fakeDaemon{}).session(t), &fakeLock{}, Terms{MaxTime: limit})
			checktest.Err(t, j.Command(ctx, "true").Run(), want)
		}
		return
	}
	var out strings.Builder
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v: %s", err, &out)
	}
}

// A job under a lease that this process ends by itself has not done its work, so no minimum hold time may follow.
func TestCommand_EndsAloneOnlyWithoutTheDaemon(t *testing.T) {
	for _, call := range []string{"KillJob", "DoomJob"} {
		for _, rejects := range []string{"", call} {
			d := &fakeDaemon{rejects: rejects}
			s := d.session(t)
			ctx, cancel := context.WithCancelCause(t.Context())
			ctx, j := Begin(ctx, s, &fakeLock{}, Terms{Lease: time.Minute})
			cmd := j.Command(ctx, "sleep", "600")
			if call == "DoomJob" {
				cmd.Cancel = func() error { return cmd.Process.Kill() }
			}
			checktest.Err(t, cmd.Start(), nil)
			cancel(live.ErrLost)
			if err := cmd.Wait(); err == nil || !strings.Contains(d.called(), call) || s.CancelsHold() != (rejects != "") {
				t.Errorf("%s, rejected %q: %v after %s; the hold is cancelled: %v", call, rejects, err, d.called(), s.CancelsHold())
			}
		}
	}
}

func TestJobs_OnlyADoubtStopsACommand(t *testing.T) {
	for _, x := range []struct {
		valid                    error
		loggedOut, starts, doubt bool
	}{
		{valid: nil, starts: true},
		{valid: gulmerr.ErrNotHeld, starts: true},
		{valid: live.ErrClosed, loggedOut: true, starts: true},
		{valid: live.ErrClosed},
		{valid: live.ErrLost, doubt: true},
	} {
		s := &Session{}
		s.loggedOut.Store(x.loggedOut)
		_, j := Begin(t.Context(), s, &fakeLock{err: x.valid}, Terms{})
		checktest.Equal(t, fmt.Sprintf("starts with %+v", x), j.checkLocks() == nil, x.starts)
		checktest.Equal(t, fmt.Sprintf("doubt with %+v", x), j.isDoubt(context.Canceled), x.doubt)
		checktest.Equal(t, "doubt after a loss", j.isDoubt(live.ErrLost), true)
	}
}

// Without them this process would take a holder of the descriptor for a daemon, or kill what the command has left behind.
func TestJobs_OwnViewHasTheTerms(t *testing.T) {
	s := &Session{LoginID: []byte("login")}
	_, j := Begin(t.Context(), s, &fakeLock{}, Terms{Only: true})
	tree, err := j.newTree(jobtree.Process{}, &exec.Cmd{})
	if err != nil {
		t.Fatal(err)
	}
	checktest.Equal(t, "only the command", tree.Only, true)
	checktest.Equal(t, "descriptor", tree.Descriptor, "/"+hex.EncodeToString(s.LoginID))
}

// /proc may not show the command, as with the mount option hidepid and sudo.
func TestEnd_TakesNoUnknownCommandForExited(t *testing.T) {
	for seconds, killed := range map[string]bool{"600": true, "0": false} {
		d := &fakeDaemon{}
		ctx, cancel := context.WithCancel(t.Context())
		ctx, j := Begin(ctx, d.session(t), &fakeLock{}, Terms{})
		cmd := j.Command(ctx, "sleep", seconds)
		checktest.Err(t, cmd.Start(), nil)
		if !killed {
			checktest.Err(t, cmd.Wait(), nil)
		}
		for c := range j.started {
			c.root = jobtree.Process{}
			checktest.Equal(t, "exited", c.hasExited(), !killed)
		}
		j.End(t.Context(), cancel)
		_ = cmd.Wait()
		checktest.Equal(t, "killed", strings.Contains(d.called(), "KillJob"), killed)
	}
}

func TestCheckUnlock_CoversTheLocksThatACommandKeeps(t *testing.T) {
	outer, inner := (&fakeDaemon{}).session(t), (&fakeDaemon{}).session(t)
	outerLock, innerLock := &fakeLock{}, &fakeLock{}
	ctx, _ := Begin(t.Context(), outer, outerLock, Terms{})
	ctx, j := Begin(ctx, inner, innerLock, Terms{})
	cmd := j.Command(ctx, "sleep", "600")
	checktest.Err(t, cmd.Start(), nil)
	checktest.Err(t, outer.CheckUnlock(outerLock), gulmerr.ErrBusy)
	checktest.Err(t, inner.CheckUnlock(&fakeLock{}), nil)
	checktest.Err(t, cmd.Process.Kill(), nil)
	_ = cmd.Wait()
	checktest.Err(t, outer.CheckUnlock(outerLock), nil)
	checktest.Err(t, inner.CheckUnlock(innerLock), nil)
}
