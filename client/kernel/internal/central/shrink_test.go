package central

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

// testMachine is a kernel with one lockspace.
type testMachine struct {
	*Shrinker
	mu    sync.Mutex
	usage Usage
	// leaves has how many locks each step leaves. A step that is missing releases none, and one with a negative number never ends.
	leaves map[string]int
	// refills: a scan takes as many locks as are released.
	refills bool
	err     error
	started []string
	waits   []machine.NodeWait
}

func (m *testMachine) with(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *testMachine) spawn(step string) <-chan error {
	result := make(chan error, 1)
	m.with(func() {
		m.started = append(m.started, step)
		left, releases := m.leaves[step]
		if left < 0 {
			return
		}
		if releases {
			m.usage.Unlocks += m.usage.Locks - left
			if !m.refills {
				m.usage.Locks = left
			}
		}
		result <- m.err
	})
	return result
}

// after waits, and returns the steps that were started since the last call.
func (m *testMachine) after(d time.Duration) (started []string) {
	time.Sleep(d)
	m.with(func() { started, m.started = m.started, nil })
	return started
}

func shrinkRun(t *testing.T, leaves map[string]int, f func(t *testing.T, m *testMachine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &testMachine{usage: Usage{Name: "fs", Locks: 1000}, leaves: leaves}
		m.Shrinker = NewShrinker(ShrinkerConfig{Spawn: m.spawn, Log: slog.New(slog.DiscardHandler), Usage: func() (all []Usage) {
			m.with(func() { all = append(all, m.usage) })
			return all
		}})
		var waits nodewait.List
		waits.ShowWith(func(all []machine.NodeWait) { m.with(func() { m.waits = all }) })
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { m.Run(ctx) })
		running.Go(func() { m.Report(ctx, &waits) })
		f(t, m)
		cancel()
		running.Wait() // also while a step hangs
	})
}

// TestShrinker_TakesTheMildestStep: the page cache is dropped only if the inodes alone are not enough, and a step that hangs stops no other.
func TestShrinker_TakesTheMildestStep(t *testing.T) {
	for name, c := range map[string]struct {
		leaves map[string]int
		steps  int
	}{
		"stat":  {map[string]int{steps[0]: 10}, 1},
		"read":  {map[string]int{steps[0]: 990, steps[1]: 10}, 2},
		"write": {map[string]int{steps[2]: 10}, 3},
		"hang":  {map[string]int{steps[0]: -1, steps[1]: 10}, 2},
	} {
		shrinkRun(t, c.leaves, func(t *testing.T, m *testMachine) {
			hangs := make(chan bool, len(steps))
			m.cfg.OnHang = func() { hangs <- true }
			m.Ask(500)
			if got := m.after(time.Minute); !slices.Equal(got, steps[:c.steps]) || len(hangs) > 0 != (name == "hang") {
				t.Errorf("%s: %q", name, got)
			}
		})
	}
}

// TestShrinker_BesideAScan: locks that are taken again at once count as released.
func TestShrinker_BesideAScan(t *testing.T) {
	shrinkRun(t, map[string]int{steps[0]: 10}, func(t *testing.T, m *testMachine) {
		m.with(func() { m.refills = true })
		for range 10 {
			m.Blocked()
			if got := m.after(time.Second); !slices.Equal(got, steps[:1]) {
				t.Errorf("%q", got)
			}
		}
	})
}

// TestShrinker_SparesSmallHolders: a node that is not the cause keeps its caches, unless its own requests are rejected.
func TestShrinker_SparesSmallHolders(t *testing.T) {
	shrinkRun(t, map[string]int{steps[0]: 0}, func(t *testing.T, m *testMachine) {
		m.Ask(1001)
		if got := m.after(time.Minute); got != nil {
			t.Errorf("asked: %q", got)
		}
		m.Blocked()
		if got := m.after(time.Minute); len(got) != 1 {
			t.Errorf("blocked: %q", got)
		}
		m.Ask(0) // as by a server of the last release
		if got := m.after(time.Minute); got != nil {
			t.Errorf("without locks: %q", got)
		}
	})
}

// TestShrinker_KeepsPageCacheOfSmallHolder: a node that is blocked by the locks of others only evicts its unused inodes.
func TestShrinker_KeepsPageCacheOfSmallHolder(t *testing.T) {
	for above, want := range map[uint64][]string{1001: steps[:1], 1000: steps[:]} {
		shrinkRun(t, nil, func(t *testing.T, m *testMachine) {
			m.Ask(above)
			m.after(time.Minute)
			m.Blocked()
			if got := m.after(time.Minute); !slices.Equal(got, want) {
				t.Errorf("1000 locks, asked from %d on: %q", above, got)
			}
		})
	}
}

