package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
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
	for only, files := range map[bool]int{false: 1, true: 0} {
		ctx, j := Begin(t.Context(), (&fakeDaemon{}).session(t), &fakeLock{}, Terms{Only: only})
		cmd := j.Command(ctx, "true")
		checktest.Err(t, cmd.Run(), nil)
		checktest.Equal(t, fmt.Sprint("files with Only ", only), len(cmd.ExtraFiles), files)
	}
}

func TestCommand_StartsOnlyWithItsProtection(t *testing.T) {
	const started, dropped = "AddJob1 JobStarted", "AddJob1 DropJob1"
	for name, x := range map[string]struct {
		old, unguarded, direct bool
		lock                   fakeLock
		terms                  Terms
		err                    error
		calls                  string
	}{
		"plain":              {unguarded: true, calls: started},
		"maximum run time":   {terms: Terms{MaxTime: time.Hour}, calls: started},
		"lease":              {terms: Terms{Lease: time.Hour}, calls: started},
		"lease, no guard":    {terms: Terms{Lease: time.Hour}, unguarded: true, err: gulmerr.ErrVersion, calls: dropped},
		"old daemon":         {old: true, err: gulmerr.ErrVersion, calls: dropped},
		"no daemon":          {direct: true, err: gulmerr.ErrInvalid},
		"lock in doubt":      {lock: fakeLock{err: live.ErrLost}, err: live.ErrLost, calls: dropped},
		"released meanwhile": {lock: fakeLock{err: gulmerr.ErrNotHeld}, err: gulmerr.ErrNotHeld, calls: dropped},
		"released lock":      {lock: fakeLock{released: true}, err: gulmerr.ErrNotHeld},
	} {
		t.Run(name, func(t *testing.T) {
			d := &fakeDaemon{old: x.old, unguarded: x.unguarded}
			s := d.session(t)
			s.Local = !x.direct
			ctx, j := Begin(t.Context(), s, &x.lock, x.terms)
			cmd := j.Command(ctx, "true")
			checktest.Err(t, cmd.Run(), x.err)
			checktest.Equal(t, "started", cmd.Process != nil, x.err == nil)
			checktest.Equal(t, "calls", d.called(), x.calls)
		})
	}
}

// The test runs again as process 1 of a PID namespace, with the /proc of the outer one.
func TestCommand_IsLeftToTheDaemonWithoutProc(t *testing.T) {
	if _, err := jobtree.Self(); err != nil {
		d := &fakeDaemon{}
		ctx, j := Begin(t.Context(), d.session(t), &fakeLock{}, Terms{MaxTime: time.Hour})
		checktest.Err(t, j.Command(ctx, "true").Run(), nil)
		checktest.Equal(t, "calls", d.called(), "AddJob1 JobStarted")
		checktest.Equal(t, "why the daemon must move it", d.jobs[0].GetNoCgroup(), err.Error())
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

// The node daemon does not answer, and the caller's own Cancel ends the parent by which the child can be found.
func TestCommand_KillsItsDescendantsAloneUnlessOnlyItCounts(t *testing.T) {
	for _, x := range []struct{ only, ownCancel bool }{{false, false}, {false, true}, {true, false}} {
		ctx, cancel := context.WithCancel(t.Context())
		ctx, j := Begin(ctx, (&fakeDaemon{rejects: "KillJob"}).session(t), &fakeLock{}, Terms{Only: x.only})
		cmd := j.Command(ctx, "sh", "-c", "exec 4<&0; { echo; read line <&4; echo alive; } & wait")
		if x.ownCancel {
			cmd.Cancel = func() error { return cmd.Process.Kill() }
		}
		input, output := newPipe(t), newPipe(t)
		cmd.Stdin, cmd.Stdout = input.read, output.write
		checktest.Err(t, errors.Join(cmd.Start(), output.write.Close()), nil)
		_, err := output.read.Read(make([]byte, 1))
		checktest.Err(t, err, nil)
		cancel()
		_ = cmd.Wait()
		<-j.commands()[0].reaped
		checktest.Err(t, input.write.Close(), nil)
		said, _ := io.ReadAll(output.read)
		checktest.Equal(t, fmt.Sprintf("the child survives with %+v", x), len(said) > 0, x.only)
	}
}

type pipe struct{ read, write *os.File }

func newPipe(t *testing.T) pipe {
	t.Helper()
	read, write, err := os.Pipe()
	checktest.Err(t, err, nil)
	t.Cleanup(func() { _, _ = read.Close(), write.Close() })
	return pipe{read, write}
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

// Nothing kills the command until Start has returned, and the node daemon does not know it yet.
func TestCommand_LossEndsTheWaitForTheDaemon(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	var first sync.Once
	d := &fakeDaemon{onCall: func(asking context.Context, call string) error {
		if call == "JobStarted" {
			first.Do(func() {
				cancel(live.ErrLost)
				checktest.Err(t, asking.Err(), context.Canceled)
			})
		}
		return nil
	}}
	ctx, j := Begin(ctx, d.session(t), &fakeLock{}, Terms{})
	if err := j.Command(ctx, "sleep", "600").Run(); err == nil {
		t.Error("the command was not killed")
	}
}

// The PID may be that of another child by then, which the node daemon would take for the command.
func TestCommand_IsNotReportedAfterItsWait(t *testing.T) {
	d := &fakeDaemon{}
	ctx, j := Begin(t.Context(), d.session(t), &fakeLock{}, Terms{})
	checktest.Err(t, j.Command(ctx, "true").Run(), nil)
	checktest.Err(t, j.commands()[0].tellRoot(ctx, time.Minute), nil)
	checktest.Equal(t, "calls", d.called(), "AddJob1 JobStarted")
}

// The command has no cgroup, as in a development cluster, or in a container before the node daemon has moved it.
func TestCheckUnlock_CoversAnOrphanOutsideACgroup(t *testing.T) {
	s, l, input := (&fakeDaemon{}).session(t), &fakeLock{}, newPipe(t)
	ctx, j := Begin(t.Context(), s, l, Terms{})
	cmd := j.Command(ctx, "sh", "-c", "exec 4<&0; read line <&4 &")
	cmd.Stdin = input.read
	checktest.Err(t, cmd.Run(), nil)
	checktest.Err(t, s.CheckUnlock(l), gulmerr.ErrBusy)
	checktest.Err(t, input.write.Close(), nil)
	proctest.Eventually(t, func() string {
		if err := s.CheckUnlock(l); err != nil {
			return err.Error()
		}
		return ""
	})
}
