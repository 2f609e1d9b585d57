package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
)

// TestMark: only lock servers get the mark and the keys, and keep them when their bundles are written again.
func TestMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for the wait for the lock
		dir := filepath.Join(t.TempDir(), "farm")
		command := func(line string) {
			t.Helper()
			if r := run(append(strings.Fields(line), "--dir", dir)...); r.Code != 0 {
				t.Fatalf("%+v", r)
			}
		}
		check := func(machine string, marked bool, keys int) {
			t.Helper()
			data, _ := os.ReadFile(filepath.Join(dir, machine+bundle.Suffix))
			b, err := bundle.Decode(data)
			if err != nil {
				t.Fatal(err)
			}
			if mark, n := b.Files[bundle.MarkFile], len(b.Files[bundle.KeyFile])/ccs.KeySize; (mark != nil) != marked || n != keys {
				t.Errorf("%s has the mark %q and %d keys", machine, mark, n)
			}
		}
		command("init farm --lock-servers lk1 --device me agent=fence_manual lk1 192.0.2.1 --fence me fs2 192.0.2.2 --fence me")
		check("lk1", false, 1)

		first, second, key := strings.Repeat("a", 32), strings.Repeat("b", 32), bytes.Repeat([]byte{7}, ccs.KeySize)
		var commands sync.WaitGroup
		for range 4 {
			commands.Go(func() {
				if err := cert.Mark(dir, first, key); err != nil {
					t.Error(err)
				}
			})
		}
		commands.Wait()
		check("lk1", true, 2)
		command("cert bundle")
		check("lk1", true, 2)
		check("fs2", false, 0)

		unlock, err := cert.LockDirectory(dir)
		if err != nil {
			t.Fatal(err)
		}
		if same, other := cert.Mark(dir, first, key), cert.Mark(dir, second, nil); same != nil || other == nil {
			t.Errorf("in a locked directory: without a change %v, with one %v", same, other)
		}
		unlock()
		if err := cert.Mark(dir, second, nil); err != nil || !slices.Equal(cert.Clusters(dir), []string{second, first}) {
			t.Errorf("the IDs are %v: %v", cert.Clusters(dir), err)
		}
	})
}
