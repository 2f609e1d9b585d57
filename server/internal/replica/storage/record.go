package storage

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"sync"

	"github.com/hashicorp/raft"
)

// The record file holds raft's term and vote and a copy of the disk's identity. It
// has four slots. A write puts everything, numbered and with a checksum, into two of
// them and leaves the two of the write before alone: a write that is cut short loses
// nothing that was confirmed, and one damaged slot has a copy. The file never grows,
// so that a full disk does not keep a server from voting.
const (
	recordMagic   = "GLMVOTE\x01"
	RecordHeadLen = len(recordMagic) + 8 + 4 + 4 // magic, number, length, CRC32C
	RecordSlot    = 16 << 10
	RecordSlots   = 4
)

// ErrNotFound is what raft expects for a key that was never set.
var ErrNotFound = errors.New("not found")

// recordStore keeps a few keys in a record file.
type recordStore struct {
	mu     sync.Mutex
	file   file
	number uint64 // of the newest write
	keys   map[string][]byte
	Doubt  string // what the file may have lost, or ""
}

var _ raft.StableStore = (*recordStore)(nil)

// OpenRecord opens the record file at path, or makes an empty one. What cannot be read
// is no error but a doubt: the caller must not trust the newest values then.
func OpenRecord(path string) (*recordStore, error) { return openRecord(osFiles{}, path) }

func openRecord(files fileSystem, path string) (*recordStore, error) {
	f, err := files.Open(path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}

	s := &recordStore{file: f, keys: map[string][]byte{}}
	if err := s.read(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

// read takes the newest readable write, and fills in the missing part of the file.
func (s *recordStore) read() error {
	raw := make([]byte, RecordSlot*RecordSlots)
	n, err := s.file.ReadAt(raw, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}

	var numbers [RecordSlots]uint64
	for i := range RecordSlots {
		number, keys, err := decodeRecord(raw[i*RecordSlot : (i+1)*RecordSlot])
		if err != nil {
			continue
		}
		numbers[i] = number
		if number > s.number {
			s.number, s.keys = number, keys
		}
	}

	// The other pair of slots holds the write before, or a newer one that is lost.
	other := s.firstSlot(s.number + 1)
	before := max(numbers[other], numbers[other+1])
	switch {
	case n == 0:
	case s.number == 0:
		s.Doubt = "term and vote cannot be read"
	case before+1 != s.number:
		s.Doubt = "the newest term and vote may be lost"
	}

	if n < len(raw) {
		if _, err := s.file.WriteAt(raw[n:], int64(n)); err != nil {
			return err
		}
	}
	// A killed process may have left a vote unsynced, and raft repeats one that it finds.
	return s.file.Sync()
}

// firstSlot returns the first of the two slots in which a write is kept.
func (s *recordStore) firstSlot(number uint64) int { return int(number%2) * 2 }

// EncodeRecord returns the contents of a slot.
func EncodeRecord(number uint64, keys map[string][]byte) ([]byte, error) {
	body, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	if RecordHeadLen+len(body) > RecordSlot {
		return nil, fmt.Errorf("%d bytes of keys are too many for one record", len(body))
	}

	b := append(make([]byte, 0, RecordSlot), recordMagic...)
	b = binary.BigEndian.AppendUint64(b, number)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(b, Castagnoli), Castagnoli, body))
	return append(b, body...)[:RecordSlot], nil
}

// decodeRecord reads a slot; an empty one is an error too.
func decodeRecord(slot []byte) (number uint64, keys map[string][]byte, err error) {
	if len(slot) < RecordHeadLen || string(slot[:len(recordMagic)]) != recordMagic {
		return 0, nil, errors.New("no record")
	}

	head := slot[:RecordHeadLen-4]
	number = binary.BigEndian.Uint64(head[len(recordMagic):])
	size := binary.BigEndian.Uint32(head[len(recordMagic)+8:])
	if uint64(size) > uint64(len(slot)-RecordHeadLen) || number == 0 {
		return 0, nil, errors.New("record damaged: wrong length or number")
	}

	body := slot[RecordHeadLen:][:size]
	if binary.BigEndian.Uint32(slot[len(head):]) != crc32.Update(crc32.Checksum(head, Castagnoli), Castagnoli, body) {
		return 0, nil, errors.New("record damaged: checksum differs")
	}
	if err := json.Unmarshal(body, &keys); err != nil || keys == nil {
		return 0, nil, fmt.Errorf("record damaged: no keys (%v)", err)
	}
	return number, keys, nil
}

// Set implements raft.StableStore. The value is durable when it returns.
func (s *recordStore) Set(key, val []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	keys := maps.Clone(s.keys)
	keys[string(key)] = append([]byte{}, val...)
	slot, err := EncodeRecord(s.number+1, keys)
	if err != nil {
		return err
	}

	first := s.firstSlot(s.number + 1)
	if _, err := s.file.WriteAt(append(slot, slot...), int64(first*RecordSlot)); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	s.number, s.keys = s.number+1, keys
	return nil
}

// Get implements raft.StableStore.
func (s *recordStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	val, ok := s.keys[string(key)]
	if !ok {
		return nil, ErrNotFound
	}
	return append([]byte{}, val...), nil
}

// SetUint64 implements raft.StableStore.
func (s *recordStore) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 implements raft.StableStore.
func (s *recordStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("value of %q has %d bytes, not 8", key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// Close closes the file.
func (s *recordStore) Close() error { return s.file.Close() }
