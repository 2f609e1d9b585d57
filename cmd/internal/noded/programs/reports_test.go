package programs

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

func reportsIn(dir string) *killReports {
	return openKillReports(dir, host.SinceBoot, slog.New(slog.DiscardHandler))
}

// flushedLocks returns the locks that the pending reports name.
func flushedLocks(k *killReports) (locks []string) {
	_ = k.flush(context.Background(), func(_ context.Context, req *gulmv1.ReportKillRequest) error {
		locks = append(locks, string(req.GetLock()))
		return nil
	})
	return locks
}

func TestKillReports_OutlastTheProcessUntilConfirmed(t *testing.T) {
	dir := t.TempDir()
	reportsIn(dir).report(killedJob{Key: "1", Lock: "a\xff\n"})
	reportsIn(dir).report(killedJob{Key: "1", Lock: "repeated"})
	reportsIn(dir).report(killedJob{Key: "2", Lock: "b", Process: strings.Repeat("\x01", 1<<16)})
	if err := os.WriteFile(filepath.Join(dir, KilledDir, "damaged"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if reportsIn(dir).flush(t.Context(), func(context.Context, *gulmv1.ReportKillRequest) error { return gulmerr.ErrUnavailable }) == nil {
		t.Error("no error without a master")
	}
	if got := flushedLocks(reportsIn(dir)); !slices.Equal(got, []string{"a\xff\n", "b"}) {
		t.Errorf("sent %q", got)
	}
	if left, err := os.ReadDir(filepath.Join(dir, KilledDir)); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

func TestKillReports_AreBoundedAndNeedNoDirectory(t *testing.T) {
	k := reportsIn(t.TempDir())
	if err := os.Remove(k.dir); err != nil {
		t.Fatal(err)
	}
	for range maxKillReports + 1 {
		k.report(killedJob{})
	}
	if got := len(flushedLocks(k)); got != maxKillReports {
		t.Errorf("sent %d", got)
	}
}
