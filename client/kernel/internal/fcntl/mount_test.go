//go:build e2e

package fcntl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// makeRecordOld leaves the run directory as release 0.5.0 writes it.
func (m *testMachine) makeRecordOld() {
	if err := os.Remove(filepath.Join(m.dir, mountsFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.t.Fatal(err)
	}
}

// restartUnjoined starts a daemon that does not have the lockspace until join, as if it could not reach the lock servers.
func (m *testMachine) restartUnjoined() {
	m.joinsLate = true
	m.restarted(func() {})
	m.joinsLate = false
}

// The locks of a former mount neither return nor make their owner a second holder, wherever the restart falls.
func TestMount_FormerLocksEnd(t *testing.T) {
	for name, mountAgain := range map[string]func(m *testMachine){
		"no restart":               (*testMachine).remount,
		"restart before the mount": func(m *testMachine) { m.restarted(func() { m.beginMount(2) }) },
		"restart after the mount":  func(m *testMachine) { m.remount(); m.restarted(func() {}) },
		"upgrade before the mount": func(m *testMachine) { m.restarted(func() { m.makeRecordOld(); m.beginMount(2) }) },
	} {
		t.Run(name, func(t *testing.T) {
			inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
				a, b := m[0].process(100), m[1].process(100)
				a.want(t, 7, firstByte, granted)
				a.want(t, 8, firstByte, granted)
				m[0].withdraw()
				b.want(t, 7, firstByte, granted)
				mountAgain(m[0])
				a.want(t, 7, firstByte, tryAgain)
				a.want(t, 9, firstByte, granted)
				m[0].restarted(func() {})
				time.Sleep(time.Second)
				b.want(t, 8, firstByte, granted)
				b.want(t, 9, firstByte, tryAgain)
			})
		})
	}
}

// The record changes its mount in several steps. Between any two the former lock stays gone, and a granted one stays held.
func TestMount_KilledAtEachStep(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		for step, killed := 0, true; killed; step++ {
			a.want(t, 7, firstByte, granted)
			m[0].withdraw()
			m[0].remount()
			m[0].life.limit(step)
			lock := a.send(a.request(opLock, 8, firstByte))
			killed = m[0].reviveAfter(time.Second)
			a.wantResult(t, lock, granted)
			b.want(t, 8, firstByte, tryAgain)
			b.want(t, 7, firstByte, granted)
			b.want(t, 7, ranges.Everything, granted)
		}
	})
}

// Release 0.5.0 notes no mount, and removes the note after a rollback. Its record is restored, except for what another node holds.
func TestMount_RecordOfFormerRelease(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		t.Run(fmt.Sprint("rolled back: ", rolledBack), func(t *testing.T) {
			inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
				a, b := m[0].process(100), m[1].process(100)
				restart := func() {
					m[0].restarted(func() {
						if m[0].beginMount(unknownMount); !rolledBack {
							m[0].makeRecordOld()
						}
					})
				}
				a.want(t, 7, firstByte, granted)
				restart()
				b.want(t, 7, firstByte, tryAgain)

				m[0].withdraw()
				b.want(t, 7, firstByte, granted)
				restart()
				a.want(t, 7, firstByte, tryAgain)
				a.want(t, 8, firstByte, granted)
				b.want(t, 7, ranges.Everything, granted)
				restart()
				time.Sleep(time.Second)
				b.want(t, 7, firstByte, granted)
				b.want(t, 8, firstByte, tryAgain)
			})
		})
	}
}

// A node asks for the delegation of a file before it learns that others have ranges there. If it hangs then, it seems to hold the whole file.
func TestMount_SilentDelegateTakesNoRange(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		share(t, m, 7)
		a.want(t, 7, firstByte, granted)
		space, _ := m[1].client.Lockspace("fs")
		delegation, err := space.Lock(t.Context(), ranges.Delegation("7"), client.EX)
		if err != nil {
			t.Fatal(err)
		}
		m[0].restarted(func() {})
		time.Sleep(time.Minute)
		if err := delegation.Unlock(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		b.want(t, 7, firstByte, tryAgain)
		a.want(t, 7, ranges.Everything, granted)
		b.want(t, 7, firstByte, granted)
	})
}

