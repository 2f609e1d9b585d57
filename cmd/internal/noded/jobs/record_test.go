package jobs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

func TestOpen_RemovesOnlyWhatWasBeingWritten(t *testing.T) {
	for name, c := range map[string]struct {
		suffix string
		change func(string) string
		kept   bool
	}{
		"a whole record":   {"", func(s string) string { return s }, true},
		"a temporary file": {".new", func(s string) string { return s }, false},
		"half a record":    {"", func(s string) string { return s[:len(s)/2] }, false},
		"a wrong type":     {"", func(s string) string { return `{"deadline":"soon",` + s[1:] }, false},
		"no session":       {"", func(s string) string { return strings.Replace(s, `["s"]`, `[]`, 1) }, false},
	} {
		withRig(t, func(r *rig) {
			r.add("other", Child, r.self(), lease)
			path := r.table.path(r.add("s", Child, r.self(), joblife.Terms{}))
			text, err := os.ReadFile(path)
			r.must(errors.Join(err, os.Remove(path), os.WriteFile(path+c.suffix, []byte(c.change(string(text))), 0o600)))
			r.must(r.restart())
			if _, err := os.Stat(path + c.suffix); r.table.Has("s") != c.kept || (err == nil) != c.kept || !r.table.Has("other") {
				r.t.Errorf("%s: has the job: %v, and the other: %v; its file: %v", name, r.table.Has("s"), r.table.Has("other"), err)
			}
		})
	}
}

// No lease is guarded until Open returns.
func TestOpen_PassesOverWhatItCannotRead(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add("s", Child, r.self(), lease)
		huge := r.table.path("02")
		r.must(errors.Join(syscall.Mkfifo(r.table.path("01"), 0o600), os.WriteFile(huge, nil, 0o600), os.Truncate(huge, host.MaxText+1)))
		began := time.Now()
		r.must(r.restart())
		if _, err := os.Stat(huge); err != nil || !r.table.Has("s") || time.Since(began) > 0 {
			r.t.Errorf("after %v the job is loaded: %v; the unread file: %v", time.Since(began), r.table.Has("s"), err)
		}
	})
}

func TestOpen_LosesNoJobToAFailedCall(t *testing.T) {
	withRig(t, func(r *rig) {
		_, command := r.addCommand("s", lease)
		proctest.WithoutDescriptors(r.t, func() {
			if err := r.restart(); !jobtree.IsTransient(err) {
				r.t.Errorf("opened with %v", err)
			}
		})
		r.must(r.restart())
		r.wantKeepers("s", command)
	})
}

func TestKillAll_EndsCommandsButNoProgram(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(KillAll(dir), os.Mkdir(filepath.Join(dir, Dir), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file, fields string
		want         syscall.Signal
	}{
		{"01", "", kill},
		{"01", `,"of_parent":true`, kill},
		{"01", `,"of_program":true`, testbed.Spared},
		{"01", `,"released":true`, testbed.Spared},
		{"01.new", "", testbed.Spared},
	} {
		s, path := testbed.StartSleeper(t), filepath.Join(dir, Dir, c.file)
		text := fmt.Sprintf(`{"id":"01","logins":["s"],"root":{"pid":%d,"started":%d}%s}`, s.ID.PID, s.ID.Started, c.fields)
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), KillAll(dir), os.Remove(path)); err != nil {
			t.Fatal(err)
		}
		s.WantFate(t, fmt.Sprintf("%+v: the process", c), c.want)
	}
}
