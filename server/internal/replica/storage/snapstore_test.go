package storage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/replicatest"
)

func framed(t *testing.T) []byte {
	var b bytes.Buffer
	w, err := NewFrameWriter(&b)
	must(t, err)
	_, err = w.Write([]byte("state"))
	must(t, errors.Join(err, w.Finish()))
	return b.Bytes()
}

func storeSnapshot(t *testing.T, s raft.SnapshotStore, content []byte) (string, error) {
	sink, err := s.Create(raft.SnapshotVersionMax, 7, 3, raft.Configuration{}, 1, nil)
	must(t, err)
	_, err = sink.Write(content)
	return sink.ID(), errors.Join(err, sink.Close())
}

func TestFrameReader_ReportsDamageAtTheEnd(t *testing.T) {
	for body, want := range map[string]error{"state": nil, "stale": ErrBadFrame, "sta": ErrBadFrame} {
		r, err := NewFrameReader(bytes.NewReader(bytes.Replace(framed(t), []byte("state"), []byte(body), 1)))
		must(t, err)
		if _, err := io.ReadAll(r); !errors.Is(err, want) {
			t.Errorf("%s: %v", body, err)
		}
	}
}

func TestSnapStore_ServesOnlyIntactSnapshots(t *testing.T) {
	dir := replicatest.MemoryDir(t)
	inner, err := raft.NewFileSnapshotStore(dir, SnapRetain, io.Discard)
	must(t, err)
	s := &SnapStore{inner}
	if _, err := storeSnapshot(t, s, framed(t)[:12]); !errors.Is(err, ErrBadFrame) {
		t.Fatalf("half a snapshot: %v", err)
	}
	id, err := storeSnapshot(t, s, framed(t))
	must(t, err)
	_, r, err := s.Open(id)
	must(t, err)
	must(t, r.Close())

	path := filepath.Join(dir, "snapshots", id)
	must(t, os.CopyFS(filepath.Join(dir, "snapshots", "3-9-1"), os.DirFS(path)))
	if _, _, err := s.Open("3-9-1"); err == nil {
		t.Error("opened under the name of a later entry")
	}
	meta, err := os.ReadFile(path + "/meta.json")
	must(t, err)
	must(t, os.WriteFile(path+"/meta.json", bytes.Replace(meta, []byte(`"ConfigurationIndex":1`), []byte(`"ConfigurationIndex":2`), 1), 0o600))
	if _, _, err := s.Open(id); err == nil {
		t.Error("opened with changed metadata")
	}
}

// lateFailure fails after the snapshot is complete, as when an older one cannot be removed.
type lateFailure struct{ raft.SnapshotSink }

func (s lateFailure) Close() error { return errors.Join(s.SnapshotSink.Close(), syscall.EIO) }

func TestSnapshot_CompleteOneSurvivesALateFailure(t *testing.T) {
	dir := replicatest.MemoryDir(t)
	inner, err := raft.NewFileSnapshotStore(dir, SnapRetain, io.Discard)
	must(t, err)
	sink, err := FlushingSnaps{inner, filepath.Join(dir, "snapshots")}.Create(raft.SnapshotVersionMax, 7, 3, raft.Configuration{}, 1, nil)
	must(t, err)
	flushing := sink.(*flushingSink)
	flushing.SnapshotSink = lateFailure{flushing.SnapshotSink}
	_, err = sink.Write([]byte("state"))
	must(t, err)
	if err := sink.Close(); !errors.Is(err, syscall.EIO) {
		t.Errorf("closed with %v", err)
	}
	_, r, err := inner.Open(sink.ID())
	must(t, err)
	must(t, r.Close())
}
