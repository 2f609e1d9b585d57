// Package witness records how far the sessions of a machine have seen the log.
//
// After a possible loss of log entries the servers ask each session what it has seen. Some cannot answer: a command
// after exec, a stopped process, an earlier process of the node daemon. So the daemon records the log position of each
// reply and event before anyone acts on it, and vouches with these records; see deploy/docs/safety.md.
package witness

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// seenDir is the directory in the run directory with the witnesses. Those of programs are named by their sessions.
const seenDir = "seen"

// Witnesses are the records of a node daemon.
type Witnesses struct {
	dir     string
	bounded sync.Once

	mu sync.Mutex
	// own is what this process has seen of the daemon's session. It reports that by itself, and its successor takes it
	// into left.
	own *witness
	// left covers all that this machine holds without a process that could report it: what earlier processes of the
	// daemon have got for the kernel, and the locks that programs have left to their successors.
	left     *witness
	programs map[uint64]*witness
	// bound is not before anything that earlier processes have seen, and stands in for missing records. It is nil until
	// a master without a doubt has sent its index.
	bound *Position
	// term is the newest one to whose master positions were sent. Replies of older ones must not be passed on any more.
	term uint64
	// closed: another process may own the files.
	closed bool
}

// Open continues the records of the process before, also in a new session: the login of the former one may be
// lost while its programs still run.
func Open(runDir string, takesOver bool) (*Witnesses, error) {
	w := &Witnesses{dir: filepath.Join(runDir, seenDir), programs: map[uint64]*witness{}}
	ran, keptWitnesses := live.FormerDaemon(runDir)
	if !keptWitnesses {
		if err := os.RemoveAll(w.dir); err != nil {
			return nil, fmt.Errorf("client: cannot remove outdated log positions: %w", err)
		}
	}
	_ = os.Mkdir(w.dir, 0o700) // without it there are no files, which is safe

	w.own, w.left = loadWitness(filepath.Join(w.dir, "own")), loadWitness(filepath.Join(w.dir, "left"))
	w.left.known = w.left.known || !ran
	if !takesOver || !ran { // an ended session holds nothing
		w.own.at, w.own.known = Position{}, true
	}
	if err := w.leave(w.own); err != nil {
		return nil, err
	}
	w.own.at, w.own.known = Position{}, true
	return w, w.own.store()
}

// leave adds a witness whose session has no process any more to left. The caller holds mu.
func (w *Witnesses) leave(x *witness) error {
	at, known := w.positionOf(x)
	if w.left.at.before(at) {
		w.left.at = at
	}
	w.left.known = w.left.known && known
	return w.left.store()
}

// positionOf returns a position beyond which a session has seen nothing, if there is one.
func (w *Witnesses) positionOf(x *witness) (at Position, known bool) {
	if x.known || w.bound == nil {
		return x.at, x.known
	}
	if x.at.before(*w.bound) {
		return *w.bound, true
	}
	return x.at, true
}

// program returns the witness of a program's session. The caller holds mu.
func (w *Witnesses) program(session uint64) *witness {
	x := w.peek(session)
	w.programs[session] = x
	return x
}

// peek is program for a session that may have ended meanwhile, of which nothing is to be kept.
func (w *Witnesses) peek(session uint64) *witness {
	if x := w.programs[session]; x != nil {
		return x
	}
	return w.load(session)
}

func (w *Witnesses) load(session uint64) *witness {
	return loadWitness(filepath.Join(w.dir, strconv.FormatUint(session, 10)))
}

// tells reports whether a message may change what a session holds.
func tells(m *gulmv1.SessionReply) bool {
	return len(m.GetReplies())+len(m.GetEvents())+len(m.GetJournals())+len(m.GetViews()) > 0
}

// note records a message of the master of a term. After an error the message must be dropped.
func (w *Witnesses) note(x *witness, term uint64, m *gulmv1.SessionReply) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := Position{term, m.GetIndex()}
	switch {
	case w.closed:
		return live.ErrClosed
	case term < w.term && tells(m):
		return route.ErrBehind
	case at.Index == 0 && tells(m):
		return x.advance(Position{term, Unplaced})
	case at.Index == 0:
		return nil
	}

	// Only a master without a doubt sends an index, and its first one on a stream is the end of its log.
	if x == w.own && w.bound == nil {
		w.bound = &at
		if err := w.boundLeft(); err != nil {
			return err
		}
	}
	if tells(m) || !x.known || x.at.Index == Unplaced {
		x.known = true
		return x.advance(at)
	}
	return nil
}

// boundLeft replaces what earlier processes could not record by the bound.
func (w *Witnesses) boundLeft() error {
	if w.left.known && w.left.at.Index != Unplaced {
		return nil
	}
	w.left.known = true
	return w.left.advance(*w.bound)
}

// BoundPrograms records the bound for the programs without a record, so that the next process has it, too. It does so
// once.
func (w *Witnesses) BoundPrograms(list func() []uint64) {
	w.bounded.Do(func() {
		sessions := list()
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, session := range sessions {
			if x := w.peek(session); !x.known && !w.closed {
				x.at, x.known = w.positionOf(x)
				_ = x.store() // there is no file that could be outdated
				x.close()
			}
		}
	})
}

// Vouch returns the positions for the master of a term. Those of programs come only with a term.
func (w *Witnesses) Vouch(term uint64, programs []uint64) *gulmv1.Vouch {
	w.mu.Lock()
	defer w.mu.Unlock()
	toWire := func(x *witness) *gulmv1.Position {
		if at, known := w.positionOf(x); known {
			return &gulmv1.Position{Term: at.Term, Index: at.Index}
		}
		return nil
	}
	v := &gulmv1.Vouch{Left: toWire(w.left)}
	if term == 0 {
		return v
	}
	w.term = max(w.term, term)
	for _, session := range programs {
		v.Programs = append(v.Programs, &gulmv1.ProgramSeen{Session: session, Seen: toWire(w.peek(session))})
	}
	return v
}

// Close leaves the files to the next process.
func (w *Witnesses) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.own.close()
	w.left.close()
	for _, x := range w.programs {
		x.close()
	}
}

// Note records a message of the daemon's own stream, from the master of a term. After an error the message must be dropped.
func (w *Witnesses) Note(term uint64, m *gulmv1.SessionReply) error { return w.note(w.own, term, m) }

// BeginProgram records that a new session has seen nothing.
func (w *Witnesses) BeginProgram(session uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.program(session); !x.known && !w.closed {
		x.known = true
		_ = x.store() // there is no file that could be outdated
	}
}

// WitnessProgram returns Note for one stream of a program.
func (w *Witnesses) WitnessProgram(session uint64) func(*gulmv1.SessionReply) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	x, term := w.program(session), uint64(0)
	return func(m *gulmv1.SessionReply) error {
		term = max(term, m.GetAttached().GetTerm())
		return w.note(x, term, m)
	}
}

// ForgetProgram removes the record of a session that has ended. With leavesLocks the machine's record covers it from then on.
func (w *Witnesses) ForgetProgram(session uint64, leavesLocks bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return live.ErrClosed
	}
	x := w.program(session)
	if leavesLocks {
		if err := w.leave(x); err != nil {
			return err
		}
	}
	x.remove()
	delete(w.programs, session)
	return nil
}
