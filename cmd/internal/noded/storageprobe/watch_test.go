package storageprobe

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, Hook) {
		Serve()
		return
	}
	m.Run()
}

// machine has a sysfs and devices that are plain files.
type machine struct {
	*testing.T
	root  string
	retry time.Duration
	busy  atomic.Bool
	// seemedHealthy: an empty list was shown.
	seemedHealthy atomic.Bool

	mu      sync.Mutex
	devices []kernel.Device
	shown   []nodelogin.NodeWait
}

func newMachine(t *testing.T) *machine {
	m := &machine{T: t, root: t.TempDir()}
	m.repair("test")
	if err := readDirect(m.path("dev/test")); err != nil {
		proctest.Missing(t, "a temporary directory with direct I/O: %v", err)
	}
	t.Cleanup(func() { m.awaitReaders(0) })
	return m
}

func (m *machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

// path creates the parent directory.
func (m *machine) path(parts ...string) string {
	path := filepath.Join(m.root, filepath.Join(parts...))
	m.must(os.MkdirAll(filepath.Dir(path), 0o700))
	return path
}

// add creates a device, whose number is its name. Each property is FILE=VALUE, or a device below it.
func (m *machine) add(dir string, properties ...string) {
	m.must(os.Symlink(m.path("sys/block", dir), m.path("sys/dev/block", filepath.Base(dir))))
	for _, p := range append([]string{"size=8"}, properties...) {
		if file, value, ok := strings.Cut(p, "="); ok {
			m.must(os.WriteFile(m.path("sys/block", dir, file), []byte(value+"\n"), 0o600))
		} else {
			m.must(os.Symlink(m.path("sys/block", p), m.path("sys/block", dir, "slaves", p)))
		}
	}
	m.repair(filepath.Base(dir))
}

func (m *machine) mount(name string, properties ...string) {
	m.add(name, properties...)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.devices = append(m.devices, kernel.Device{Lockspace: "dlm:" + name, Number: name, Mounted: true})
}

func (m *machine) repair(name string) {
	m.must(os.WriteFile(m.path("new"), make([]byte, os.Getpagesize()), 0o600))
	m.must(os.Rename(m.path("new"), m.path("dev", name)))
}

// hang replaces a device with a FIFO, whose open blocks.
func (m *machine) hang(name string) (resume func()) {
	fifo := m.path("fifo", name)
	m.must(unix.Mkfifo(fifo, 0o600))
	m.must(os.Link(fifo, m.path("new")))
	m.must(os.Rename(m.path("new"), m.path("dev", name)))
	resume = func() {
		m.repair(name)
		writer, err := os.OpenFile(fifo, os.O_RDWR, 0)
		m.must(err)
		m.must(writer.Close())
	}
	m.Cleanup(resume)
	return resume
}

func (m *machine) watch(limit time.Duration) (stop func()) {
	w := &watcher{root: m.root, period: 10 * time.Millisecond, limit: limit, retry: m.retry, Config: Config{
		Calm:   func() bool { return !m.busy.Load() },
		RunDir: m.root, Log: slog.New(slog.DiscardHandler),
		Devices: func() []kernel.Device {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.devices
		},
		Show: func(waits []nodelogin.NodeWait) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.shown = waits
			if len(waits) == 0 {
				m.seemedHealthy.Store(true)
			}
		},
	}}
	w.Show([]nodelogin.NodeWait{{Text: "no result yet"}})
	ctx, cancel := context.WithCancel(m.Context())
	var running sync.WaitGroup
	running.Go(func() { w.run(ctx) })
	m.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func (m *machine) await(want ...string) {
	m.Helper()
	proctest.Eventually(m.T, func() string {
		m.mu.Lock()
		defer m.mu.Unlock()
		var got []string
		for _, w := range m.shown {
			got = append(got, fmt.Sprintf("%s [%s] %s", w.Kind, w.Lockspace, w.Text))
		}
		if !slices.Equal(got, want) {
			return fmt.Sprintf("shown: %q, want %q", got, want)
		}
		return ""
	})
}

// awaitReaders waits until the test has n child processes, and returns them.
func (m *machine) awaitReaders(n int) (pids []int) {
	m.Helper()
	proctest.Eventually(m.T, func() string {
		pids = nil
		all, _ := filepath.Glob("/proc/[0-9]*")
		for _, dir := range all {
			if strings.Contains(attribute(dir, "status"), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
				pid, _ := strconv.Atoi(filepath.Base(dir))
				pids = append(pids, pid)
			}
		}
		if len(pids) != n {
			return fmt.Sprintf("processes %v, want %d", pids, n)
		}
		return ""
	})
	return pids
}

const short = 100 * time.Millisecond

func TestWatch_NamesEachFault(t *testing.T) {
	m := newMachine(t)
	m.watch(short)
	m.await()
	m.awaitReaders(0)
	m.mount("sda")
	m.mount("dm-0", "dm/name=lun")
	resume := m.hang("dm-0")
	m.await("node_storage [dlm:dm-0] /dev/mapper/lun does not answer")
	resume()
	m.await()

	m.must(os.Truncate(m.path("dev/sda"), 0))
	m.await("node_storage [dlm:sda] /dev/sda cannot be read: its size is 0")
	m.must(os.Remove(m.path("dev/sda")))
	m.await("node_storage_unknown [] /dev/sda cannot be probed: no such file or directory")
	m.repair("sda")
	m.await()

	m.mount("dm-1", "dm/name=vg-a", "dm/uuid=LVM-1", "dm/suspended=1", "sda")
	m.await("node_storage [dlm:dm-1] /dev/mapper/vg-a does not answer")
	m.must(os.Remove(m.path("sys/block/dm-1/dm/suspended")))
	m.must(os.RemoveAll(m.path("sys/block/sda")))
	m.await("node_storage [dlm:dm-1] device sda has disappeared", "node_storage [dlm:sda] device sda has disappeared")
}

func TestWatch_RestartsAddNoReads(t *testing.T) {
	m := newMachine(t)
	var resumes []func()
	var want []string
	for i := range 25 {
		name := fmt.Sprintf("sd%c", 'a'+i)
		m.mount(name)
		resumes = append(resumes, m.hang(name))
		want = append(want, fmt.Sprintf("node_storage [dlm:%s] /dev/%[1]s does not answer", name))
	}
	want[0] += " (25 lockspaces are affected)"
	for range 3 {
		stop := m.watch(short)
		m.await(want[:maxLockspaces]...)
		stop()
		m.awaitReaders(1)
	}
	m.watch(short)
	for _, resume := range resumes[:24] {
		resume()
	}
	m.await(want[24])
	resumes[24]()
	m.await()
	m.awaitReaders(1)
}

func TestWatch_InheritsTheAgeOfARead(t *testing.T) {
	m := newMachine(t)
	m.mount("sda")
	right, began, err := claim(m.root, disk{name: "sda"})
	m.must(err)
	m.must(os.Chtimes(right.Name(), began, began.Add(-2*time.Hour)))
	m.watch(time.Hour)
	m.await("node_storage [dlm:sda] /dev/sda does not answer")
	m.must(right.Close())
	m.await()
}

func TestWatch_SilentReaderIsNotHealthy(t *testing.T) {
	m := newMachine(t)
	m.mount("sda")
	stop := m.watch(short)
	for _, end := range []func(){func() {}, stop} {
		m.await()
		pid := m.awaitReaders(1)[0]
		m.must(unix.Kill(pid, unix.SIGSTOP))
		m.await("node_storage_unknown [] the process gulm_storage does not answer")
		end()
		m.must(unix.Kill(pid, unix.SIGKILL))
	}
}

func TestWatch_StartsOnlyWhenCalmAndNeverSeemsHealthy(t *testing.T) {
	m := newMachine(t)
	m.mount("sda")
	m.must(os.Truncate(m.path("dev/sda"), 0))
	m.retry = time.Hour
	m.busy.Store(true)
	stop := m.watch(time.Hour)
	m.await("node_storage_unknown [] the process gulm_storage has not started yet")
	m.awaitReaders(0)
	m.busy.Store(false)
	m.await("node_storage [dlm:sda] /dev/sda cannot be read: its size is 0")

	m.must(unix.Kill(m.awaitReaders(1)[0], unix.SIGKILL))
	time.Sleep(3 * short) // many rounds, none of which may start another
	m.awaitReaders(0)
	stop()
	if m.seemedHealthy.Load() {
		t.Error("the failed disk was shown as healthy")
	}
}

func TestRound_SkipsOneReadAtAnUnmount(t *testing.T) {
	m := newMachine(t)
	m.add("sda")
	var r reader
	for i, step := range []struct{ mounted, read bool }{{true, true}, {false, false}, {false, true}} {
		r.round(request{Root: m.root, RunDir: m.root, Devices: []kernel.Device{{Number: "sda", Mounted: step.mounted}}})
		r.probes.Wait()
		if read := os.Remove(m.path("storage-sda")) == nil; read != step.read {
			t.Errorf("round %d: read is %v", i, read)
		}
	}
}

func TestDisksBelow(t *testing.T) {
	m := newMachine(t)
	for _, name := range []string{"sda", "sdb", "sdc", "sdd", "sde"} {
		m.add(name)
	}
	m.add("dm-0", "dm/name=mpatha", "dm/uuid=mpath-36", "sda", "sdb")
	m.add("md0", "md/array_state=clean", "dm-0", "sdc", "sdd", "sde", "md/dev-sdd/state=faulty,write_error", "md/dev-sde/slot=none")
	m.add("md0/md0p1", "partition=1")
	m.add("dm-1", "dm/name=vg-a", "dm/uuid=LVM-1", "md0")
	m.add("dm-2", "dm/name=vg-new", "dm/uuid=LVM-2", "size=0")
	m.add("dm-3", "dm/name=vg-lost", "dm/uuid=LVM-3")
	legs := []disk{{"dm-0", "/dev/mapper/mpatha", byRead}, {"sdc", "/dev/sdc", byRead}}
	for number, want := range map[string][]disk{
		"dm-0": legs[:1], "md0": legs, "md0p1": legs, "dm-1": legs, "dm-2": nil, "dm-3": {{"dm-3", "the disk of /dev/mapper/vg-lost", byNone}},
	} {
		if got := disksBelow(m.path("sys/dev/block", number)); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", number, got, want)
		}
	}
}
