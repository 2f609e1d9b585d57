package election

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

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// Mark is a second record, outside the disk, of what the disk has acknowledged. It
// lies where a loss of power deletes it, so it costs no sync and may be written before
// each acknowledgement. After a restart it proves that the disk has forgotten nothing.
type Mark struct {
	Boot       [16]byte // hash of Config.BootID, so that a file that survives a reboot proves nothing
	Generation storage.Generation
	Start      uint64 // number of the server's start
	StartID    storage.StartID

	Trusted bool
	Pledged bool // the vote was one that lets acknowledgements to that leader count

	End      storage.Position // the newer of the last entry and the newest snapshot
	Term     uint64
	VoteTerm uint64
	Vote     uint64 // hashName of the candidate
}

const (
	markVersion = 2
	markLen     = 1 + 16 + len(storage.Generation{}) + 8 + len(storage.StartID{}) + 2 + 5*8
)

// errBadMark: the mark is damaged or of another release.
var errBadMark = errors.New("mark damaged")

// Encode returns the mark as a keeper stores it.
func (m *Mark) Encode() []byte { return appendFixed([]byte{markVersion}, m) }

// DecodeMark is the reverse of Encode.
func DecodeMark(b []byte) (m Mark, err error) {
	if len(b) != markLen || b[0] != markVersion {
		return m, errBadMark
	}
	_, err = binary.Decode(b[1:], binary.BigEndian, &m)
	return m, err
}

// MarkKeeper keeps one mark.
type MarkKeeper interface {
	// Load returns nil when there is no mark.
	Load() ([]byte, error)
	// Save replaces the mark. If it cannot, no mark remains; an error says that an old
	// one is still there.
	Save(mark []byte) error
	Close() error
}

// markFile keeps a mark in a file of two slots, which are written in turn: a process
// that is killed while it writes leaves the other one whole.
type markFile struct {
	path string
	f    *os.File // nil: writing has failed, there is no mark any more
	seq  uint64
}

// MarkSlot is the length of a slot: sequence number, mark, checksum.
const MarkSlot = 8 + markLen + 4

// OpenMark opens the mark of the data folder dir, which lies in markDir.
func OpenMark(markDir, dir string) (*markFile, error) {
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

func (k *markFile) Load() ([]byte, error) {
	var newest []byte
	for slot := range 2 {
		b := make([]byte, MarkSlot)
		if n, _ := k.f.ReadAt(b, int64(slot*MarkSlot)); n < MarkSlot {
			continue // never written
		}
		end := MarkSlot - 4
		seq := binary.BigEndian.Uint64(b)
		if crc32.Checksum(b[:end], storage.Castagnoli) == binary.BigEndian.Uint32(b[end:]) && seq > k.seq {
			newest, k.seq = b[8:end], seq
		}
	}
	return newest, nil
}

func (k *markFile) Save(mark []byte) error {
	if k.f == nil {
		return nil
	}

	k.seq++
	b := binary.BigEndian.AppendUint64(make([]byte, 0, MarkSlot), k.seq)
	b = append(b, mark...)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, storage.Castagnoli))
	_, err := k.f.WriteAt(b, int64(k.seq%2)*int64(MarkSlot))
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

func (k *markFile) Close() error {
	if k.f == nil {
		return nil
	}
	return k.f.Close()
}

// NoMark is used where there is no folder for a mark.
type NoMark struct{}

// Load implements MarkKeeper.
func (NoMark) Load() ([]byte, error) { return nil, nil }

// Save implements MarkKeeper.
func (NoMark) Save([]byte) error { return nil }

// Close implements MarkKeeper.
func (NoMark) Close() error { return nil }

// MarkedLog is the log store that raft sees: it enters each change in the mark before
// raft can acknowledge it.
type MarkedLog struct {
	*guard.Log
	Standing *Standing
	End      func() (storage.Position, error)
	// Begin may replace the first entry of a term that this server has won.
	Begin func(l *raft.Log)
	// Removed is called before entries from the given one on are removed.
	Removed func(from uint64)
}