// In a full run directory the record can miss an unlock or a downgrade. The owner still relies on the rest of its range.
func TestMount_OnlyTheConflictIsDropped(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, path := m[0].process(100), m[1].process(100), filepath.Join(m[0].dir, "fcntl-held")
		a.want(t, 7, ranges.NewSpan(0, 2, ranges.Write), granted)
		outdated, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		a.want(t, 7, byteAt(1, ranges.Read), granted)
		a.want(t, 7, byteAt(2, ranges.Nothing), granted)
		b.want(t, 7, byteAt(1, ranges.Read), granted)
		b.want(t, 7, byteAt(2, ranges.Write), granted)
		m[0].restarted(func() {
			if err := os.WriteFile(path, outdated, 0o600); err != nil {
				t.Fatal(err)
			}
		})
		a.want(t, 7, byteAt(2, ranges.Write), tryAgain)
		b.want(t, 7, byteAt(0, ranges.Read), tryAgain)
		b.want(t, 7, byteAt(1, ranges.Write), tryAgain)
		a.want(t, 7, ranges.Everything, granted)
		b.want(t, 7, ranges.NewSpan(0, 2, ranges.Write), granted)
	})
}

// Until the lock servers confirm a restored range, its owner can only unlock it. It stays held.
func TestMount_RecordIsNoGrant(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, firstByte, granted)
		a.want(t, 8, firstByte, granted)
		m[0].restartUnjoined()
		a.want(t, 7, firstByte, noLock)
		a.want(t, 7, byteAt(0, ranges.Read), noLock)
		a.want(t, 8, ranges.Everything, granted)
		m[0].join()
		time.Sleep(time.Second)
		b.want(t, 7, byteAt(0, ranges.Read), tryAgain)
		b.want(t, 8, firstByte, granted)
		a.want(t, 7, firstByte, granted)
		a.want(t, 7, byteAt(0, ranges.Read), granted)
	})
}

// The caller of a downgrade that the killed process has recorded must not be told that it failed: it would continue to write.
func TestMount_DowngradeOfKilledProcess(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, read := m[0].process(100), m[1].process(100), byteAt(0, ranges.Read)
		share(t, m, 7)
		for step := 0; ; step++ {
			a.want(t, 7, firstByte, granted)
			m[0].life.limit(step)
			downgrade := a.send(a.request(opLock, 7, read))
			if time.Sleep(time.Second); m[0].life.limit(-1) {
				return
			}
			m[0].restartUnjoined()
			result := a.await(downgrade).result
			m[0].join()
			time.Sleep(time.Second)
			if other := b.try(7, read); (result == granted) != (other == granted) {
				t.Fatalf("killed at step %d: the downgrade ends with %d, the read lock of another node with %d", step, result, other)
			}
			b.want(t, 7, ranges.Everything, granted)
		}
	})
}

// A node that may have lost its locks does not tell an owner that it has its lock.
func TestOutage_RepeatedLock(t *testing.T) {
	inBothWays(t, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, firstByte, granted)
		start := stopServers(c)
		for m[0].client.State() != client.StateLost {
			time.Sleep(time.Second)
		}
		a.want(t, 7, firstByte, noLock)
		a.want(t, 7, firstByte, noLock) // this one is queued behind the doubt
		start()
		time.Sleep(time.Minute)
		b.want(t, 7, firstByte, tryAgain)
		a.want(t, 7, firstByte, granted)
	})
}

func TestMount_NoLockBeforeItIsRecorded(t *testing.T) {
	inCluster(t, []string{"n1"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, obstacle := m[0].process(100), filepath.Join(m[0].dir, mountsFile+".new")
		if err := os.MkdirAll(filepath.Join(obstacle, "content"), 0o700); err != nil {
			t.Fatal(err)
		}
		a.want(t, 7, firstByte, noLock)
		if err := os.RemoveAll(obstacle); err != nil {
			t.Fatal(err)
		}
		a.want(t, 7, firstByte, granted)
	})
}

func TestReadMounts(t *testing.T) {
	for text, isValid := range map[string]bool{`{"7":18446744073709551615}`: true, `{"7":`: false, "": false} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, mountsFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		mounts, err := readMounts(dir)
		if isValid && (err != nil || mounts[7] != 1<<64-1) || !isValid && (err == nil || !strings.Contains(err.Error(), mountsFile)) {
			t.Errorf("%q: %v, %v", text, mounts, err)
		}
	}
}
