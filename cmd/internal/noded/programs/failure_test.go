//go:build e2e

package programs

import (
	"context"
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
	"lock_gulmd/cmd/internal/noded/proc"
	"lock_gulmd/cmd/internal/testbed/sleepertest"
	"lock_gulmd/cmd/proctest"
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

func (k *failingKernel) AwaitEnd(ctx context.Context, _ proc.Process) error {
	if k.fails("wait") {
		return unix.EMFILE
	}
	select {
	case <-k.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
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
	for loggedOut, want := range map[bool]syscall.Signal{false: syscall.SIGKILL, true: sleepertest.Spared} {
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
