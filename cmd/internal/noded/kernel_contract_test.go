//go:build e2e

package noded

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
)

// kernelUnderTest is a kernel with the means to set up its processes.
type kernelUnderTest struct {
	proc.Kernel
	runDir string
	// start starts a process that has the lock descriptor of a login, and returns it with a function that stops it.
	start func(login string) (p proc.Process, stop func())
}

// TestKernel_Contract demands the same of the simulated kernel as of Linux.
func TestKernel_Contract(t *testing.T) {
	t.Run("Linux", func(t *testing.T) { realKernel(t).check(t) })
	t.Run("simulated", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { simulatedKernel(t).check(t) })
	})
}

func realKernel(t *testing.T) kernelUnderTest {
	dir := t.TempDir()
	return kernelUnderTest{proc.Linux{}, dir, func(login string) (proc.Process, func()) {
		path := filepath.Join(dir, names.FamilyDir, login)
		putFile(t, path, nil)
		p := testbed.StartHolder(t, path).ID
		return p, func() {
			_ = p.InJob().Signal(unix.SIGSTOP)
			t.Cleanup(func() { _ = p.InJob().Signal(unix.SIGCONT) })
			testbed.AwaitKernel(t, "the stop", p.IsStopped)
		}
	}}
}

func simulatedKernel(t *testing.T) kernelUnderTest {
	s := newSimulation(t, &gulmtest.Seed{Campaign: gulmtest.NewCampaign(t)}, t.TempDir(), "")
	s.build(gulmtest.ClusterOptions{})
	t.Cleanup(s.cluster.Close)
	m := &machine{sim: s, ctx: t.Context(), name: "n1", runDir: s.dir, booted: time.Now(), processes: map[string]*simulated{}}
	return kernelUnderTest{daemonKernel{machine: m, alive: t.Context()}, m.runDir, func(login string) (proc.Process, func()) {
		parent := m.start()
		defer m.end(parent)
		putFile(t, filepath.Join(m.runDir, programs.RecordDir, login), fmt.Appendf(nil, `{"pid": %d}`, parent.PID))
		child := m.fork(parent)
		return child.Process, child.pause
	}}
}

func putFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func (k kernelUnderTest) check(t *testing.T) {
	k.checkClock(t)
	for _, c := range []struct {
		stopped, reusedPID bool
		signals            []unix.Signal
		ends               bool
	}{
		{signals: []unix.Signal{unix.SIGCONT}},
		{signals: []unix.Signal{unix.SIGTERM}, ends: true},
		{signals: []unix.Signal{unix.SIGKILL}, ends: true},
		{signals: []unix.Signal{unix.SIGKILL}, reusedPID: true},
		{signals: []unix.Signal{unix.SIGTERM}, stopped: true},
		{signals: []unix.Signal{unix.SIGTERM, unix.SIGCONT}, stopped: true, ends: true},
		{signals: []unix.Signal{unix.SIGKILL}, stopped: true, ends: true},
	} {
		login := rand.Text()
		p, stop := k.start(login)
		if c.stopped {
			stop()
		}
		target := p.InJob()
		if c.reusedPID {
			target.Started--
		}
		for _, signal := range c.signals {
			_ = k.Signal(target, signal)
		}

		tree := &jobtree.Tree{Root: p.InJob()}
		patience, want := 50*time.Millisecond, []jobtree.Process{p.InJob()}
		if c.ends {
			patience, want = time.Minute, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		_, err := k.AwaitEnd(ctx, p)
		ended := err == nil
		cancel()
		if alive, holders := k.IsAlive(p.InJob()), k.holders(login); ended != c.ends || alive == c.ends || !slices.Equal(holders, want) {
			t.Errorf("%+v: ended: %v, alive: %v, holders of its descriptor: %v", c, ended, alive, holders)
		}
		if s := k.Survey(tree); !s.IsComplete || !slices.Equal(s.Processes(), want) {
			t.Errorf("%+v: the survey of its tree is %+v", c, s)
		}
	}
}

func (k kernelUnderTest) holders(login string) (all []jobtree.Process) {
	found := func(holder jobtree.Named) { all = append(all, holder.Process) }
	k.FindHolders([]jobtree.Descriptor{{Suffix: "/" + names.FamilyDir + "/" + login, Found: found}})
	return all
}

func (k kernelUnderTest) checkClock(t *testing.T) {
	if _, _, known := k.Silence(k.runDir); known {
		t.Error("the silence is known before the first heartbeat")
	}
	const session, pause = 7, 20 * time.Millisecond
	sent := k.Uptime()
	proof := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, session), uint64(sent))
	putFile(t, filepath.Join(k.runDir, "proof"), binary.LittleEndian.AppendUint32(proof, crc32.ChecksumIEEE(proof)))
	time.Sleep(pause)
	if got, silence, known := k.Silence(k.runDir); !known || got != session || silence < pause || silence > k.Uptime()-sent {
		t.Errorf("session %d has been silent for %v (known: %v), want session %d and %v or more", got, silence, known, session, pause)
	}
}
