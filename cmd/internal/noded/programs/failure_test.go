//go:build e2e

package programs

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// failingKernel lets the first attempts of each call fail. Its signals reach no process.
type failingKernel struct {
	realKernel
	ended chan struct{}

	mu       sync.Mutex
	attempts map[string]int
	sent     []unix.Signal
}

func (k *failingKernel) fails(call string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.attempts[call]++
	return k.attempts[call] <= 3
}

func (k *failingKernel) AwaitEnd(ctx context.Context, _ proc.Process) (proc.Exit, error) {
	if k.fails("wait") {
		return "", unix.EMFILE
	}
	select {
	case <-k.ended:
		return "", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (k *failingKernel) Signal(_ jobtree.Process, signal unix.Signal) error {
	if k.fails(unix.SignalName(signal)) {
		return unix.EMFILE
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sent = append(k.sent, signal)
	return nil
}

func (k *failingKernel) FindHolders(descriptors []jobtree.Descriptor) {
	if len(descriptors) == 0 || !k.fails("search") {
		jobtree.FindHolders(descriptors)
		return
	}
	for _, d := range descriptors {
		d.Failed()
	}
}

func (k *failingKernel) wantSent(t *testing.T, want ...unix.Signal) {
	t.Helper()
	time.Sleep(5 * time.Second)
	k.mu.Lock()
	defer k.mu.Unlock()
	if got := slices.Compact(k.sent); !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", k.sent, want)
	}
}

func withFailingKernel(t *testing.T, test func(*direct, *failingKernel)) {
	t.Helper()
	dir := proctest.MemoryDir(t)
	writeProof(t, dir)
	synctest.Test(t, func(t *testing.T) {
		d, k := &direct{t: t, log: slog.New(slog.DiscardHandler)}, &failingKernel{ended: make(chan struct{}), attempts: map[string]int{}}
		p, err := Open(dir, willingServers{}, k, d.log)
		d.must(err)
		defer p.Close()
		p.stopGuard() // it would repeat what has failed
		d.programs, d.local = p, Service{Programs: p}
		test(d, k)
	})
}

func TestFailedWait_EndsNoSessionAndIsRepeated(t *testing.T) {
	withFailingKernel(t, func(d *direct, k *failingKernel) {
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

func TestFailedSIGTERM_IsRepeated(t *testing.T) {
	withFailingKernel(t, func(d *direct, k *failingKernel) {
		d.loggedIn(client.ReleaseLocks, 0)
		d.programs.kill(d.programs.List(), func(k *killing) { k.order(killOrder{reason: maxTimeOver, signal: unix.SIGTERM, program: true}) })
		k.wantSent(d.t, unix.SIGTERM, unix.SIGCONT)
		if len(k.sent) != 2 {
			d.t.Errorf("sent %v, want each once", k.sent)
		}
	})
}

func TestFailedSIGKILL_IsRepeated(t *testing.T) {
	withFailingKernel(t, func(d *direct, k *failingKernel) {
		d.loggedIn(client.ReleaseLocks, 0)
		d.programs.KillForShutdown()
		k.wantSent(d.t, unix.SIGKILL)
	})
}

func TestFailedSearch_IsRepeated(t *testing.T) {
	withFailingKernel(t, func(d *direct, k *failingKernel) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.heir(a)
		a.Fate()
		d.programs.KillForShutdown()
		k.wantSent(d.t, unix.SIGKILL)
	})
}

func TestDamagedRecord_LeasedApplicationIsKilledWithoutItsDescriptor(t *testing.T) {
	for loggedOut, want := range map[bool]syscall.Signal{false: syscall.SIGKILL, true: testbed.Spared} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, time.Minute)
			if loggedOut {
				d.programs.loggedOut(d.programs.Find(a.loginID))
			}
			d.must(os.Truncate(d.fileOf(a, RecordDir), 10))
			next, err := Open(d.programs.dir, nil, realKernel{}, d.log)
			d.must(err)
			next.Close()
			d.wantFate("the application", a.Sleeper, want)
		})
	}
}

// The successor of the daemon that has found the damage no longer sees the record, but the locks are still held.
func TestDamagedRecord_IsRememberedAcrossRestarts(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, time.Minute)
		hasLostRecord := func() bool {
			next, err := Open(d.programs.dir, nil, realKernel{}, d.log)
			d.must(err)
			defer next.Close()
			return next.HasLostRecord()
		}
		before := hasLostRecord()
		d.must(os.Truncate(d.fileOf(a, RecordDir), 10))
		if first, second := hasLostRecord(), hasLostRecord(); before || !first || !second {
			d.t.Errorf("a lost record is reported before the damage: %v, after it: %v, and after a restart: %v", before, first, second)
		}
	})
}

// The passes of the guard repeat the order during the grace period.
func TestFailedSearch_IsRepeatedForSIGTERM(t *testing.T) {
	withFailingKernel(t, func(d *direct, k *failingKernel) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		heir, r := d.heir(a), d.recordOf(a)
		for range 10 {
			d.programs.kill([]*Record{r}, func(k *killing) { k.order(killOrder{reason: maxTimeOver, signal: unix.SIGTERM, program: true}) })
			time.Sleep(time.Second)
		}
		r.killing.Lock()
		defer r.killing.Unlock()
		if !r.warning.got[heir.ID.InJob()] || k.attempts["search"] != 4 {
			d.t.Errorf("SIGTERM for %v after %d searches, want it for %v after the first that succeeds", r.warning.got, k.attempts["search"], heir.ID)
		}
	})
}

func TestFailedSearch_ForAJobDoesNotCount(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.expectCommand(a, 0)
		p, r := d.programs, d.recordOf(a)
		search := func() {
			p.claimSearch(r, true, false)
			p.searchRemains([]*killing{{Programs: p, r: r}})
		}
		if proctest.WithoutDescriptors(d.t, search); p.wasSearched(r) {
			d.t.Error("a failed search counts")
		}
		if search(); !p.wasSearched(r) {
			d.t.Error("a complete search does not count")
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

func TestDamagedRecord_FailedReadIsRepeated(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, time.Minute)
		p, lost := d.programs, &Record{LoginID: d.recordOf(a).LoginID}
		d.must(os.WriteFile(d.fileOf(a, FamilyDir), []byte("no note"), 0))
		var done bool
		if proctest.WithoutDescriptors(d.t, func() { done = p.recallProcess(lost) }); done || len(p.holders(lost)) > 0 {
			d.t.Errorf("after a failed read: done %v, holders %v", done, p.holders(lost))
		}
		if !p.recallProcess(lost) || len(p.holders(lost)) != 1 {
			d.t.Errorf("afterwards: holders %v", p.holders(lost))
		}
	})
}
