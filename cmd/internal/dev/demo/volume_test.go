package demo

import (
	"errors"
	"os"
	"slices"
	"testing"
)

var errStopped = errors.New("stopped")

func stopped() error { return errStopped }
func proceed() error { return nil }

// A machine that stops between its journal and its file leaves one record to restore.
// If the first replay stops as well, the second one does not write the record twice.
func TestVolume_ReplayRestoresOnce(t *testing.T) {
	v := volume{t.TempDir()}
	first := intent{"a", record{"n1", 1, 1, 7}}
	torn := intent{"a", record{"n1", 1, 2, 7}}
	if err := v.write(0, first, proceed); err != nil {
		t.Fatal(err)
	}
	if err := v.write(0, torn, stopped); !errors.Is(err, errStopped) {
		t.Fatalf("writing ended with %v", err)
	}
	if there, err := v.holds(torn); err != nil || there {
		t.Fatalf("the torn record is there: %v, %v", there, err)
	}
	if stored, err := v.replay(0, stopped); stored != 1 || !errors.Is(err, errStopped) {
		t.Fatalf("the first replay restored %d records and ended with %v", stored, err)
	}
	if stored, err := v.replay(0, proceed); stored != 0 || err != nil {
		t.Fatalf("the second replay restored %d records and ended with %v", stored, err)
	}
	if left, err := v.pending(0); err != nil || len(left) != 0 {
		t.Errorf("the journal still has %v, %v", left, err)
	}
	got, err := readRecords(v.file("a"))
	if want := []record{first.record, torn.record}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the file has %v, want %v (%v)", got, want, err)
	}
}

func TestVolume_UnusedJournal(t *testing.T) {
	v := volume{t.TempDir()}
	if stored, err := v.replay(3, proceed); stored != 0 || err != nil {
		t.Errorf("an unused journal restored %d records and ended with %v", stored, err)
	}
}

func TestVolume_DamagedJournal(t *testing.T) {
	v := volume{t.TempDir()}
	if err := os.WriteFile(v.journal(1), []byte("file=a node=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := v.replay(1, proceed); err == nil {
		t.Error("a damaged journal was replayed")
	}
	if left, _ := os.ReadFile(v.journal(1)); len(left) == 0 {
		t.Error("a damaged journal was emptied")
	}
}
