package codec

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/record"
)

const (
	// readStep is how much of a record is believed to be there before it has been read.
	readStep = 1 << 20
	// portions is how many portions of resources are in memory at once, and portionSize
	// when one is full, in bytes.
	portions    = 4
	portionSize = 1 << 16
)

// ReadSnapshot reads a state that WriteSnapshot wrote, and r to its end. An error says
// which record is damaged or of another version, or what in the state is impossible;
// nothing is half restored.
func ReadSnapshot(r io.Reader) (*state.State, error) {
	in := &reader{r: bufio.NewReaderSize(r, 1<<18)}
	img, err := in.image()
	if err != nil {
		return nil, err
	}

	ahead := in.readAhead()
	s, impossible := state.FromImage(img, ahead.all)
	if err := ahead.wait(); err != nil {
		return nil, err
	}

	// Damage that the end of the stream reports explains an impossible state.
	if err := in.end(); err != nil {
		return nil, err
	}
	if impossible != nil {
		return nil, fmt.Errorf("snapshot holds an impossible state: %w", impossible)
	}
	if in.level > s.Level() { // no release writes that, and this server could never write another snapshot
		return nil, fmt.Errorf("snapshot is damaged: it has level %d, and a field of level %d", s.Level(), in.level)
	}
	return s, nil
}

// reader reads records.
type reader struct {
	r       *bufio.Reader
	coder   record.Coder
	kind    kind   // of the newest record
	records uint64 // read so far
	level   uint32 // the highest one of their fields
}

// decode reads the bytes of a record.
func (in *reader) decode(data []byte, r record.Record) error {
	err := in.coder.Read(data, r)
	in.level = max(in.level, in.coder.Level)
	return err
}

// failed names the newest record in an error.
func (in *reader) failed(err error) error {
	return fmt.Errorf("snapshot record %d (%v) is damaged or was written by another version: %w", in.records, in.kind, err)
}

// peek returns the kind of the next record.
func (in *reader) peek() (kind, error) {
	b, err := in.r.Peek(1)
	if err != nil {
		return 0, fmt.Errorf("snapshot ends early, after record %d (%v): %w", in.records, in.kind, err)
	}
	return kind(b[0]), nil
}

// next appends the next record to b.
func (in *reader) next(b []byte) ([]byte, error) {
	k, err := in.peek()
	if err != nil {
		return b, err
	}
	last := in.kind
	in.kind = k
	in.records++
	if (k == kindHeader) != (in.records == 1) || k < last || k > kindFooter {
		return b, in.failed(fmt.Errorf("kind %d is out of place", k))
	}

	in.r.Discard(1)
	if b, err = in.bytes(b); err != nil {
		return b, fmt.Errorf("snapshot ends early, in record %d (%v): %w", in.records, in.kind, err)
	}
	return b, nil
}

// bytes appends bytes that stand after their number.
func (in *reader) bytes(b []byte) ([]byte, error) {
	n, err := binary.ReadUvarint(in.r)
	if err != nil {
		return b, err
	}
	if n > math.MaxInt {
		return b, fmt.Errorf("%d bytes are no length", n)
	}
	for left := int(n); left > 0; {
		at := len(b)
		step := min(left, max(readStep, at))
		b = slices.Grow(b, step)[:at+step]
		if _, err := io.ReadFull(in.r, b[at:]); err != nil {
			return b, err
		}
		left -= step
	}
	return b, nil
}

// image reads all records before the resources.
func (in *reader) image() (state.Image, error) {
	var img state.Image
	for {
		k, err := in.peek()
		if err != nil || in.records > 0 && (k == kindResource || k == kindFooter) {
			return img, err
		}
		data, err := in.next(nil)
		if err != nil {
			return img, err
		}
		if err := in.addTo(&img, data); err != nil {
			return img, in.failed(err)
		}
	}
}

// addTo reads the newest record into its place in the image.
func (in *reader) addTo(img *state.Image, data []byte) error {
	switch in.kind {
	case kindHeader:
		err := in.decode(data, img)
		if err != nil {
			err = cmp.Or(checkHeader(data), err) // a newer version is no damage
		}
		return err
	case kindNode:
		return readOne(in, data, &img.Nodes)
	case kindSession:
		return readOne(in, data, &img.Sessions)
	case kindLockspace:
		return readOne(in, data, &img.Spaces)
	case kindRetained:
		return readOne(in, data, &img.Retained)
	case kindJournals:
		return readOne(in, data, &img.Journals)
	case kindView:
		return readOne(in, data, &img.Views)
	case kindEnded:
		return readOne(in, data, &img.Ended)
	default: // kindRangeFile
		return readOne(in, data, &img.RangeFiles)
	}
}

// readOne reads a record as the last one of a list.
func readOne[T any, P interface {
	*T
	record.Record
}](in *reader, data []byte, list *[]T) error {
	var one T
	err := in.decode(data, P(&one))
	*list = append(*list, one)
	return err
}

// portion is some resources, whose names and values are in data.
type portion struct {
	data      []byte
	resources []lock.ResourceState
}

// lookAhead reads resources while those before are put into the state, which is the other
// half of the work.
type lookAhead struct {
	full, empty chan *portion
	err         error // valid after wait
}

// readAhead reads all resources, in a goroutine that ends with them; the caller waits for
// it with wait.
func (in *reader) readAhead() *lookAhead {
	a := &lookAhead{full: make(chan *portion, portions), empty: make(chan *portion, portions)}
	for range portions {
		a.empty <- &portion{}
	}
	go func() {
		defer close(a.full)
		for a.err == nil {
			p := <-a.empty
			if a.err = in.fill(p); len(p.resources) == 0 {
				return
			}
			a.full <- p
		}
	}()
	return a
}

// all yields the resources, each valid until the next.
func (a *lookAhead) all(yield func(*lock.ResourceState) bool) {
	for p := range a.full {
		for i := range p.resources {
			if !yield(&p.resources[i]) {
				return
			}
		}
		a.empty <- p
	}
}

// wait drops what was not yielded and waits until all is read.
func (a *lookAhead) wait() error {
	for p := range a.full {
		a.empty <- p
	}
	return a.err
}

// fill reads the next resources, none if there are no more.
func (in *reader) fill(p *portion) error {
	p.data, p.resources = p.data[:0], p.resources[:0]
	for len(p.data) < portionSize {
		k, err := in.peek()
		if err != nil || k != kindResource {
			return err
		}
		at := len(p.data)
		if p.data, err = in.next(p.data); err != nil {
			return err
		}

		p.resources = slices.Grow(p.resources, 1)[:len(p.resources)+1]
		r := &p.resources[len(p.resources)-1]
		*r = lock.ResourceState{Locks: r.Locks[:0]}
		if err := in.decode(p.data[at:], r); err != nil {
			return in.failed(err)
		}
	}
	return nil
}

// end reads the footer and what is left, which must be nothing: only there the reader says
// if what it read was damaged.
func (in *reader) end() error {
	before := in.records
	data, err := in.next(nil)
	if err != nil {
		return err
	}
	more, err := io.Copy(io.Discard, in.r)
	if err != nil {
		return fmt.Errorf("snapshot is damaged: %w", err)
	}

	var f footer
	if err := record.Read(data, &f); err != nil {
		return in.failed(err)
	}
	if f.records != before || more > 0 {
		return fmt.Errorf("snapshot has %d records and %d bytes after its footer, which counts %d records", before, more, f.records)
	}
	return nil
}
