package programs

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// endingKernel is a kernel on which every process ends in a moment.
type endingKernel struct {
	realKernel
	shutsDown bool
}

func (endingKernel) AwaitEnd(context.Context, proc.Process) (proc.Exit, error) {
	time.Sleep(time.Millisecond)
	return "", nil
}

func (k endingKernel) ShutsDown() bool { return k.shutsDown }

// TestShutdown_KilledAgentFailsNoMachine: a shutdown ends all programs, and some of them do not log out. The
// machine goes on to shut down for longer than its expiry time.
func TestShutdown_KilledAgentFailsNoMachine(t *testing.T) {
	for shutsDown, fails := range map[bool]bool{false: true, true: false} {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			p, err := Open(dir, willingServers{}, endingKernel{shutsDown: shutsDown}, jobs.CgroupsOff, quiet)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			agent := &gulmv1.LoginRequest{LoginId: make([]byte, 16), Process: "agent", Program: &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.FenceNode)}}
			r, err := p.Add(Caller{Process: proc.Process{UID: os.Getuid()}}, agent, Request{}, DaemonSession{})
			if err == nil {
				err = p.loggedIn(r, &gulmv1.LoginReply{Session: 1})
			}
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if err := p.Failure(); (err != nil) != fails {
				t.Errorf("shutdown %v: %v", shutsDown, err)
			}
		})
	}
}

// restartedKernel is that of a node whose last heartbeat was acknowledged some time ago.
type restartedKernel struct {
	endingKernel
	silence time.Duration
	known   bool
}

func (k restartedKernel) Silence(string) (uint64, time.Duration, bool) { return 0, k.silence, k.known }

func TestAwaitExpiry_OnlyAfterARecordedFailure(t *testing.T) {
	enough := 2 * nodeSession.Expiry
	for name, c := range map[string]struct {
		endedAtShutdown bool
		next            restartedKernel
		kernel, want    time.Duration
		kernelSession   uint64
	}{
		"failed":            {next: restartedKernel{silence: time.Second, known: true}, want: enough - time.Second},
		"silent for long":   {next: restartedKernel{silence: time.Hour, known: true}},
		"unknown silence":   {},
		"shutting down now": {next: restartedKernel{endingKernel{shutsDown: true}, time.Second, true}},
		"kernel failed":     {endedAtShutdown: true, next: restartedKernel{silence: time.Second, known: true}, kernel: enough, want: enough - time.Second},
		"earlier session":   {endedAtShutdown: true, next: restartedKernel{silence: time.Second, known: true}, kernel: enough, kernelSession: 7},
		"clock behind":      {endedAtShutdown: true, next: restartedKernel{silence: -time.Second, known: true}},
		"not failed":        {endedAtShutdown: true, next: restartedKernel{silence: time.Second, known: true}},
	} {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			d := &direct{t: t}
			first, err := Open(dir, willingServers{}, endingKernel{shutsDown: c.endedAtShutdown}, jobs.CgroupsOff, quiet)
			d.must(err)
			agent := &gulmv1.LoginRequest{LoginId: make([]byte, 16), Process: "agent", Program: &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.FenceNode)}}
			r, err := first.Add(Caller{Process: proc.Process{UID: os.Getuid()}}, agent, Request{}, DaemonSession{})
			d.must(err)
			d.must(first.loggedIn(r, &gulmv1.LoginReply{Session: 1}))
			time.Sleep(time.Second)
			first.Close()

			var log strings.Builder
			next, err := Open(dir, willingServers{}, c.next, jobs.CgroupsOff, slog.New(slog.NewTextHandler(&log, nil)))
			d.must(err)
			defer next.Close()
			began := time.Now()
			if next.AwaitExpiry(t.Context(), c.kernelSession, c.kernel); time.Since(began) != c.want {
				t.Errorf("%s: the login has waited %v, want %v", name, time.Since(began), c.want)
			}
			if strings.Contains(log.String(), "login waits") != (c.want > 0) {
				t.Errorf("%s: the log has %q", name, log.String())
			}
		})
	}
}

// laterSessionKernel has the proof of life of a session that is not that of the records, unless that is unknown.
type laterSessionKernel struct {
	endingKernel
	known bool
}

func (k laterSessionKernel) Silence(string) (uint64, time.Duration, bool) { return 9, 0, k.known }

