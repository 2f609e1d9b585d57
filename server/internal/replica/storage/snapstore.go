package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

// Beneath the frame, each stored snapshot ends in a seal that binds the bytes to
// what raft's meta data say about them: index, term, configuration. raft's own
// checksum covers the bytes only, and raft skips in silence what it cannot read.
const (
	sealMagic = "GLMSEAL\x01"
	sealLen   = len(sealMagic) + 8 + 8 + 8 + 4 + 8 + 4 + 4
)

// SnapRetain is how many snapshots a store keeps.
const SnapRetain = 2

// ErrOldSnapshot rejects a snapshot that would replace a newer one.
var ErrOldSnapshot = errors.New("this server has a newer snapshot")

// SnapStore wraps a snapshot store: it keeps whole snapshots only and verifies a
// snapshot before it is read.
type SnapStore struct {
	Inner raft.SnapshotStore
}

var _ raft.SnapshotStore = (*SnapStore)(nil)

func appendSeal(m *raft.SnapshotMeta, size uint64, sum uint32) []byte {
	b := []byte(sealMagic)
	b = binary.BigEndian.AppendUint64(b, m.Index)
	b = binary.BigEndian.AppendUint64(b, m.Term)
	b = binary.BigEndian.AppendUint64(b, m.ConfigurationIndex)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(raft.EncodeConfiguration(m.Configuration), Castagnoli))
	b = binary.BigEndian.AppendUint64(b, size)
	b = binary.BigEndian.AppendUint32(b, sum)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, Castagnoli))
}

// Create implements raft.SnapshotStore.
func (s *SnapStore) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	inner, err := s.Inner.Create(v, index, term, conf, confIndex, t)
	if err != nil {
		return nil, err
	}
	return &snapSink{
		SnapshotSink: inner,
		store:        s.Inner,
		meta:         raft.SnapshotMeta{Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex},
		frame:        newFrameChecker(),
		sum:          crc32.New(Castagnoli),
	}, nil
}

// List implements raft.SnapshotStore.
func (s *SnapStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.Inner.List()
	if err != nil {
		return nil, err
	}
	out := make([]*raft.SnapshotMeta, len(metas))
	for i, m := range metas {
		c := *m
		c.Size -= int64(sealLen)
		out[i] = &c
	}
	return out, nil
}

// Open implements raft.SnapshotStore. It reads the snapshot twice: once to
// verify it, once to hand it out.
func (s *SnapStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.Verify(id); err != nil {
		return nil, nil, err
	}
	m, rc, err := s.Inner.Open(id)
	if err != nil {
		return nil, nil, err
	}
	c := *m
	c.Size -= int64(sealLen)
	return &c, readCloser{io.LimitReader(rc, c.Size), rc}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

// Verify reads the snapshot called id and compares it with its seal, its frame,
// its name and its meta data.
func (s *SnapStore) Verify(id string) error {
	m, rc, err := s.Inner.Open(id)
	if err != nil {
		return fmt.Errorf("cannot be opened: %w", err)
	}
	defer rc.Close()

	term, index, _, err := ParseSnapshotName(id)
	if err != nil {
		return err
	}
	if m.ID != id || m.Index != index || m.Term != term {
		return fmt.Errorf("metadata is that of snapshot %s at index %d of term %d", m.ID, m.Index, m.Term)
	}
	if m.Version != raft.SnapshotVersionMax {
		return fmt.Errorf("metadata is of version %d", m.Version)
	}

	body := m.Size - int64(sealLen)
	if body < 0 {
		return errors.New("too short")
	}
	frame, sum := newFrameChecker(), crc32.New(Castagnoli)
	if _, err := io.CopyN(io.MultiWriter(frame, sum), rc, body); err != nil {
		return fmt.Errorf("shorter than its metadata says: %w", err)
	}

	seal, err := io.ReadAll(io.LimitReader(rc, int64(sealLen)+1))
	if err != nil {
		return err
	}
	if string(seal) != string(appendSeal(m, uint64(body), sum.Sum32())) {
		return errors.New("contents and metadata do not belong together")
	}
	return frame.check()
}

// ParseSnapshotName splits a name made by raft's snapshot store.
func ParseSnapshotName(id string) (term, index, msec uint64, err error) {
	parts := strings.Split(id, "-")
	if len(parts) != 3 {
		return 0, 0, 0, fmt.Errorf("%q is not the name of a snapshot", id)
	}
	var v [3]uint64
	for i, p := range parts {
		if v[i], err = strconv.ParseUint(p, 10, 64); err != nil {
			return 0, 0, 0, fmt.Errorf("%q is not the name of a snapshot", id)
		}
	}
	return v[0], v[1], v[2], nil
}

// StoredSnapshot is a finished snapshot, whether or not raft can read it.
type StoredSnapshot struct {
	Name string
	At   Position // its last entry
	Msec uint64   // when it was made
}

// snapSink seals a snapshot when it is closed, and discards one that is not whole or not the newest.
type snapSink struct {
	raft.SnapshotSink
	store  raft.SnapshotStore
	meta   raft.SnapshotMeta
	frame  *frameChecker
	sum    hash.Hash32
	n      uint64
	closed bool
}

// Write implements io.Writer.
func (s *snapSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	_, _ = s.frame.Write(p[:n])
	_, _ = s.sum.Write(p[:n])
	s.n += uint64(n)
	return n, err
}

// Close implements raft.SnapshotSink.
func (s *snapSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if err := errors.Join(s.frame.check(), s.checkNewest()); err != nil {
		return errors.Join(fmt.Errorf("snapshot not kept: %w", err), s.SnapshotSink.Cancel())
	}
	if _, err := s.SnapshotSink.Write(appendSeal(&s.meta, s.n, s.sum.Sum32())); err != nil {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	return s.SnapshotSink.Close()
}

// checkNewest fails for a snapshot of this server that a newer one from the leader has overtaken: raft would take it
// for the end of its log.
func (s *snapSink) checkNewest() error {
	kept, err := s.store.List()
	if err == nil && len(kept) > 0 && (Position{s.meta.Term, s.meta.Index}).Before(Position{kept[0].Term, kept[0].Index}) {
		return ErrOldSnapshot
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *snapSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	return s.SnapshotSink.Cancel()
}
