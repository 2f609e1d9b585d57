package fcntl

import (
	"encoding/binary"
	"syscall"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// operation is what the kernel asks for.
type operation uint8

// The operations. Kernels before 6.6 do not cancel: they close the file for an interrupted request.
const (
	opLock operation = 1 + iota
	opUnlock
	opGet
	opCancel
)

// flagClose marks the end of a file, which gets no answer.
const flagClose = 1

// recordBytes is the size of a record.
const recordBytes = 64

// record is a request of the kernel, and the answer to it: struct dlm_plock_info of linux/dlm_plock.h.
type record struct {
	version   [3]uint32
	op        operation
	exclusive bool
	wait      bool
	flags     uint8
	pid       uint32
	node      int32 // of an answer to opGet
	result    int32 // 0, or an error number below 0; of opGet 1 for a conflict
	fs        uint32
	file      uint64
	start     uint64
	end       uint64
	owner     uint64
}

// decodeRecord reads a record as the kernel writes it.
func decodeRecord(b []byte) (r record) {
	e := binary.NativeEndian
	for i := range r.version {
		r.version[i] = e.Uint32(b[4*i:])
	}
	r.op, r.exclusive, r.wait, r.flags = operation(b[12]), b[13] != 0, b[14] != 0, b[15]
	r.pid, r.node, r.result, r.fs = e.Uint32(b[16:]), int32(e.Uint32(b[20:])), int32(e.Uint32(b[24:])), e.Uint32(b[28:])
	r.file, r.start, r.end, r.owner = e.Uint64(b[32:]), e.Uint64(b[40:]), e.Uint64(b[48:]), e.Uint64(b[56:])
	return r
}

// encode writes the record as the kernel reads it.
func (r *record) encode(b []byte) {
	e := binary.NativeEndian
	for i, v := range r.version {
		e.PutUint32(b[4*i:], v)
	}
	b[12], b[13], b[14], b[15] = byte(r.op), bit(r.exclusive), bit(r.wait), r.flags
	e.PutUint32(b[16:], r.pid)
	e.PutUint32(b[20:], uint32(r.node))
	e.PutUint32(b[24:], uint32(r.result))
	e.PutUint32(b[28:], r.fs)
	e.PutUint64(b[32:], r.file)
	e.PutUint64(b[40:], r.start)
	e.PutUint64(b[48:], r.end)
	e.PutUint64(b[56:], r.owner)
}

func bit(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// valid reports whether the operation is known, and the range lies within a file.
func (r *record) valid() bool {
	return r.op >= opLock && r.op <= opCancel && r.start <= r.end && r.end <= ranges.Max
}

// closes reports whether the record says that a file was closed.
func (r *record) closes() bool { return r.op == opUnlock && r.flags&flagClose != 0 }

// waits reports whether the request waits, and is answered out of order.
func (r *record) waits() bool { return r.op == opLock && r.wait }

// span returns the range, in the mode that is to be held.
func (r *record) span() ranges.Span {
	to := ranges.NewSpan(r.start, r.end, ranges.Read)
	switch {
	case r.op == opUnlock:
		to.Mode = ranges.Nothing
	case r.exclusive:
		to.Mode = ranges.Write
	}
	return to
}

// cancels reports whether this request is about the waiting request w.
func (r *record) cancels(w *record) bool {
	like := *r
	like.op, like.wait, like.version = w.op, w.wait, w.version
	return r.op == opCancel && w.waits() && like == *w
}

// setConflict makes the record the answer to opGet that names a conflicting lock. The kernel shows the pid of another
// node as a negative number. -1, the pid of locks that belong to an open file, stays as it is.
func (r *record) setConflict(c *client.RangeConflict, ownSession uint64, node int32) {
	r.result, r.node = 1, otherNode
	r.pid, r.start, r.end, r.exclusive = pidOf(c.Owner), c.Start, c.End, c.Kind == client.RangeWrite
	if c.Session == ownSession || r.pid == noPID {
		r.node = node
	}
}

const (
	// otherNode stands for all other nodes: the kernel only compares it with its own number.
	otherNode = -1
	// noPID is the pid -1.
	noPID = 1<<32 - 1
)

// Results of requests.
const (
	granted  = int32(0)
	tryAgain = -int32(syscall.EAGAIN)
	deadlock = -int32(syscall.EDEADLK)
	noLock   = -int32(syscall.ENOLCK)
	noEntry  = -int32(syscall.ENOENT)
	aborted  = -int32(syscall.EINTR)
)
