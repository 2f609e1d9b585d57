package dlm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
)

// Lines of the kernel's log about the mount c:data.0. The story newjournal of kernel.sh has real kernels.
const (
	mountBegins    = `gfs2: fsid=c:data: Trying to join cluster "lock_dlm", "c:data"`
	ofMount        = "gfs2: fsid=c:data.0: "
	firstMountDone = ofMount + "first mount done, others may mount"
	recoveryDone   = ofMount + "recover generation 3 done"
)

func looksAt(journal int) string {
	return fmt.Sprintf("%sjid=%d: Looking at journal...", ofMount, journal)
}

func asksFor(journal int) string {
	return fmt.Sprintf("%srecover generation 3 jid %d", ofMount, journal)
}

// bootWithLog returns a machine that has mounted c:data with journal 0, and logged these lines.
func bootWithLog(t *testing.T, lines ...string) *testMachine {
	t.Helper()
	w := newWorld(t, 1)
	w.startAll()
	m, dir := w.machines[1], gfs2+"/c:data"
	m.mount("data")
	m.change(func() {
		m.dirs[gfs2], m.dirs[dir] = true, true
		m.files[dir+"/fsname"], m.files[dir+"/status"] = "c:data.0", "Journal Checked:    1\nSpectator:    0"
		m.log = append(m.log, lines...)
	})
	time.Sleep(2 * usesPeriod)
	return m
}

// blockGFS2 sets the file block, logs lines, and gives the daemon a poll.
func (m *testMachine) blockGFS2(value string, lines ...string) {
	m.change(func() {
		m.files[gfs2+"/c:data/lock_module/block"] = value
		m.log = append(m.log, lines...)
	})
	time.Sleep(usesPeriod)
}

// restartWithoutLog starts the next daemon after the kernel's log has been overwritten.
func (m *testMachine) restartWithoutLog() {
	m.daemon.Close()
	m.change(func() { m.log, m.storage = nil, nil })
	m.start()
	time.Sleep(2*usesPeriod + usesPeriod/2) // a change at the very moment of a poll could come before or after it
}

func TestJournals_OnlyAFirstMountTellsHowManyItKnows(t *testing.T) {
	first := []string{mountBegins, looksAt(0), looksAt(1), looksAt(2), firstMountDone}
	for name, c := range map[string]struct {
		lines []string
		want  uint32
	}{
		"first mount":              {first, 3},
		"and a replay":             {slices.Concat(first, []string{asksFor(1), looksAt(1), recoveryDone}), 3},
		"later mount":              {[]string{mountBegins, looksAt(0)}, 0},
		"later mount after first":  {slices.Concat(first, []string{mountBegins, looksAt(0)}), 0},
		"beginning is overwritten": {first[3:], 3},
		"journals are overwritten": {first[4:], 0},
		"another file system":      {[]string{mountBegins, looksAt(0), strings.Replace(firstMountDone, "data", "data2", 1)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := bootWithLog(t, c.lines...)
				for _, when := range []string{"at first", "after a restart"} {
					m.change(func() {
						if got := m.storage["dlm:data"].GetJournals(); got != c.want {
							t.Errorf("%s: %d journals, want %d", when, got, c.want)
						}
					})
					m.restartWithoutLog()
				}
			})
		})
	}
}

func TestJournals_IgnoredReplayIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := bootWithLog(t, mountBegins, looksAt(0))
		m.blockGFS2("1", asksFor(1), looksAt(1), asksFor(2))
		m.checkWaits("node_cannot_replay dlm:data")
		m.blockGFS2("0", recoveryDone)
		m.checkWaits()
		m.blockGFS2("1") // as for any later mount
		m.checkWaits("node_recovery dlm:data")

		m.blockGFS2("1", asksFor(2))
		m.restartWithoutLog()
		m.checkWaits("node_cannot_replay dlm:data")
		m.blockGFS2("0")
		m.blockGFS2("1")
		m.checkWaits("node_recovery dlm:data")
	})
}

// A replay that hangs on its disk makes no new attempt for the next request, and I/O errors may overwrite the log meanwhile.
func TestJournals_SlowReplayIsNoUnknownJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := bootWithLog(t, mountBegins, looksAt(0))
		m.daemon.Close() // the test polls in its place
		m.blockGFS2("1", asksFor(2))
		if got := m.daemon.followJournals("data", true); got != 0 {
			t.Errorf("journal %d counts as unknown before the kernel could try it", got)
		}
		m.start()
		m.blockGFS2("1", looksAt(2))
		m.checkWaits("node_recovery dlm:data")
		m.restartWithoutLog()
		m.blockGFS2("1", asksFor(2))
		m.checkWaits("node_recovery dlm:data")
	})
}

func TestJournals_MountThatTriesNoneIsNotBlamed(t *testing.T) {
	for name, c := range map[string]struct{ fsname, status string }{
		"spectator":        {"c:data.s", "Journal Checked:    1\nSpectator:    1"},
		"unfinished mount": {"c:data.0", "Journal Checked:    0\nSpectator:    0"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := bootWithLog(t)
				m.change(func() { m.files[gfs2+"/c:data/fsname"], m.files[gfs2+"/c:data/status"] = c.fsname, c.status })
				m.blockGFS2("1", strings.Replace(asksFor(2), "c:data.0", c.fsname, 1))
				m.checkWaits("node_recovery dlm:data")
			})
		})
	}
}

// FuzzJournalsInLog requires that the lines of an earlier mount leave no trace.
func FuzzJournalsInLog(f *testing.F) {
	f.Add(strings.Join([]string{looksAt(2), firstMountDone, asksFor(3), recoveryDone}, "\n"))
	f.Fuzz(func(t *testing.T, log string) {
		proctest.Bound(t, len(log))
		lines := strings.Split(log, "\n")
		once := journalNote{}.after(lines, "c:data", "c:data.0")
		if once.Count > once.Tried {
			t.Errorf("journals are invented: %+v", once)
		}
		if got := once.after(slices.Concat(lines, []string{mountBegins}, lines), "c:data", "c:data.0"); got != once {
			t.Errorf("after an earlier mount %+v, without it %+v", got, once)
		}
	})
}
