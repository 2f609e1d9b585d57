package codec

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/record"
)

// kind is what a record of a snapshot holds. Records stand in the order of their kinds.
type kind uint8

const (
	kindHeader kind = iota + 1
	kindNode
	kindSession
	kindLockspace
	kindRetained
	kindJournals
	kindView
	kindEnded
	kindRangeFile
	kindResource
	kindFooter
)

var kindNames = [...]string{
	kindHeader: "header", kindNode: "node", kindSession: "session", kindLockspace: "lockspace", kindRetained: "retained entry",
	kindJournals: "journals", kindView: "view", kindEnded: "ended request", kindRangeFile: "byte ranges", kindResource: "resource", kindFooter: "footer",
}

func (k kind) String() string {
	if k == 0 || int(k) >= len(kindNames) {
		return "unknown"
	}
	return kindNames[k]
}

// footer counts the records before it.
type footer struct{ records uint64 }

// Fields lists the count.
func (f *footer) Fields(c *record.Coder) { record.Uint(c, 1, &f.records) }

// WriteSnapshot writes the state, which must not change meanwhile: a clone. What is newer than
// the state's level is ErrLevel: servers of that level could not read it, and one that left it
// out would restore another state.
func WriteSnapshot(w io.Writer, s *state.State) error {
	out := &writer{w: bufio.NewWriterSize(w, 1<<18), level: s.Level()}
	img := s.Image()
	out.write(kindHeader, &img)
	writeAll(out, kindNode, img.Nodes)
	writeAll(out, kindSession, img.Sessions)
	writeAll(out, kindLockspace, img.Spaces)
	writeAll(out, kindRetained, img.Retained)
	writeAll(out, kindJournals, img.Journals)
	writeAll(out, kindView, img.Views)
	writeAll(out, kindEnded, img.Ended)
	for f := range s.Locks().Ranges().Walk() {
		if !out.write(kindRangeFile, f) {
			break
		}
	}
	s.Locks().Walk(func(r *lock.ResourceState) bool { return out.write(kindResource, r) })
	out.write(kindFooter, &footer{out.records})
	return cmp.Or(out.newer, out.w.Flush())
}

// writer writes records, each after its kind and length.
type writer struct {
	w       *bufio.Writer // keeps the first error
	coder   record.Coder
	buf     []byte
	records uint64
	level   uint32 // the highest one that may be written
	newer   error  // the first record that needs a higher one
}

// write writes a record, and reports whether there was no error yet.
func (o *writer) write(k kind, r record.Record) bool {
	o.buf = o.coder.Append(o.buf[:0], r)
	if o.coder.Level > o.level {
		o.newer = fmt.Errorf("snapshot record %d (%v) needs level %d, the cluster has level %d: %w", o.records+1, k, o.coder.Level, o.level, ErrLevel)
		return false
	}
	head := append(o.w.AvailableBuffer(), byte(k))
	o.w.Write(binary.AppendUvarint(head, uint64(len(o.buf))))
	_, err := o.w.Write(o.buf)
	o.records++
	return err == nil
}

func writeAll[T any, P interface {
	*T
	record.Record
}](o *writer, k kind, list []T) {
	for i := range list {
		o.write(k, P(&list[i]))
	}
}
