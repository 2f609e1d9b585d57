package jobtree

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// startSleep starts a child with an environment and some open files, and waits until it is loaded.
func startSleep(t *testing.T, env []string, files ...*os.File) Process {
	t.Helper()
	cmd := exec.Command("sleep", "600")
	cmd.Env, cmd.ExtraFiles = env, files
	must(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	var s stat
	proctest.Eventually(t, func() string {
		s, _ = readStat(cmd.Process.Pid)
		if _, known := s.marks(); !known {
			return "it is still loading"
		}
		return ""
	})
	return s.Process
}

func end(t *testing.T, p Process) {
	t.Helper()
	_ = p.Signal(syscall.SIGKILL)
	awaitExit(t, []Process{p})
}

func TestEachProcess_FindsThoseThatStartMeanwhile(t *testing.T) {
	var late Process
	found := false
	_, err := eachProcess(func(s stat) bool {
		if late == (Process{}) {
			late = startSleep(t, nil)
		}
		found = found || s.Process == late
		return true
	})
	if !found || err != nil {
		t.Errorf("%v is not examined: %v", late, err)
	}
}

func TestEachProcess_RepeatsAFailureForSomeRounds(t *testing.T) {
	for failures, want := range map[int]int{rounds - 1: 0, rounds: 1} {
		tries := 0
		undone, _ := eachProcess(func(s stat) bool {
			if s.PID == os.Getpid() {
				tries++
			}
			return s.PID != os.Getpid() || tries > failures
		})
		if tries != rounds || len(undone) != want {
			t.Errorf("%d failures: %d tries, undone: %v", failures, tries, undone)
		}
	}
}

func TestSearch_TakesOnlyMarkedProcessesOfTheUser(t *testing.T) {
	j := New(Process{}, 0)
	child := startSleep(t, j.Mark(nil))
	startSleep(t, []string{"OTHER=x:" + j.ID})
	own, foreign := &marked{id: j.ID, uid: os.Getuid(), since: child.Started}, &marked{id: j.ID, uid: os.Getuid() + 1, since: child.Started}
	younger := &marked{id: j.ID, uid: os.Getuid(), since: child.Started + 1}
	markSearch.answer(own, foreign, younger)
	if !slices.Equal(own.found, []Process{child}) || len(foreign.found)+len(younger.found) > 0 {
		t.Errorf("found for the user: %v, for another one: %v, for a younger job: %v", own.found, foreign.found, younger.found)
	}
}

func TestSearch_IsUnsureOfAnUnreadableProcess(t *testing.T) {
	for _, x := range []struct {
		uid           int
		exits, unsure bool
	}{{os.Getuid(), false, true}, {os.Getuid() + 1, false, false}, {os.Getuid() + 1, true, true}} {
		child, tries := startSleep(t, nil), 0
		q := &marked{uid: x.uid, since: child.Started}
		searchMarks([]*marked{q}, func(s stat) ([]string, bool) {
			if s.Process != child {
				return nil, true
			}
			if tries++; tries == rounds && x.exits {
				end(t, child)
			}
			return nil, false
		})
		if q.unsure != x.unsure {
			t.Errorf("%+v: unsure: %v", x, q.unsure)
		}
	}
}

func TestEnvironment_IsKnownIfEveryProcessSeemsToLoad(t *testing.T) {
	defer func(before func() bool) { showsAddresses = before }(showsAddresses)
	s, _ := readStat(os.Getpid())
	s.loading = true
	for _, shows := range []bool{true, false} {
		showsAddresses = func() bool { return shows }
		if _, known := s.marks(); known == shows {
			t.Errorf("addresses are shown: %v, known: %v", shows, known)
		}
	}
}

func TestKeepers_SearchAgainBeforeTheyAreDone(t *testing.T) {
	self, err := Self()
	must(t, err)
	j := New(self, os.Getuid())
	former := startSleep(t, nil)
	_ = j.Started(former.PID)
	for range 2 {
		orphan := startSleep(t, j.Mark(nil))
		end(t, former)
		if keepers, done := j.Keepers(); done || len(keepers) != 1 || keepers[0].Process != orphan {
			t.Fatalf("keepers %v, done: %v; want %v", keepers, done, orphan)
		}
		former = orphan
	}
}

func TestSignal_KillsKnownProcessesBeforeTheSearch(t *testing.T) {
	j := New(Process{}, os.Getuid())
	root := startSleep(t, nil)
	j.Root = root
	var killing sync.WaitGroup
	defer killing.Wait()
	markSearch.running.Lock()
	defer markSearch.running.Unlock()
	killing.Go(func() { _ = j.Signal(syscall.SIGKILL) })
	awaitExit(t, []Process{root})
}

func createFile(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// The node daemon has each descriptor open too, and kills the holders.
func TestFindHolders_LeavesOutTheCallerAndNoOther(t *testing.T) {
	wanted, similar := createFile(t, filepath.Join(t.TempDir(), "held")), createFile(t, filepath.Join(t.TempDir(), "held"))
	child := startSleep(t, nil, similar, wanted, similar)
	var found []Process
	FindHolders([]Descriptor{
		{Suffix: wanted.Name(), Found: func(n Named) { found = append(found, n.Process) }},
		{Suffix: "held", Found: func(Named) {}},
	})
	if !slices.Equal(found, []Process{child}) {
		t.Errorf("holders %v, want %v", found, child)
	}
}

func TestHolders_SkipAFileWithoutAReadableName(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer root.Close()
	tooLong := filepath.Join(slices.Repeat([]string{strings.Repeat("x", 250)}, 17)...)
	must(t, root.MkdirAll(tooLong, 0o700))
	deep, err := root.Open(tooLong)
	must(t, err)
	defer deep.Close()
	wanted := createFile(t, filepath.Join(t.TempDir(), "held"))
	child := startSleep(t, nil, deep, wanted)
	if found := Holders(wanted.Name(), 0, 0); len(found) != 1 || found[0].Process != child {
		t.Errorf("holders %v, want %v", found, child)
	}
}
