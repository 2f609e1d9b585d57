package main

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

// sealedFarm returns a directory with the key of a configuration that has a password, and that configuration.
func sealedFarm(t *testing.T, c *tooltest.Cluster) (string, ccs.Source) {
	t.Helper()
	source, key := sourceIn(t, c.Dir), bytes.Repeat([]byte{1}, ccs.KeySize)
	source.Fence = []byte(`fence_devices { people { agent = "fence_sim" passwd = "hidden-word" } }`)
	source, err := ccs.Seal(source, key)
	if err != nil {
		t.Fatal(err)
	}
	source.Key = key
	putFile(t, filepath.Join(c.Dir, ccs.KeyFile), key)
	return c.Dir, source
}

func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[e.Name()] = string(data)
	}
	return files
}

func TestStateCheck_OnlyReads(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(method string, _ *tooltest.Script) { t.Errorf("%s was called", method) }
	})
	dir, source := sealedFarm(t, c)
	t.Chdir(dir)
	if err := os.Symlink(backupOf(t, stateWith(t, source, source)), "farm.state"); err != nil {
		t.Fatal(err)
	}
	before := filesIn(t, dir)
	r := run("state", "check", "farm.state")
	r.Stdout = regexp.MustCompile(`\(\w+ ago\)`).ReplaceAllString(r.Stdout, "(AGE ago)")
	golden(t, c, "state/checked.txt", 0, r)
	if !maps.Equal(before, filesIn(t, dir)) {
		t.Error("the directory has changed")
	}
}

func TestStateCheck_Faults(t *testing.T) {
	unfolded(t)
	c := tooltest.Start(t, 1, nil)
	dir, source := sealedFarm(t, c)
	good := backupOf(t, stateWith(t, source))
	rejected := func(file, dir, want string) {
		t.Helper()
		if r := run("state", "check", file, "--config", dir); r.Code != gulmerr.ExitFailed || !strings.Contains(r.Stderr, want) || !strings.Contains(r.Stderr, file) {
			t.Errorf("want %q: %+v", want, r)
		}
	}
	wantSuccess(t, run("state", "check", good, "--config", dir))

	other := t.TempDir()
	rejected(good, other, "config.key is missing")
	putFile(t, filepath.Join(other, ccs.KeyFile), bytes.Repeat([]byte{2}, ccs.KeySize))
	rejected(good, other, "config.key is another key, so these passwords cannot be decrypted: people/password")
	wantSuccess(t, run("state", "check", backupOf(t, stateWith(t, sourceIn(t, c.Dir))), "--config", other)) // it has no password

	data, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	damaged := [][]byte{nil, data[:len(data)/2], data[:len(data)-1], slices.Concat(data, []byte{0})}
	for _, at := range []int{0, len(data) / 2, len(data) - 1} {
		flipped := slices.Clone(data)
		flipped[at] ^= 1
		damaged = append(damaged, flipped)
	}
	for _, data := range damaged {
		putFile(t, filepath.Join(other, "damaged"), data)
		rejected(filepath.Join(other, "damaged"), dir, "not a usable backup")
	}

	later := stateWith(t, source)
	later.Apply(later.Index()+1, 1, servertest.StateRaiseLevel{Term: later.Term(), Level: servertest.CodecNewest + 1, Release: "v9.0.0"})
	rejected(backupOf(t, later), dir, "v9.0.0")
	rejected(backupOf(t, servertest.StateNew()), dir, "no state of a cluster")
	rejected(backupOf(t, stateWith(t, ccs.Source{Cluster: []byte("{")}, source)), dir, "version 1 of the configuration")

	if r := run("state", "check", backupOf(t, stateWith(t)), "--config", dir); r.Code != 0 || !strings.Contains(r.Stderr, "lacks the configuration") {
		t.Errorf("a backup of an earlier release: %+v", r)
	}
}