// StoreLog implements raft.LogStore.
func (s *MarkedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *MarkedLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type == raft.LogNoop && s.Guard.Running.Load() && s.Guard.Leads() { // those of another leader stay as they are
			s.Begin(l)
		}
	}
	if err := s.Log.StoreLogs(logs); err != nil {
		return err
	}
	if len(logs) > 0 {
		last := logs[len(logs)-1]
		s.Standing.noteEnd(storage.Position{Term: last.Term, Index: last.Index})
	}
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			done := s.Guard.WatchCall("writing the membership record")
			s.Standing.NoteServers(storage.Position{Term: l.Term, Index: l.Index})
			done()
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (s *MarkedLog) DeleteRange(lo, hi uint64) error {
	tail := hi >= s.Standing.End().Index
	if tail {
		s.Removed(lo)
		// First the mark, or a process that is killed in between would seem to have lost these entries.
		if kept := (raft.Log{}); s.Log.GetLog(lo-1, &kept) == nil && s.Guard.Poisoned() == nil {
			s.Standing.noteEnd(storage.Position{Term: kept.Term, Index: kept.Index})
		}
	}
	failed := s.Log.DeleteRange(lo, hi)
	if !tail || failed != nil && !storage.IsFull(failed) {
		return failed
	}
	end, err := s.End()
	if err != nil {
		return err
	}
	s.Standing.noteEnd(end)
	return failed
}

// MarkedStable is the store of term and vote that raft sees, with the same duty.
type MarkedStable struct {
	*guard.Stable
	Standing *Standing
}

// Set implements raft.StableStore.
func (s *MarkedStable) Set(key, val []byte) error {
	if err := s.Stable.Set(key, val); err != nil {
		return err
	}
	if string(key) == storage.VoteKey {
		s.Standing.noteVote(val)
	}
	return nil
}

// SetUint64 implements raft.StableStore.
func (s *MarkedStable) SetUint64(key []byte, val uint64) error {
	if err := s.Stable.SetUint64(key, val); err != nil || s.Guard.Poisoned() != nil {
		return err
	}
	switch string(key) {
	case storage.TermKey:
		s.Standing.noteTerm(val)
	case storage.VoteTermKey:
		s.Standing.noteVoteTerm(val)
	}
	return nil
}

// LoadMark returns the mark that the last start left, or why there is none that proves
// anything. A mark of another disk or boot is returned as none.
func LoadMark(load func() ([]byte, error), now Mark) (old Mark, reason string) {
	b, err := load()
	if err != nil {
		return Mark{}, fmt.Sprintf("its mark cannot be read (%v)", err)
	}
	if b == nil {
		return Mark{}, "the machine may have lost power: there is no mark of its last start"
	}
	old, err = DecodeMark(b)
	switch {
	case err != nil:
		return Mark{}, err.Error()
	case old.Boot != now.Boot:
		return Mark{}, "the machine has been booted since"
	case old.Generation != now.Generation:
		return Mark{}, "its disk is another one than at the last start"
	case old.Start+1 != now.Start:
		return old, "a start in between has left no mark"
	}
	return old, ""
}

// WithoutBoot returns the mark as a clean stop leaves it: it is valid after any boot.
func (m Mark) WithoutBoot() Mark {
	m.Boot, m.Pledged = [16]byte{}, false
	return m
}

// OlderThan returns what the disk, described by m, has forgotten of what old says, ""
// for nothing.
func (m *Mark) OlderThan(old Mark) string {
	switch {
	case m.End.Before(old.End):
		return fmt.Sprintf("its log ends at entry %d of term %d, but entry %d of term %d was acknowledged", m.End.Index, m.End.Term, old.End.Index, old.End.Term)
	case m.Term < old.Term:
		return fmt.Sprintf("its disk says term %d, but it has been in term %d", m.Term, old.Term)
	case m.lacksVote(old):
		return fmt.Sprintf("its disk has forgotten its vote in term %d", old.VoteTerm)
	}
	return ""
}

// lacksVote reports whether the disk, described by m, has forgotten the vote in old. The candidate of a past term does
// not count: it may be the first half of the next vote (see storeVote).
func (m *Mark) lacksVote(old Mark) bool {
	return m.VoteTerm < old.VoteTerm || m.VoteTerm == old.VoteTerm && m.Vote != old.Vote && m.VoteTerm >= m.Term
}

// UnknownVote stands for a vote of which only the term is known. It is no address, so
// no candidate gets a second vote in that term.
var UnknownVote = []byte("?")

// Raise writes term and vote to the disk where old knows newer ones. For a lone server
// in doubt the term also jumps, as it does for others in an election.
func (m *Mark) Raise(stable raft.StableStore, old Mark, lone bool) error {
	if m.lacksVote(old) && old.VoteTerm > 0 {
		if err := storage.StoreVote(stable, old.VoteTerm, UnknownVote); err != nil {
			return err
		}
		m.VoteTerm, m.Vote = old.VoteTerm, HashName(UnknownVote)
	}

	term := max(m.Term, old.Term, m.VoteTerm, m.End.Term)
	if lone {
		term = DoubtTerm(term)
	}
	if term == m.Term {
		return nil
	}
	m.Term = term
	return stable.SetUint64([]byte(storage.TermKey), term)
}
