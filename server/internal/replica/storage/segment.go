package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/host"
)

// SegmentSize is the usual length of a segment file. All of it is allocated when the file
// is made, so writing to it needs no room on the disk.
const SegmentSize = 16 << 20

// Each entry of the log is kept as a frame: length of the data, CRC32C of all that
// follows and of the length, index, term, type, and how many entries of the same write
// come before it; then the data, and zeros up to the next multiple of frameAlign.
const (
	FrameHead  = 4 + 4 + 8 + 8 + 4 + 4
	frameAlign = 8
)

// segment is one file of the log. Its entries follow each other without gaps.
type segment struct {
	path   string
	file   file
	size   int64   // of the file
	first  uint64  // index of the first entry, or of the one to come
	places []place // of the entries, in order
	end    int64   // where the next entry goes
	filled int64   // from here on there are only zeros; behind end if a write was interrupted
}

// place is where a frame lies in its file.
type place struct{ at, size uint32 }

func (s *segment) next() uint64 { return s.first + uint64(len(s.places)) }

// appendFrame adds the frame of l to b; earlier is how many entries of the same write
// come before it.
func appendFrame(b []byte, l *raft.Log, earlier int) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Data)))
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = binary.BigEndian.AppendUint32(b, uint32(l.Type))
	b = binary.BigEndian.AppendUint32(b, uint32(earlier))
	b = append(b, l.Data...)
	binary.BigEndian.PutUint32(b[start+4:], frameSum(b[start:]))
	return append(b, make([]byte, -(len(b)-start)&(frameAlign-1))...)
}

// frameSum returns the checksum of a frame without its padding.
func frameSum(frame []byte) uint32 {
	return crc32.Update(crc32.Checksum(frame[:4], Castagnoli), Castagnoli, frame[8:])
}

// FrameSize returns how long the frame of an entry with n bytes of data is.
func FrameSize(n int) int64 {
	return (int64(n) + FrameHead + frameAlign - 1) &^ (frameAlign - 1)
}

// decodeFrame reads the frame that b begins with; l.Data shares b's memory. size is its
// length with the padding. ok is false if there is no whole frame.
func decodeFrame(b []byte, l *raft.Log) (size int64, earlier uint32, ok bool) {
	if len(b) < FrameHead {
		return 0, 0, false
	}
	n := int64(binary.BigEndian.Uint32(b))
	index := binary.BigEndian.Uint64(b[8:])
	if index == 0 || FrameHead+n > int64(len(b)) || binary.BigEndian.Uint32(b[4:]) != frameSum(b[:FrameHead+n]) {
		return 0, 0, false
	}

	kind := binary.BigEndian.Uint32(b[24:])
	if kind > uint32(raft.LogConfiguration) {
		return 0, 0, false
	}
	*l = raft.Log{Index: index, Term: binary.BigEndian.Uint64(b[16:]), Type: raft.LogType(kind), Data: b[FrameHead : FrameHead+n]}
	return FrameSize(int(n)), binary.BigEndian.Uint32(b[28:]), true
}

// ScanFrames finds the entries in the contents of a segment whose first entry has the
// index first. If a frame is damaged and a later write is whole, the damaged one had
// been confirmed: the entries before that later write are lost, and places begins with
// it. Without a later write the log ends there. It also ends before the entry cut, unless
// that is 0.
func ScanFrames(b []byte, first, cut uint64) (start uint64, places []place, end int64) {
	start = first
	for {
		next := start + uint64(len(places))
		if next == cut {
			return start, places, end
		}
		var l raft.Log
		size, _, ok := decodeFrame(b[end:], &l)
		if ok && l.Index == next {
			places = append(places, place{uint32(end), uint32(size)})
			end = min(end+size, int64(len(b)))
			continue
		}

		at, index := findLaterWrite(b, end, next)
		if at < 0 {
			return start, places, end
		}
		start, places, end = index, nil, at
	}
}

