package storage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// Snapshots are long pieces of work beside the log: of processor time on all servers at about the same time, and of
// writes that the next entry of the log would wait for. So both are done bit by bit.
const (
	// restShare is how much longer than it works the writer of a snapshot rests, and longestRest the limit of one rest.
	restShare   = 3
	longestRest = 20 * time.Millisecond
	// flushSize is how many bytes of a snapshot are written to the disk at once.
	flushSize = 1 << 20
)

// restingWriter rests after each write, until stop is closed.
type restingWriter struct {
	w     io.Writer
	stop  <-chan struct{}
	since time.Time // when the present piece of work began
}

// Write implements io.Writer.
func (r *restingWriter) Write(p []byte) (int, error) {
	n, err := r.w.Write(p)
	select {
	case <-time.After(min(restShare*time.Since(r.since), longestRest)):
	case <-r.stop:
	}
	r.since = time.Now()
	return n, err
}

// FlushingSnaps keeps snapshots in the folder dir. raft's own store flushes them at their end only.
type FlushingSnaps struct {
	raft.SnapshotStore
	Dir string
}

// Create implements raft.SnapshotStore.
func (s FlushingSnaps) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, conf, confIndex, t)
	if err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(s.Dir, sink.ID()+".tmp", "state.bin"), os.O_WRONLY, 0) // raft keeps its own to itself
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return &flushingSink{SnapshotSink: sink, file: file}, nil
}

type flushingSink struct {
	raft.SnapshotSink
	file    *os.File
	pending int // bytes
}

// Write implements io.Writer.
func (s *flushingSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.pending += n
	if err == nil && s.pending >= flushSize {
		s.pending = 0
		err = s.file.Sync()
	}
	return n, err
}

// Close implements raft.SnapshotSink.
func (s *flushingSink) Close() error {
	// raft syncs both files of the snapshot and its name, but not the names of these files.
	if err := SyncFolder(filepath.Dir(s.file.Name())); err != nil {
		return s.finish(errors.Join(err, s.SnapshotSink.Cancel()))
	}
	return s.finish(s.SnapshotSink.Close())
}

// Cancel implements raft.SnapshotSink.
func (s *flushingSink) Cancel() error { return s.finish(s.SnapshotSink.Cancel()) }

// finish frees the space of a snapshot that has failed. On a full disk raft's store leaves it behind, with its file open.
func (s *flushingSink) finish(err error) error {
	// One that has its final name is complete, even if a later step has failed.
	unfinished := filepath.Dir(s.file.Name())
	if _, statErr := os.Stat(strings.TrimSuffix(unfinished, ".tmp")); err != nil && errors.Is(statErr, fs.ErrNotExist) {
		err = errors.Join(err, s.file.Truncate(0), os.RemoveAll(unfinished))
	}
	return errors.Join(err, s.file.Close())
}

// NewRestingWriter returns a writer to w that rests between writes until stop is closed.
func NewRestingWriter(w io.Writer, stop <-chan struct{}) io.Writer {
	return &restingWriter{w: w, stop: stop, since: time.Now()}
}
