//go:build e2e

package programs

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// slowEndKernel fails at first to wait for a process, and then waits for ended.
type slowEndKernel struct {
	*machine
	ended chan struct{}
}

func (k slowEndKernel) AwaitEnd(ctx context.Context, _ proc.Process) (proc.Exit, error) {
	if k.fails("wait") {
		return "", syscall.EMFILE
	}
	select {
	case <-k.ended:
		return "", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// withFailingKernel lets the first attempts of each call fail.
func withFailingKernel(t *testing.T, test func(*direct, slowEndKernel)) {
	withManualPasses(t, func(d *direct) {
		k := slowEndKernel{d.kernel, make(chan struct{})}
		k.failures, k.isDeaf = 3, true
		d.open(k)
		test(d, k)
	})
}

func (d *direct) shutDown(phase joblife.Phase) {
	d.programs.EndForShutdown(phase, func(int) bool { return false })
	time.Sleep(5 * time.Second)
}

func TestFailedWait_EndsNoSessionAndIsRepeated(t *testing.T) {
	withFailingKernel(t, func(d *direct, k slowEndKernel) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		time.Sleep(time.Minute)
		if d.programs.Find(a.loginID) == nil {
			d.t.Fatal("the session of a living application has ended")
		}
		close(k.ended)
		time.Sleep(time.Minute)
		if d.programs.Find(a.loginID) != nil {
			d.t.Error("the session outlives its application")
		}
	})
}

func TestFailedSignal_IsRepeated(t *testing.T) {
	for phase, want := range map[joblife.Phase][]syscall.Signal{joblife.Stopping: {term, cont}, joblife.Warned: {term, cont}, joblife.Killed: {kill}} {
		withFailingKernel(t, func(d *direct, _ slowEndKernel) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			d.shutDown(phase)
			d.wantSent("the program", a.Sleeper, want...)
		})
	}
}

func TestFailedSearch_IsRepeated(t *testing.T) {
	for phase, want := range map[joblife.Phase][]syscall.Signal{joblife.Warned: {term, cont}, joblife.Killed: {kill}} {
		withFailingKernel(t, func(d *direct, _ slowEndKernel) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			heir := d.heir(a)
			a.Fate()
			d.shutDown(phase)
			d.wantSent("the holder", heir, want...)
		})
	}
}

func TestDamagedRecord_LeasedApplicationIsKilledWithoutItsDescriptor(t *testing.T) {
	for loggedOut, want := range map[bool]syscall.Signal{false: syscall.SIGKILL, true: testbed.Spared} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, time.Minute)
			if loggedOut {
				d.logOut(a)
			}
			d.must(os.Truncate(d.fileOf(a, RecordDir), 10))
			d.restart()
			d.wantFate("the application", a.Sleeper, want)
		})
	}
}

// The successor of the daemon that has found the damage no longer sees the record, but the locks are still held.
func TestDamagedRecord_IsRememberedAcrossRestarts(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, time.Minute)
		hasLostRecord := func() bool { d.restart(); return d.programs.HasLostRecord() }
		before := hasLostRecord()
		d.must(os.Truncate(d.fileOf(a, RecordDir), 10))
		if first, second := hasLostRecord(), hasLostRecord(); before || !first || !second {
			d.t.Errorf("a lost record is reported before the damage: %v, after it: %v, and after a restart: %v", before, first, second)
		}
	})
}

func TestFailedRecord_LetsTheCallerTryAgain(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, b := d.newApplicant(), d.loggedIn(client.ReleaseLocks, 0)
		addJob := func() error {
			return errorOf(d.local.AddJob(b.ctx, &gulmv1.AddJobRequest{LoginId: b.loginID, NoCgroup: "test"}))
		}
		for name, call := range map[string]func() error{"login": func() error { return d.tryLogin(a, &gulmv1.Program{}) }, "job": addJob} {
			var err error
			if proctest.WithoutDescriptors(d.t, func() { err = call() }); !errors.Is(err, gulmerr.ErrUnavailable) {
				d.t.Errorf("%s: %v", name, err)
			}
			d.must(call())
		}
	})
}
