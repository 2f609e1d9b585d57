//go:build e2e

package dlm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
)

// failingKernel fails from one call on, until it is repaired.
type failingKernel struct {
	Kernel
	// left is the number of calls that succeed before that.
	left     atomic.Int64
	repaired atomic.Bool
}

func (k *failingKernel) call(do func() error) error {
	if !k.repaired.Load() && k.left.Add(-1) < 0 {
		return syscall.ENOMEM
	}
	return do()
}

func (k *failingKernel) ReadFile(path string) (text string, err error) {
	err = k.call(func() (err error) { text, err = k.Kernel.ReadFile(path); return err })
	return text, err
}

func (k *failingKernel) ReadDir(path string) (names []string, err error) {
	err = k.call(func() (err error) { names, err = k.Kernel.ReadDir(path); return err })
	return names, err
}

func (k *failingKernel) Log() (lines []string, err error) {
	err = k.call(func() (err error) { lines, err = k.Kernel.Log(); return err })
	return lines, err
}

func (k *failingKernel) WriteFile(path, value string) error {
	return k.call(func() error { return k.Kernel.WriteFile(path, value) })
}

func (k *failingKernel) Mkdir(path string) error {
	return k.call(func() error { return k.Kernel.Mkdir(path) })
}

func (k *failingKernel) Rmdir(path string) error {
	return k.call(func() error { return k.Kernel.Rmdir(path) })
}

// beginMount returns when the kernel waits for the daemon.
func (m *testMachine) beginMount(mounting *sync.WaitGroup, name string) {
	mounting.Go(func() { m.mount(name) })
	synctest.Wait()
}

// Whichever call of the kernel fails, the takeover continues afterwards, also in another process, and asks for no fence.
func TestTakeover_IsRepeatedAfterAnyFailedCall(t *testing.T) {
	for name, before := range map[string]func(m *testMachine){
		"first start":        func(*testMachine) {},
		"restart":            func(m *testMachine) { m.start(); m.mount("a"); m.daemon.Close() },
		"after a clean stop": func(m *testMachine) { m.start(); m.daemon.Close(); m.incarnation++ },
	} {
		for _, restarts := range []bool{false, true} {
			for calls, hasFailed := int64(0), true; hasFailed && !t.Failed(); calls++ {
				t.Run(fmt.Sprintf("%s, %d calls, another process: %v", name, calls, restarts), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { hasFailed = failTakeover(t, before, calls, restarts) })
				})
			}
		}
	}
}

// failTakeover reports whether the takeover has needed more calls than have succeeded.
func failTakeover(t *testing.T, before func(*testMachine), calls int64, restarts bool) (hasFailed bool) {
	t.Helper()
	w := newWorld(t, 2)
	m, other := w.machines[1], w.machines[2]
	other.start()
	defer other.daemon.Close()
	other.mount("b")
	before(m)
	var mounting sync.WaitGroup
	isFirst := m.daemon == nil
	if !isFirst { // Linux lets no mount wait before the DLM has an address
		m.beginMount(&mounting, "b")
	}
	k := &failingKernel{Kernel: m}
	k.left.Store(calls)
	m.startOn(k)
	defer func() { m.daemon.Close() }()
	if hasFailed = !m.daemon.ready.Load(); hasFailed {
		m.checkWaits("node_dlm ")
	}
	noError(t, m.daemon.Err())
	if restarts {
		m.daemon.Close()
		m.start()
	}
	k.repaired.Store(true)
	if isFirst {
		m.checkWaits()
		m.mount("b")
	}
	mounting.Wait()
	w.checkMembers("b", 1, 2)
	m.checkWaits()
	noError(t, m.daemon.Err())
	m.change(func() {
		if own := peerDir(1); m.files[own+"/local"] != "1" || m.files[own+"/addr"] != sockaddr(parseAddr(w.addresses(1)[0])) {
			t.Errorf("the own entry in comms is incomplete: local is %q, addr %q", m.files[own+"/local"], m.files[own+"/addr"])
		}
	})
	return hasFailed
}

// A member restarts while another node's mount waits for it, since its run directory is full.
func TestTakeover_ContinuesWhenThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.startAll()
		m := w.machines[2]
		w.machines[1].mount("a")
		m.mount("a")
		repair := m.blockNotes(t)
		var mounting sync.WaitGroup
		w.machines[3].beginMount(&mounting, "a")
		m.daemon.Close()
		m.start()
		m.checkWaits("node_lockspace dlm:a")
		repair()
		mounting.Wait()
		w.checkMembers("a", 1, 2, 3)
		m.checkWaits()
		noError(t, m.daemon.Err())
	})
}

func TestTakeover_FirstStartWithoutRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		repair := m.blockNotes(t)
		w.startAll()
		m.checkWaits("node_dlm ")
		repair()
		m.checkWaits()
		m.mount("a")
		w.checkMembers("a", 1)
	})
}

// The other program removes its entries while it restarts.
func TestTakeover_LeavesTheDLMOfAnotherProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		m.dirs[cluster], m.dirs[comms], m.dirs[peerDir(1)] = true, true, true
		w.startAll()
		m.change(func() { delete(m.dirs, peerDir(1)) })
		m.checkWaits("node_dlm ")
	})
}

// The lockspaces of a failed machine are a reason for a fence without the kernel's log too.
func TestTakeover_FailedMachineWithoutLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 1).machines[1]
		m.start()
		m.mount("a")
		time.Sleep(time.Second)
		m.daemon.Close()
		m.incarnation++
		m.startOn(withoutLog{m})
		defer m.daemon.Close()
		if err := m.daemon.Err(); !errors.Is(err, client.ErrNodeExpired) {
			t.Errorf("got %v", err)
		}
	})
}

type withoutLog struct{ Kernel }

func (withoutLog) Log() ([]string, error) { return nil, syscall.EPERM }

func TestMountOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		w.startAll()
		check := func(when string, want uint64, wantMounted bool) {
			t.Helper()
			if got, mounted := m.daemon.MountOf(ID("a")); got != want || mounted != wantMounted {
				t.Errorf("%s: mount %d, %v; want %d, %v", when, got, mounted, want, wantMounted)
			}
		}
		m.mount("a")
		first, _ := m.daemon.MountOf(ID("a"))
		m.daemon.Close()
		m.start()
		check("after a restart", first, true)
		m.umount("a")
		check("after the unmount", 0, false)

		m.daemon.Close()
		var mounting sync.WaitGroup
		m.beginMount(&mounting, "a")
		m.start()
		mounting.Wait()
		if second, _ := m.daemon.MountOf(ID("a")); first == 0 || second == 0 || second == first {
			t.Errorf("two mounts have the numbers %d and %d", first, second)
		}

		time.Sleep(time.Second) // for the end of the recovery
		m.daemon.Close()
		path := filepath.Join(m.runDir, notesFile)
		text, err := os.ReadFile(path)
		noError(t, err)
		noError(t, os.WriteFile(path, regexp.MustCompile(`"mount":\d+,`).ReplaceAll(text, nil), 0o600))
		m.start()
		check("with a note of release 0.5.0", 0, true)
	})
}
