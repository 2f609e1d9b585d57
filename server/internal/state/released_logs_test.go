//go:build e2e

package state_test

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

var recordRelease = flag.Bool("record", false, "TestRelease_SameResults builds the releases that -run selects, and stores their logs and results")

// storedStep is a log entry with what a release made of it. Index 1 begins another log.
type storedStep struct {
	Index uint64
	Entry []byte
	// Digest covers the results of all entries so far. It is 0, and Snapshot is nil, if it was not kept.
	Digest   uint64
	Snapshot []byte
}

func storedLogs(of proctest.Release) string {
	return filepath.Join("testdata", "releases", of.Version+".gob.gz")
}

// storeSteps keeps only some digests and snapshots, since they take most of the space.
func storeSteps(t *testing.T, of proctest.Release, steps []storedStep) {
	t.Helper()
	for i := range steps {
		if steps[i].Index%10 != 0 {
			steps[i].Digest = 0
		}
		if steps[i].Index%400 != 0 {
			steps[i].Snapshot = nil
		}
	}
	var file bytes.Buffer
	w := gzip.NewWriter(&file)
	if err := errors.Join(gob.NewEncoder(w).Encode(steps), w.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(storedLogs(of), file.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// replayStored applies the stored logs of a release, and compares digests and snapshots.
func replayStored(t *testing.T, of proctest.Release) {
	t.Helper()
	file, err := os.ReadFile(storedLogs(of))
	if err != nil {
		t.Fatalf("%v: run this subtest with -record", err)
	}
	var steps []storedStep
	r, err := gzip.NewReader(bytes.NewReader(file))
	if err == nil {
		err = gob.NewDecoder(r).Decode(&steps)
	}
	if err != nil {
		t.Fatal(err)
	}

	s, highest := state.New(), uint32(0)
	for i, step := range steps {
		if step.Index == 1 {
			s = state.New()
		}
		if err := step.replay(s); err != nil {
			t.Fatalf("step %d, at index %d and level %d: %v", i, step.Index, s.Level(), err)
		}
		highest = max(highest, s.Level())
	}
	if highest != of.Level {
		t.Errorf("the logs reach level %d, want %d", highest, of.Level)
	}
}

func (step storedStep) replay(s *state.State) error {
	stamp, c, err := codec.Decode(step.Entry)
	if err != nil {
		return err
	}
	s.Apply(step.Index, stamp, c)
	if step.Digest != 0 && step.Digest != s.Digest() {
		return errors.New("one of the last ten entries has another result than in the release")
	}
	if step.Snapshot == nil {
		return nil
	}
	restored, err := codec.ReadSnapshot(bytes.NewReader(step.Snapshot))
	if err != nil {
		return err
	}
	return same(restored, s)
}
