package jobtree

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func newFallbackRig(t *testing.T) *rig {
	proctest.Need(t, "setsid")
	r := &rig{t: t, work: t.TempDir(), noCgroup: "not wanted"}
	var err error
	r.self, err = Self()
	must(t, err)
	r.open(t.TempDir())
	r.Close() // it would search by itself
	return r
}

// startOrphans starts jobs that each have a command, and a second process that only its environment connects with them.
func (r *rig) startOrphans(count int) (commands, orphans []Process) {
	for i := range count {
		command, orphan := fmt.Sprint("command", i), fmt.Sprint("orphan", i)
		r.start("(" + sleeper(orphan) + " &); exec " + sleeper(command))
		commands, orphans = append(commands, r.process(command)), append(orphans, r.process(orphan))
	}
	return commands, orphans
}

func awaitExit(t *testing.T, all []Process) {
	t.Helper()
	proctest.Eventually(t, func() string {
		if slices.ContainsFunc(all, Process.Alive) {
			return "a process is alive"
		}
		return ""
	})
}

func TestSearch_OnceForAllJobs(t *testing.T) {
	r := newFallbackRig(t)
	commands, orphans := r.startOrphans(5)
	before := Searches()
	if got := r.Signal("s", 0); !slices.Equal(got, commands) || Searches() != before {
		t.Errorf("known are %v after %d searches, want %v after none", got, Searches()-before, commands)
	}
	r.Search([]string{"s"})
	r.Signal("s", syscall.SIGKILL)
	awaitExit(t, slices.Concat(commands, orphans))
	if got := Searches() - before; got != 1 {
		t.Errorf("%d searches, want 1", got)
	}
}

func TestSearch_IsSharedAndDelaysNoSignal(t *testing.T) {
	r := newFallbackRig(t)
	commands, orphans := r.startOrphans(5)
	r.Search([]string{"s"})
	for _, command := range commands {
		_ = command.Signal(syscall.SIGKILL)
	}
	awaitExit(t, commands)

	markSearch.running.Lock()
	var looking sync.WaitGroup
	for _, e := range r.of("s") {
		looking.Go(func() { r.with(e, func() { e.look() }) }) // the first look after the command's exit searches
	}
	proctest.Eventually(t, func() string {
		markSearch.mu.Lock()
		defer markSearch.mu.Unlock()
		if markSearch.next == nil || len(markSearch.next.queries) < len(commands) {
			return "not all jobs wait for the same search"
		}
		return ""
	})
	r.Signal("s", syscall.SIGKILL)
	awaitExit(t, orphans)
	markSearch.running.Unlock()
	looking.Wait()
	r.wantKeepers()
}

func TestTies_NeedsNoSearch(t *testing.T) {
	r := newFallbackRig(t)
	_, orphans := r.startOrphans(2)
	stranger, _ := startHolder(t)
	before := Searches()
	if !r.ties(orphans[1]) || r.ties(stranger) || Searches() != before {
		t.Errorf("tied: the orphan %v, a stranger %v; %d searches", r.ties(orphans[1]), r.ties(stranger), Searches()-before)
	}
}

func TestFindHolders_OfSeveralDescriptorsInOneSearch(t *testing.T) {
	first, firstPath := startHolder(t)
	second, secondPath := startHolder(t)
	found := map[string][]Process{}
	var descriptors []Descriptor
	want := map[string][]Process{firstPath: {first}, filepath.Base(secondPath): {second}, "/other" + firstPath: nil}
	for _, suffix := range []string{firstPath, filepath.Base(secondPath), "/other" + firstPath} { // the shortest is neither first nor last
		descriptors = append(descriptors, Descriptor{Suffix: suffix, Found: func(n Named) { found[suffix] = append(found[suffix], n.Process) }})
	}
	before := Searches()
	FindHolders(descriptors)
	for suffix := range want {
		if !slices.Equal(found[suffix], want[suffix]) {
			t.Errorf("%s: holders %v, want %v", suffix, found[suffix], want[suffix])
		}
	}
	if got := Searches() - before; got != 1 {
		t.Errorf("%d searches, want 1", got)
	}
}

// A process that a search has found may fork and exit before the job looks at it.
func TestSurvey_IsIncompleteIfAFoundProcessHasExited(t *testing.T) {
	child, _ := startHolder(t)
	for found, want := range map[Process]bool{child: true, {child.PID, child.Started - 1}: false} {
		if _, missed := (&Job{}).survey(&marked{found: []Process{found}}); missed.some == want {
			t.Errorf("%v: missed: %+v", found, missed)
		}
	}
}
