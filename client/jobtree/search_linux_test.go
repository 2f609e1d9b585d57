package jobtree

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func createFile(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// startHolder starts a child that has a new file open.
func startHolder(t *testing.T) (child Process, path string) {
	t.Helper()
	f := createFile(t, filepath.Join(t.TempDir(), "held"+rand.Text()))
	return startSleep(t, f), f.Name()
}

func holders(d Descriptor) (found []Process) {
	d.Found = func(n Named) { found = append(found, n.Process) }
	FindHolders([]Descriptor{d})
	return found
}

func TestEachProcess_FindsThoseThatStartMeanwhile(t *testing.T) {
	var late Process
	found := false
	eachProcess(func(s stat) bool {
		if late == (Process{}) {
			late = startSleep(t)
		}
		found = found || s.Process == late
		return true
	})
	if !found {
		t.Errorf("%v is not examined", late)
	}
}

func TestEachProcess_RepeatsAFailureForSomeRounds(t *testing.T) {
	for failures, want := range map[int]int{0: 1, rounds - 1: rounds, rounds: rounds} {
		tries := 0
		eachProcess(func(s stat) bool {
			if s.PID == os.Getpid() {
				tries++
			}
			return s.PID != os.Getpid() || tries > failures
		})
		if tries != want {
			t.Errorf("%d failures: %d tries", failures, tries)
		}
	}
}

func TestFindHolders_AreYoungerOrOfTheUser(t *testing.T) {
	child, path := startHolder(t)
	for _, x := range []struct {
		uid   int
		since uint64
		want  bool
	}{
		{os.Getuid(), child.Started + 1, true},
		{os.Getuid() + 1, child.Started, true},
		{os.Getuid() + 1, child.Started + 1, false},
	} {
		found := holders(Descriptor{Suffix: filepath.Base(path), UID: x.uid, Since: x.since})
		if slices.Contains(found, child) != x.want {
			t.Errorf("%+v: found %v", x, found)
		}
	}
}

// The node daemon has each descriptor open too, and kills the holders.
func TestFindHolders_LeavesOutTheCallerAndNoOther(t *testing.T) {
	wanted, similar := createFile(t, filepath.Join(t.TempDir(), "held")), createFile(t, filepath.Join(t.TempDir(), "held"))
	child := startSleep(t, similar, wanted, similar)
	var found []Process
	FindHolders([]Descriptor{
		{Suffix: wanted.Name(), Found: func(n Named) { found = append(found, n.Process) }},
		{Suffix: "held", Found: func(Named) {}},
	})
	if !slices.Equal(found, []Process{child}) {
		t.Errorf("holders %v, want %v", found, child)
	}
}

func TestFindHolders_SkipsAFileWithoutAReadableName(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer root.Close()
	tooLong := filepath.Join(slices.Repeat([]string{strings.Repeat("x", 250)}, 17)...)
	must(t, root.MkdirAll(tooLong, 0o700))
	deep, err := root.Open(tooLong)
	must(t, err)
	defer deep.Close()
	wanted := createFile(t, filepath.Join(t.TempDir(), "held"))
	child := startSleep(t, deep, wanted)
	if found := holders(Descriptor{Suffix: wanted.Name()}); !slices.Equal(found, []Process{child}) {
		t.Errorf("holders %v, want %v", found, child)
	}
}

func TestFindHolders_OfSeveralDescriptors(t *testing.T) {
	first, firstPath := startHolder(t)
	second, secondPath := startHolder(t)
	found := map[string][]Process{}
	var descriptors []Descriptor
	want := map[string][]Process{firstPath: {first}, filepath.Base(secondPath): {second}, "/other" + firstPath: nil}
	for _, suffix := range []string{firstPath, filepath.Base(secondPath), "/other" + firstPath} { // the shortest is neither first nor last
		descriptors = append(descriptors, Descriptor{Suffix: suffix, Found: func(n Named) { found[suffix] = append(found[suffix], n.Process) }})
	}
	FindHolders(descriptors)
	for suffix := range want {
		if !slices.Equal(found[suffix], want[suffix]) {
			t.Errorf("%s: holders %v, want %v", suffix, found[suffix], want[suffix])
		}
	}
}
