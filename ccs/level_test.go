package ccs

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/proto/goldentest"
)

// keyLevels returns a line for each key that has a meaning for the servers: its place, and its
// level if that is not the first.
func keyLevels(t *testing.T) []string {
	t.Helper()
	// The place of a key, and a text in which it can stand.
	places := []struct{ file, section, format string }{
		{ClusterFile, "cluster", "cluster { %s }"},
		{ClusterFile, "cluster/lock_gulm", "cluster { lock_gulm { %s } }"},
		{NodesFile, "nodes/NODE", "nodes { n1 { %s } }"},
	}
	read := func(file, text string) *loader {
		l := &loader{}
		if _, err := l.build(map[string][]byte{file: []byte(text)}); err == nil {
			t.Fatalf("%s is a whole configuration", text)
		}
		return l
	}

	var lines []string
	for _, p := range places {
		// The fault of an unknown key lists the known ones.
		var known string
		for _, f := range read(p.file, fmt.Sprintf(p.format, "0000000000 = 1")).faults {
			if _, list, ok := strings.Cut(f.Cure, "known keys: "); ok {
				known = list
			}
		}
		if known == "" {
			t.Fatalf("no keys are known in %s", p.section)
		}
		for _, key := range strings.Fields(known) {
			line := p.section + "/" + key
			// The level is noted although the value may be wrong.
			value := read(p.file, fmt.Sprintf(p.format, key+" = 1"))
			if level, _ := value.cfg.Level(); level > 1 {
				line += fmt.Sprint(" level ", level)
			}
			lines = append(lines, line)
		}
	}
	return lines
}

func readLines(t *testing.T, path string) []string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(data)), "\n")
}

// TestLevels: the keys of a release stay, and one that comes afterwards has a level of its own.
func TestLevels(t *testing.T) {
	released := readLines(t, "../deploy/ci/released/settings.txt")
	releasedLevel, err := strconv.Atoi(readLines(t, "../deploy/ci/released/level")[0])
	if err != nil {
		t.Fatal(err)
	}
	now := slices.DeleteFunc(keyLevels(t), func(line string) bool { return strings.Contains(line, "/next_") })
	for _, line := range now {
		level := 1
		if _, text, ok := strings.Cut(line, " level "); ok {
			level, _ = strconv.Atoi(text)
		}
		if level <= releasedLevel && !slices.Contains(released, line) {
			t.Fatalf("%s is new, and servers of level %d, which is released, do not know it: write since: %d beside the key", line, level, releasedLevel+1)
		}
	}
	for _, line := range released {
		if !slices.Contains(now, line) {
			t.Errorf("%s is released and has to stay", line)
		}
	}
	goldentest.Check(t, "testdata/levels.txt", strings.Join(now, "\n")+"\n")
}
