package replica

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// mark is a second record, outside the disk, of what the disk has acknowledged. It
// lies where a loss of power deletes it, so it costs no sync and may be written before
// each acknowledgement. After a restart it proves that the disk has forgotten nothing.
type mark struct {
	Boot       [16]byte // hash of Config.BootID, so that a file that survives a reboot proves nothing
	Generation generation
	Start      uint64 // number of the server's start
	StartID    startID

	Trusted bool
	Pledged bool // the vote was one that lets acknowledgements to that leader count

	End      position // the newer of the last entry and the newest snapshot
	Term     uint64
	VoteTerm uint64
	Vote     uint64 // hashName of the candidate
}

const (
	markVersion = 2
	markLen     = 1 + 16 + len(generation{}) + 8 + len(startID{}) + 2 + 5*8
)

// errBadMark: the mark is damaged or of another release.
var errBadMark = errors.New("mark damaged")

func (m *mark) encode() []byte { return appendFixed([]byte{markVersion}, m) }

func decodeMark(b []byte) (m mark, err error) {
	if len(b) != markLen || b[0] != markVersion {
		return m, errBadMark
	}
	_, err = binary.Decode(b[1:], binary.BigEndian, &m)
	return m, err
}

// markKeeper keeps one mark.
type markKeeper interface {
	// load returns nil when there is no mark.
	load() ([]byte, error)
	// save replaces the mark. If it cannot, no mark remains; an error says that an old
	// one is still there.
	save(mark []byte) error
	close() error
}

// markFile keeps a mark in a file of two slots, which are written in turn: a process
// that is killed while it writes leaves the other one whole.
type markFile struct {
	path string
	f    *os.File // nil: writing has failed, there is no mark any more
	seq  uint64
}

// markSlot is the length of a slot: sequence number, mark, checksum.
const markSlot = 8 + markLen + 4

// openMark opens the mark of the data folder dir, which lies in markDir.
func openMark(markDir, dir string) (*markFile, error) {
	full, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(markDir, 0o700); err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(full))
	path := filepath.Join(markDir, hex.EncodeToString(sum[:8])+".mark")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return &markFile{path: path, f: f}, nil
}

func (k *markFile) load() ([]byte, error) {
	var newest []byte
	for slot := range 2 {
		b := make([]byte, markSlot)
		if n, _ := k.f.ReadAt(b, int64(slot*markSlot)); n < markSlot {
			continue // never written
		}
		end := markSlot - 4
		seq := binary.BigEndian.Uint64(b)
		if crc32.Checksum(b[:end], castagnoli) == binary.BigEndian.Uint32(b[end:]) && seq > k.seq {
			newest, k.seq = b[8:end], seq
		}
	}
	return newest, nil
}

func (k *markFile) save(mark []byte) error {
	if k.f == nil {
		return nil
	}

	k.seq++
	b := binary.BigEndian.AppendUint64(make([]byte, 0, markSlot), k.seq)
	b = append(b, mark...)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	_, err := k.f.WriteAt(b, int64(k.seq%2)*int64(markSlot))
	if err == nil {
		return nil
	}

	if gone := os.Remove(k.path); gone != nil && !errors.Is(gone, fs.ErrNotExist) {
		return fmt.Errorf("mark of this server's disk neither written (%w) nor removed: %w", err, gone)
	}
	_ = k.f.Close()
	k.f = nil
	return nil
}

func (k *markFile) close() error {
	if k.f == nil {
		return nil
	}
	return k.f.Close()
}

// noMark is used where there is no folder for a mark.
type noMark struct{}

func (noMark) load() ([]byte, error) { return nil, nil }
func (noMark) save([]byte) error     { return nil }
func (noMark) close() error          { return nil }

// markedLog is the log store that raft sees: it enters each change in the mark before
// raft can acknowledge it.
type markedLog struct {
	*guardedLog
	standing *standing
	end      func() (position, error)
	// begin may replace the first entry of a term that this server has won.
	begin func(l *raft.Log)
	// removed is called before entries from the given one on are removed.
	removed func(from uint64)
}

// StoreLog implements raft.LogStore.
func (s *markedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *markedLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type == raft.LogNoop && s.g.running.Load() && s.g.leads() { // those of another leader stay as they are
			s.begin(l)
		}
	}
	if err := s.guardedLog.StoreLogs(logs); err != nil {
		return err
	}
	if len(logs) > 0 {
		last := logs[len(logs)-1]
		s.standing.noteEnd(position{last.Term, last.Index})
	}
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			done := s.g.watchCall("writing the membership record")
			s.standing.noteServers(position{l.Term, l.Index})
			done()
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (s *markedLog) DeleteRange(lo, hi uint64) error {
	tail := hi >= s.standing.end().Index
	if tail {
		s.removed(lo)
		// First the mark, or a process that is killed in between would seem to have lost these entries.
		if kept := (raft.Log{}); s.guardedLog.GetLog(lo-1, &kept) == nil && s.g.poisoned() == nil {
			s.standing.noteEnd(position{kept.Term, kept.Index})
		}
	}
	failed := s.guardedLog.DeleteRange(lo, hi)
	if !tail || failed != nil && !isFull(failed) {
		return failed
	}
	end, err := s.end()
	if err != nil {
		return err
	}
	s.standing.noteEnd(end)
	return failed
}

// markedStable is the store of term and vote that raft sees, with the same duty.
type markedStable struct {
	*guardedStable
	standing *standing
}

// The other keys of raft's beside raftTermKey.
const (
	raftVoteTermKey = "LastVoteTerm"
	raftVoteKey     = "LastVoteCand"
)

// Set implements raft.StableStore.
func (s *markedStable) Set(key, val []byte) error {
	if err := s.guardedStable.Set(key, val); err != nil {
		return err
	}
	if string(key) == raftVoteKey {
		s.standing.noteVote(val)
	}
	return nil
}

// SetUint64 implements raft.StableStore.
func (s *markedStable) SetUint64(key []byte, val uint64) error {
	if err := s.guardedStable.SetUint64(key, val); err != nil || s.g.poisoned() != nil {
		return err
	}
	switch string(key) {
	case raftTermKey:
		s.standing.noteTerm(val)
	case raftVoteTermKey:
		s.standing.noteVoteTerm(val)
	}
	return nil
}