// findLaterWrite returns the place and index of the first entry behind from that was
// written after the entry with the index missing had been confirmed, or -1.
func findLaterWrite(b []byte, from int64, missing uint64) (at int64, index uint64) {
	for at = from + frameAlign; at+FrameHead <= int64(len(b)); at += frameAlign {
		index = binary.BigEndian.Uint64(b[at+8:])
		if index <= missing || index-missing > uint64(len(b)/FrameHead) {
			continue
		}
		var l raft.Log
		if _, earlier, ok := decodeFrame(b[at:], &l); ok && index-uint64(earlier) > missing {
			return at, index
		}
	}
	return -1, 0
}

// SegmentPath returns the name of the file that begins with the entry first.
func SegmentPath(dir string, first uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d.wal", first))
}

// createSegment makes a file of the given size for the entries from first on. An error
// leaves nothing behind and may be followed by another attempt.
func createSegment(files fileSystem, dir string, first uint64, size int64) (*segment, error) {
	s := &segment{path: SegmentPath(dir, first), first: first, size: size}
	tmp := filepath.Join(dir, "next.tmp")
	f, err := files.Open(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return nil, err
	}

	err = f.Allocate(s.size)
	if err == nil {
		err = syncFile(f)
	}
	if err == nil {
		err = files.Rename(tmp, s.path)
	}
	if err == nil {
		err = files.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), removeIfExists(files, tmp))
	}
	s.file = f
	return s, nil
}

// Allocate gives f the given size and its room on the disk, where the file system can
// reserve it.
func Allocate(f *os.File, size int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.ENOSYS) {
		return f.Truncate(size)
	}
	if err != nil {
		return fmt.Errorf("allocating %d MiB for %s: %w", size>>20, f.Name(), err)
	}
	return nil
}

// syncFile makes what was written to f durable. After an error it is unknown what has
// reached the disk, so a full disk must not look like one here: it would be tried again.
func syncFile(f file) error {
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("syncing %s: %v", f.Name(), err)
	}
	return nil
}

// openSegment reads the file at path, whose name says that it begins with the entry
// first. Entries from cut on are ignored, unless it is 0.
func openSegment(files fileSystem, path string, first, cut uint64) (*segment, error) {
	f, err := files.Open(path, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	b, err := files.ReadFile(path, host.MaxState)
	if err == nil {
		err = syncFile(f) // a killed process may have left entries unsynced, and raft acknowledges those that it finds
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	s := &segment{path: path, file: f, size: int64(len(b))}
	s.first, s.places, s.end = ScanFrames(b, first, cut)
	s.filled = int64(len(bytes.TrimRight(b, "\x00")))
	return s, nil
}

// write puts frames behind the last entry and returns when they are durable. They belong to the segment once end has
// moved behind them, to filled.
func (s *segment) write(frames []byte) error {
	if err := s.clearRest(); err != nil {
		return err
	}
	s.filled = s.end + int64(len(frames))
	if _, err := s.file.WriteAt(frames, s.end); err != nil {
		return err
	}
	return syncFile(s.file)
}

// clearRest makes sure that nothing but zeros follows the last entry: what an
// interrupted write has left there could later be taken for entries.
func (s *segment) clearRest() error {
	if s.filled <= s.end {
		return nil
	}
	if _, err := s.file.WriteAt(make([]byte, s.filled-s.end), s.end); err != nil {
		return err
	}
	if err := syncFile(s.file); err != nil {
		return err
	}
	s.filled = s.end
	return nil
}

// read returns the entry with the given index, which the segment must have.
func (s *segment) read(index uint64, l *raft.Log) error {
	p := s.places[index-s.first]
	b := make([]byte, p.size)
	if _, err := s.file.ReadAt(b, int64(p.at)); err != nil {
		return err
	}
	if _, _, ok := decodeFrame(b, l); !ok || l.Index != index {
		return fmt.Errorf("entry %d in %s is damaged", index, s.path)
	}
	return nil
}
