package handshake

import (
	"os"
	"testing"

	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

func startedAs(starts uint64, ids ...storage.StartID) Hello {
	return Hello{Server: "lk2", Starts: starts, StartIDs: ids}
}

func TestLedger_RejectsCopies(t *testing.T) {
	for what, h := range map[string]Hello{
		"the original":        startedAs(3, storage.StartID{3}, storage.StartID{2}),
		"fewer starts":        startedAs(1, storage.StartID{1}),
		"other starts":        startedAs(3, storage.StartID{3}, storage.StartID{9}),
		"too many to compare": startedAs(900, storage.StartID{9}),
	} {
		l := NewLedger(storage.NewFolder(replicatest.MemoryDir(t)))
		_, err := l.CheckDisk(startedAs(2, storage.StartID{2}))
		must(t, err)
		if v, err := l.CheckDisk(h); err != nil || (v.Code == VerdictOK) != (what == "the original") {
			t.Errorf("%s: %+v, %v", what, v, err)
		}
	}
}

func TestLedger_AcceptsOnlyARecordedStart(t *testing.T) {
	dir := replicatest.MemoryDir(t)
	l := NewLedger(storage.NewFolder(dir))
	for _, h := range []Hello{startedAs(1, storage.StartID{1}), startedAs(2, storage.StartID{2}, storage.StartID{1})} {
		must(t, os.RemoveAll(dir))
		for attempt := range 2 {
			if _, err := l.CheckDisk(h); err == nil {
				t.Errorf("start %d, attempt %d: accepted without a record", h.Starts, attempt)
			}
		}
		must(t, os.Mkdir(dir, 0o700))
		if v, err := l.CheckDisk(h); err != nil || v.Code != VerdictOK {
			t.Errorf("start %d: %+v, %v", h.Starts, v, err)
		}
	}
}
