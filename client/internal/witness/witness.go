package witness

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"

	"lock_gulmd/client/internal/rundir"
	"lock_gulmd/proto/smallfile"
)

// Position is a place in the log, as far as a master has told of it.
type Position struct{ Term, Index uint64 }

// Unplaced is the index of a position after which replies or events came without an index.
const Unplaced = math.MaxUint64

func (p Position) before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}

// witness keeps a log position in a file of the run directory, for the next process of the node daemon.
type witness struct {
	// path is empty once the witness is removed.
	path string
	// file is nil until the first store.
	file *os.File
	at   Position
	// known: nothing was seen beyond at. Otherwise an earlier process has left no record, and at is only a lower bound.
	known bool
	// stored: the file has at. Otherwise there is no file, which the next process takes for unknown.
	stored bool
}

// loadWitness reads a file. Without a valid one the position is unknown.
func loadWitness(path string) *witness {
	w := &witness{path: path}
	b, err := smallfile.Read(path, smallfile.Line)
	if term, index, ok := rundir.DecodePair(b); ok && err == nil {
		w.at = Position{term, index}
		w.known, w.stored = true, true
	}
	return w
}

// advance moves the position forward. An index also replaces unplaced, since it covers all that was sent before it.
func (w *witness) advance(to Position) error {
	if w.at.before(to) || w.at == (Position{to.Term, Unplaced}) && to.Index != Unplaced {
		w.at = to
	} else if w.stored {
		return nil
	}
	return w.store()
}

// store writes the file, or else removes it: a full run directory must not stop the node. It fails only if an outdated
// file remains.
func (w *witness) store() error {
	if w.path == "" {
		return nil
	}
	if w.stored = w.known && w.write() == nil; w.stored {
		return nil
	}
	w.close()
	if err := os.Remove(w.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("client: cannot record the log position: %w", err)
	}
	return nil
}

func (w *witness) write() (err error) {
	if w.file == nil {
		if w.file, err = os.OpenFile(w.path, os.O_CREATE|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	_, err = w.file.WriteAt(rundir.EncodePair(w.at.Term, w.at.Index), 0)
	return err
}

func (w *witness) close() {
	if w.file != nil {
		_ = w.file.Close() // all is written
		w.file = nil
	}
}

// remove removes the file for good.
func (w *witness) remove() {
	w.close()
	_ = os.Remove(w.path) // session numbers are not used again, so a file that stays is never read
	w.path = ""
}
