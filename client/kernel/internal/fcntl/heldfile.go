package fcntl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"lock_gulmd/proto/ranges"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// claim names a lock owner in a file of a file system.
type claim struct {
	fs    uint32
	file  uint64
	owner uint64 // as the kernel names it
}

// change is an entry of the file with all that is held.
type change struct {
	claim
	number      uint64 // the owner's, for the lock servers
	kind        changeKind
	ranges.Span // of a changeMode
}

// changeKind says what a change is about.
type changeKind uint64

const (
	// changeMode: the owner holds a span in another mode.
	changeMode changeKind = 1 + iota
	// changeDoubt: the lock servers may have something else for the owner; changeSettled: no longer.
	changeDoubt
	changeSettled
	// changeUsed: this node may serve files of the file system by itself, so the lock servers may not know what is
	// held there.
	changeUsed
)

// changeBytes is the length of an encoded change. It begins with the kind, which is 0 until the rest is written.
const changeBytes = 64

func (c *change) encode() []byte {
	b := make([]byte, 0, changeBytes)
	for _, v := range []uint64{uint64(c.kind), uint64(c.fs), c.file, c.owner, c.number, c.Start, c.End, uint64(c.Mode)} {
		b = binary.NativeEndian.AppendUint64(b, v)
	}
	return b
}

func decodeChange(b []byte) change {
	var v [changeBytes / 8]uint64
	for i := range v {
		v[i] = binary.NativeEndian.Uint64(b[8*i:])
	}
	return change{claim{uint32(v[1]), v[2], v[3]}, v[4], changeKind(v[0]), ranges.NewSpan(v[5], v[6], ranges.Mode(v[7]))}
}

// heldFile has the changes of what is held. They are read in order by the next process.
type heldFile struct {
	path   string
	file   *os.File
	end    int64  // of the changes
	room   []byte // what is allocated, mapped so that a change takes no system call
	needed int    // changes in the file when this process last rewrote it
	before func()
}

// roomStep is by how much the file grows. Changes that give up locks may use the last half of it.
const roomStep = 1 << 20

// openHeld opens the file and returns its changes.
func openHeld(path string, before func()) (*heldFile, []change, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, nil, err
	}
	data, err := host.ReadFile(path, host.MaxState)
	if err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	h := &heldFile{path: path, file: f, before: before}
	var changes []change
	for ; len(data) >= changeBytes; data = data[changeBytes:] {
		c := decodeChange(data)
		if c.kind == 0 {
			break
		}
		if c.kind == changeMode && (c.Start > c.End || c.End > ranges.Max || c.Mode > ranges.Write) {
			_ = f.Close()
			return nil, nil, fmt.Errorf("%s: entry %d is damaged, so the held locks are unknown: reboot this node", path, len(changes)+1)
		}
		changes = append(changes, c)
	}
	h.end = int64(len(changes)) * changeBytes
	return h, changes, nil
}

// reserve makes sure that there is room for locks that are about to be taken, and to give them up.
func (h *heldFile) reserve() error {
	if h.end+roomStep/2 <= int64(len(h.room)) {
		return nil
	}
	return h.grow(roomStep)
}

// grow allocates and maps so many bytes after the changes.
func (h *heldFile) grow(by int64) error {
	if err := allocate(h.file, h.end+by); err != nil {
		return fmt.Errorf("no free space in %s: %w", h.path, err)
	}
	room, err := unix.Mmap(int(h.file.Fd()), 0, int(h.end+by), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return &os.PathError{Op: "map", Path: h.path, Err: err}
	}
	return h.setRoom(room)
}

// allocate makes sure that a full file system cannot end the process when it writes to the mapped file. A signal interrupts that on tmpfs.
func allocate(f *os.File, size int64) error {
	for {
		if err := unix.Fallocate(int(f.Fd()), 0, 0, size); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func (h *heldFile) setRoom(room []byte) (err error) {
	if h.room != nil {
		err = unix.Munmap(h.room)
	}
	h.room = room
	return err
}

// add records a change.
func (h *heldFile) add(c change) error {
	if h.end+changeBytes > int64(len(h.room)) {
		if h.grow(changeBytes) != nil { // a write needs no mapping
			_, err := h.file.WriteAt(c.encode(), h.end)
			if err == nil {
				h.end += changeBytes
			}
			return err
		}
	}
	const kindBytes = 8
	copy(h.room[h.end+kindBytes:], c.encode()[kindBytes:])
	h.before()
	(*atomic.Uint64)(unsafe.Pointer(&h.room[h.end])).Store(uint64(c.kind))
	h.end += changeBytes
	return nil
}

// fewChanges is how many changes a file may have that could be shorter.
const fewChanges = 4096

// replace calls rewrite once the file has grown to four times the size that it had after the last time. The work is thus
// proportional to the number of changes.
func (h *heldFile) replace(changes func(yield func(change) bool)) error {
	if n := int(h.end / changeBytes); n < fewChanges || n < 4*h.needed {
		return nil
	}
	return h.rewrite(changes)
}

// rewrite writes the file again, with the changes that lead to what is held now.
func (h *heldFile) rewrite(changes func(yield func(change) bool)) error {
	var data []byte
	for c := range changes {
		data = append(data, c.encode()...)
	}
	h.before()
	if err := os.WriteFile(h.path+".new", data, 0o600); err != nil {
		return err
	}
	f, err := os.OpenFile(h.path+".new", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := os.Rename(h.path+".new", h.path); err != nil {
		_ = f.Close()
		return err
	}
	_ = h.close()
	h.file, h.end, h.needed = f, int64(len(data)), len(data)/changeBytes
	return nil
}

func (h *heldFile) close() error { return errors.Join(h.setRoom(nil), h.file.Close()) }
