package programs

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// FuzzRecords takes its input as the record of a program and as the report of a kill. It starts no watcher, which would act on the
// processes that the input names.
func FuzzRecords(f *testing.F) {
	f.Add([]byte(`{"login_id":"1","session":7,"pid":42,"uid":1,"started":777,"name":"job","on_end":1,"lockspaces":["a"],"daemon":6,` +
		`"lease":{"term":8,"kill":9},"hold":{"since":1,"for":2},"terms":{"lock":"YQ==","until":3,"exec":{"job":"j","lease":{"kill":5}}},"ending":{"reason":1}}`))
	f.Add([]byte(`{"id":1,"lockspace":"YQ==","lock":"Yg==","process":"job[42]","reason":1,"at":5}`))
	dir := proctest.MemoryDir(f)
	if err := errors.Join(os.Mkdir(filepath.Join(dir, RecordDir), 0o700), os.Mkdir(filepath.Join(dir, KilledDir), 0o700)); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkStored(t, filepath.Join(dir, RecordDir, "1"), data, func() any { return loadedProgram(t, dir) })
		checkStored(t, filepath.Join(dir, KilledDir, "1"), data, func() any { return loadedKill(t, dir) })
	})
}

// checkStored requires that a record that one process accepts and saves means the same to the next. load returns a pointer.
func checkStored(t *testing.T, path string, data []byte, load func() any) {
	resave := func(data []byte) []byte {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		saved, err := json.Marshal(load())
		if err != nil {
			t.Fatal(err)
		}
		return saved
	}
	if saved := resave(data); string(saved) != "null" && !bytes.Equal(resave(saved), saved) {
		t.Errorf("%s has become %s", saved, resave(saved))
	}
}

func loadedProgram(t *testing.T, dir string) *Record {
	p := &Programs{dir: dir, byID: map[string]*Record{}}
	if err := p.load(); err != nil {
		t.Errorf("a record prevents the start: %v", err)
	}
	for id := range p.byID {
		if id != "1" {
			t.Errorf("the login ID %q, from which paths are made, is not the name of its file", id)
		}
	}
	return p.byID["1"]
}

func loadedKill(t *testing.T, dir string) *killReport {
	k := openKillReports(dir, host.SinceBoot, slog.New(slog.DiscardHandler))
	if _, err := os.Stat(k.path(1)); (err == nil) != (len(k.pending) == 1) {
		t.Errorf("the reports are %+v, and the file: %v", k.pending, err)
	}
	if len(k.pending) == 0 {
		return nil
	}
	return &k.pending[0]
}