// TestShrinker_BacksOff: locks that are in use do not cost the machine its caches every few seconds, and processes do not pile up.
func TestShrinker_BacksOff(t *testing.T) {
	shrinkRun(t, map[string]int{steps[2]: -1}, func(t *testing.T, m *testMachine) {
		count := func(step string, times int, call func()) (n int) {
			for range times {
				call()
				if slices.Contains(m.after(10*time.Second), step) {
					n++
				}
			}
			return n
		}
		ask := func() { m.Ask(1) }
		if n := count(steps[2], 360, ask); n != 1 {
			t.Errorf("%d processes for a step that hangs", n)
		}
		if n := count(steps[1], 360, ask); n < 5 || n > 7 {
			t.Errorf("%d attempts in an hour", n)
		}
		if n := count(steps[1], 30, m.Blocked); n < 5 || n > 10 {
			t.Errorf("%d attempts in 5 minutes with rejected requests", n)
		}
		m.after(time.Minute)
		m.with(func() { m.usage.Locks = 2000 })
		if n := count(steps[1], 1, ask); n != 1 {
			t.Error("no attempt after the cache has grown")
		}
	})
}

// TestReport: each reason for which the kernel waits is shown while it lasts.
func TestReport(t *testing.T) {
	shrinkRun(t, nil, func(t *testing.T, m *testMachine) {
		check := func(u Usage, after time.Duration, kind machine.WaitKind, text string) {
			t.Helper()
			u.Name, u.Locks, u.Refused.Since = "fs", 7, time.Now()
			m.with(func() { m.usage = u })
			time.Sleep(after)
			m.with(func() {
				if w := m.waits; kind == "" && len(w) > 0 ||
					kind != "" && (len(w) != 1 || w[0].Kind != kind || w[0].Lockspace != "dlm:fs" || !strings.Contains(w[0].Text, text)) {
					t.Errorf("want %q with %q, got %+v", kind, text, w)
				}
			})
		}
		full := Usage{Refused: Refused{Err: gulmerr.ErrMaxLocks}}
		check(full, reportAfter/2, "", "")
		check(full, time.Minute, machine.WaitLimit, "max_locks")
		m.with(func() { m.err = errors.New("read-only file system") })
		m.Blocked()
		check(full, time.Minute, machine.WaitLimit, "read-only file system")
		check(Usage{Refused: Refused{Resource: "r", Err: client.ErrInvalid}}, time.Minute, machine.WaitKernelLockspace, `"r"`)
		check(Usage{Recovering: true}, time.Minute, machine.WaitRecovery, "7 so far")
		check(Usage{}, time.Minute, "", "")
	})
}

// TestSpawn: a step writes from another process, and its failure is reported.
func TestSpawn(t *testing.T) {
	file := filepath.Join(t.TempDir(), "drop_caches")
	if err := <-Spawn(file)(steps[0]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without the file: %v", err)
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := <-Spawn(file)(steps[0])
	if text, _ := os.ReadFile(file); err != nil || string(text) != "2\n" {
		t.Errorf("%q, %v", text, err)
	}
	if err := <-Spawn(file)("exit 1"); err == nil {
		t.Error("a failure is not reported")
	}
}

// TestShrinker_LocalLocks: they cost the caches only when a recall has no room for them, and then all steps are taken.
func TestShrinker_LocalLocks(t *testing.T) {
	shrinkRun(t, map[string]int{steps[2]: 10}, func(t *testing.T, m *testMachine) {
		m.with(func() { m.usage.Local = 990 })
		m.Ask(500)
		if got := m.after(time.Minute); len(got) > 0 {
			t.Errorf("without a recall: %q", got)
		}
		m.with(func() {
			m.usage.Recalled, m.usage.Refused = true, Refused{Since: time.Now(), Err: gulmerr.ErrMaxLocks, Reports: 700}
		})
		m.Blocked()
		if got := m.after(time.Minute); !slices.Equal(got, steps[:]) {
			t.Errorf("with a recall: %q", got)
		}
		m.with(func() {
			if len(m.waits) != 1 || !strings.Contains(m.waits[0].Text, "room for 700") {
				t.Errorf("waits: %+v", m.waits)
			}
		})
	})
}
