package live

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestSilenceReader_AnswersWhileTheFileCannotBeOpened(t *testing.T) {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var r SilenceReader
	want := func(when string, age time.Duration, known bool) {
		t.Helper()
		if session, silence, ok := r.Silence(dir); ok != known || known && (session != 7 || silence.Truncate(time.Hour) != age) {
			t.Errorf("%s: session %d, silent for %v, known: %v", when, session, silence, ok)
		}
	}
	want("before the login", 0, false)
	w, err := NewProofWriter(dir, 7, SinceBoot)
	must(err)
	defer w.Close()
	must(w.Write(3*time.Hour, 0))
	want("after a heartbeat", 3*time.Hour, true)

	path := filepath.Join(dir, ProofFile)
	must(os.Remove(path))
	must(os.Symlink(ProofFile, path)) // open fails with ELOOP
	must(w.Write(time.Hour, 0))
	want("without open", time.Hour, true)
	must(r.file.Close())
	must(w.Write(0, 0))
	want("without open and read", time.Hour, true)
	must(os.Remove(path))
	want("without the file", 0, false)
}

func TestSilenceReader_RepeatsItsFirstRead(t *testing.T) {
	for fails, want := range map[time.Duration]bool{firstReadPatience / 2: true, 2 * firstReadPatience: false} {
		dir := t.TempDir()
		path := filepath.Join(dir, ProofFile)
		w, err := NewProofWriter(dir, 7, SinceBoot)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Write(0, 0), os.Rename(path, path+".good"), os.Symlink(ProofFile, path)); err != nil { // open fails with ELOOP
			t.Fatal(err)
		}
		w.Close()
		synctest.Test(t, func(t *testing.T) {
			defer time.AfterFunc(fails, func() { _ = os.Rename(path+".good", path) }).Stop()
			var r SilenceReader
			if _, _, known := r.Silence(dir); known != want {
				t.Errorf("reads fail for %v: known is %v", fails, known)
			}
		})
	}
}