func TestFailure_NotOfASessionThatIsKnownToBeOver(t *testing.T) {
	for _, known := range []bool{false, true} {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			p, err := Open(dir, willingServers{}, laterSessionKernel{known: known}, jobs.CgroupsOff, quiet)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			p.mu.Lock()
			p.byID["01"] = &Record{LoginID: "01", Session: 1, Daemon: 2, OnEnd: client.FenceNode, FailsAfter: time.Hour, calling: make(chan struct{}, 1), gone: make(chan struct{})}
			p.mu.Unlock()
			began := time.Now()
			if p.AwaitExpiry(t.Context(), 0, 0); time.Since(began) > 0 {
				t.Errorf("known %v: the login has waited", known)
			}
			p.Restore()
			time.Sleep(time.Second)
			if failed, stays := p.Failure() != nil, len(p.List()) > 0; failed == known || stays == known {
				t.Errorf("known %v: the node fails: %v; the record stays: %v", known, failed, stays)
			}
		})
	}
}

// slowSystemd is a kernel that needs a second to tell that the machine keeps running.
type slowSystemd struct{ endingKernel }

func (slowSystemd) ShutsDown() bool {
	time.Sleep(time.Second)
	return false
}

func TestFailure_NotAfterALogoutThatArrivesLate(t *testing.T) {
	for _, logsOut := range []bool{false, true} {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			d := &direct{t: t}
			p, err := Open(dir, willingServers{}, slowSystemd{}, jobs.CgroupsOff, quiet)
			d.must(err)
			defer p.Close()
			agent := &gulmv1.LoginRequest{LoginId: make([]byte, 16), Process: "agent", Program: &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.FenceNode)}}
			r, err := p.Add(Caller{Process: proc.Process{UID: os.Getuid()}}, agent, Request{}, DaemonSession{})
			d.must(err)
			d.must(p.loggedIn(r, &gulmv1.LoginReply{Session: 1}))
			if time.Sleep(time.Second / 2); logsOut {
				p.loggedOut(r)
			}
			time.Sleep(time.Second)
			records, err := os.ReadDir(filepath.Join(dir, RecordDir))
			d.must(err)
			if (p.Failure() == nil) != logsOut || (len(records) == 0) != logsOut {
				t.Errorf("logout %v: the records %v and the failure %v", logsOut, records, p.Failure())
			}
		})
	}
}

// answeringKernel says at once that a process has ended, or why it cannot tell.
type answeringKernel struct {
	endingKernel
	err error
}

func (k answeringKernel) AwaitEnd(context.Context, proc.Process) (proc.Exit, error) { return "", k.err }

func TestSession_EndsOnlyIfTheWorkHasEnded(t *testing.T) {
	for name, c := range map[string]struct {
		onEnd        client.ProgramEnd
		shutsDown    bool
		err          error
		stays, fails bool
	}{
		"exit":              {},
		"unknown":           {err: syscall.EMFILE, stays: true},
		"agent":             {onEnd: client.FenceNode, stays: true, fails: true},
		"agent at shutdown": {onEnd: client.FenceNode, shutsDown: true, stays: true},
	} {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			p, err := Open(dir, willingServers{}, answeringKernel{endingKernel{shutsDown: c.shutsDown}, c.err}, jobs.CgroupsOff, quiet)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			p.mu.Lock()
			p.byID["01"] = &Record{LoginID: "01", Session: 1, OnEnd: c.onEnd, calling: make(chan struct{}, 1), gone: make(chan struct{})}
			p.mu.Unlock()
			p.Restore()
			synctest.Wait()
			if stays := len(p.List()) > 0; stays != c.stays || (p.Failure() != nil) != c.fails {
				t.Errorf("%s: the session stays: %v; the node fails: %v", name, stays, p.Failure())
			}
		})
	}
}

func TestInspect_NamesOnlyStoppedPrograms(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		stopped := d.loggedIn(client.ReleaseLocks, 0)
		d.loggedIn(client.ReleaseLocks, 0)
		_ = stopped.ID.InJob().Signal(syscall.SIGSTOP)
		defer func() { _ = stopped.ID.InJob().Signal(syscall.SIGCONT) }()
		testbed.AwaitKernel(d.t, "the stop", stopped.ID.IsStopped)
		if got, want := d.programs.Inspect(), d.programs.Find(stopped.loginID).Session; !slices.Equal(got, []uint64{want}) {
			d.t.Errorf("sessions %v are stopped, want %d", got, want)
		}
	})
}
