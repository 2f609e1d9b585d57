package fcntl

import (
	"cmp"
	"os"
	"slices"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// requestFile has the requests that are not answered yet, in places that the device writes to. They stay in it when
// this process is killed. The file is emptied by a boot.
type requestFile struct {
	data []byte
	free []int // places without a request
	// last is the number of the newest request.
	last uint64
	// before is called before each change that outlives the process. Tests end the process there.
	before func()
}

// places is how many requests can be unanswered. Nearly all of them wait: a batch is small.
const places = 8192

// A place has the request, the answer, and these numbers.
const (
	answerAt   = recordBytes
	numberAt   = 2 * recordBytes // of the request, in the order in which they were read
	ownerAt    = numberAt + 8    // the lock owner's number, once the lock servers may know it
	answeredAt = ownerAt + 8     // not 0 if there is an answer
	placeBytes = 3 * recordBytes
)

// openRequests maps the file and reads what the process before has left.
func openRequests(path string, before func()) (*requestFile, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const size = places * placeBytes
	if err := allocate(f, size); err != nil {
		return nil, &os.PathError{Op: "allocate", Path: path, Err: err}
	}
	q := &requestFile{before: before}
	if q.data, err = unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return nil, &os.PathError{Op: "map", Path: path, Err: err}
	}
	for at := places - 1; at >= 0; at-- {
		if q.word(at, 0).Load() == 0 {
			q.free = append(q.free, at)
		}
	}
	return q, nil
}

func (q *requestFile) close() error { return unix.Munmap(q.data) }

// word returns a number of a place. The one at 0 begins the request: the kernel never writes 0 there.
func (q *requestFile) word(place, at int) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&q.data[place*placeBytes+at]))
}

func (q *requestFile) bytes(place, at int) []byte {
	at += place * placeBytes
	return q.data[at : at+recordBytes : at+recordBytes]
}

// prepare takes up to n free places for the next requests.
func (q *requestFile) prepare(n int) []int {
	n = min(n, len(q.free))
	to := slices.Clone(q.free[len(q.free)-n:])
	slices.Reverse(to)
	q.free = q.free[:len(q.free)-n]
	q.before()
	for _, place := range to {
		q.last++
		q.word(place, numberAt).Store(q.last)
		q.word(place, ownerAt).Store(0)
		q.word(place, answeredAt).Store(0)
	}
	return to
}

// unused gives back places to which the device has written nothing.
func (q *requestFile) unused(prepared []int) {
	slices.Reverse(prepared)
	q.free = append(q.free, prepared...)
}

// setOwner records the number that the lock servers are about to get for the owner.
func (q *requestFile) setOwner(place int, number uint64) {
	q.before()
	q.word(place, ownerAt).Store(number)
}

// answer records the answer to a request.
func (q *requestFile) answer(place int, r *record) {
	q.before()
	r.encode(q.bytes(place, answerAt))
	q.word(place, answeredAt).Store(1)
}

// remove forgets a request.
func (q *requestFile) remove(place int) {
	q.before()
	q.word(place, 0).Store(0)
	q.free = append(q.free, place)
}

// stored is a request that the process before has left.
type stored struct {
	place    int
	number   uint64
	owner    uint64
	answered bool
}

// all returns the requests in the order in which they were read.
func (q *requestFile) all() (found []stored) {
	for place := range places {
		if q.word(place, 0).Load() != 0 {
			s := stored{place, q.word(place, numberAt).Load(), q.word(place, ownerAt).Load(), q.word(place, answeredAt).Load() != 0}
			found = append(found, s)
			q.last = max(q.last, s.number)
		}
	}
	slices.SortFunc(found, func(a, b stored) int { return cmp.Compare(a.number, b.number) })
	return found
}
