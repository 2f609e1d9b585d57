package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// After a possible loss of log entries the servers ask each session what it has seen. Some cannot answer: a command
// after exec, a stopped process, an earlier process of the node daemon. So the daemon records the log position of each
// reply and event before anyone acts on it, and vouches with these records; see deploy/docs/safety.md.

// seenDir is the directory in the run directory with the witnesses. Those of programs are named by their sessions.
const seenDir = "seen"

// witnesses are the records of a node daemon.
type witnesses struct {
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
	bound *position
	// term is the newest one to whose master positions were sent. Replies of older ones must not be passed on any more.
	term uint64
	// closed: another process may own the files.
	closed bool
}

// openWitnesses continues the records of the process before, also in a new session: the login of the former one may be
// lost while its programs still run.
func openWitnesses(runDir string, takesOver bool) (*witnesses, error) {
	w := &witnesses{dir: filepath.Join(runDir, seenDir), programs: map[uint64]*witness{}}
	ran, keptWitnesses := formerDaemon(runDir)
	if !keptWitnesses {
		if err := os.RemoveAll(w.dir); err != nil {
			return nil, fmt.Errorf("client: cannot remove outdated log positions: %w", err)
		}
	}
	_ = os.Mkdir(w.dir, 0o700) // without it there are no files, which is safe

	w.own, w.left = loadWitness(filepath.Join(w.dir, "own")), loadWitness(filepath.Join(w.dir, "left"))
	w.left.known = w.left.known || !ran
	if !takesOver || !ran { // an ended session holds nothing
		w.own.at, w.own.known = position{}, true
	}
	if err := w.leave(w.own); err != nil {
		return nil, err
	}
	w.own.at, w.own.known = position{}, true
	return w, w.own.store()
}

// leave adds a witness whose session has no process any more to left. The caller holds mu.
func (w *witnesses) leave(x *witness) error {
	at, known := w.positionOf(x)
	if w.left.at.before(at) {
		w.left.at = at
	}
	w.left.known = w.left.known && known
	return w.left.store()
}

// positionOf returns a position beyond which a session has seen nothing, if there is one.
func (w *witnesses) positionOf(x *witness) (at position, known bool) {
	if x.known || w.bound == nil {
		return x.at, x.known
	}
	if x.at.before(*w.bound) {
		return *w.bound, true
	}
	return x.at, true
}

// program returns the witness of a program's session. The caller holds mu.
func (w *witnesses) program(session uint64) *witness {
	x := w.peek(session)
	w.programs[session] = x
	return x
}

// peek is program for a session that may have ended meanwhile, of which nothing is to be kept.
func (w *witnesses) peek(session uint64) *witness {
	if x := w.programs[session]; x != nil {
		return x
	}
	return w.load(session)
}

func (w *witnesses) load(session uint64) *witness {
	return loadWitness(filepath.Join(w.dir, strconv.FormatUint(session, 10)))
}

// tells reports whether a message may change what a session holds.
func tells(m *gulmv1.SessionReply) bool {
	return len(m.GetReplies())+len(m.GetEvents())+len(m.GetJournals())+len(m.GetViews()) > 0
}

// note records a message of the master of a term. After an error the message must be dropped.
func (w *witnesses) note(x *witness, term uint64, m *gulmv1.SessionReply) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := position{term, m.GetIndex()}
	switch {
	case w.closed:
		return ErrClosed
	case term < w.term && tells(m):
		return errBehind
	case at.index == 0 && tells(m):
		return x.advance(position{term, unplaced})
	case at.index == 0:
		return nil
	}

	// Only a master without a doubt sends an index, and its first one on a stream is the end of its log.
	if x == w.own && w.bound == nil {
		w.bound = &at
		if err := w.boundLeft(); err != nil {
			return err
		}
	}
	if tells(m) || !x.known || x.at.index == unplaced {
		x.known = true
		return x.advance(at)
	}
	return nil
}

// boundLeft replaces what earlier processes could not record by the bound.
func (w *witnesses) boundLeft() error {
	if w.left.known && w.left.at.index != unplaced {
		return nil
	}
	w.left.known = true
	return w.left.advance(*w.bound)
}

// boundPrograms records the bound for the programs without a record, so that the next process has it, too. It does so
// once.
func (w *witnesses) boundPrograms(list func() []uint64) {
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

// vouch returns the positions for the master of a term. Those of programs come only with a term.
func (w *witnesses) vouch(term uint64, programs []uint64) *gulmv1.Vouch {
	w.mu.Lock()
	defer w.mu.Unlock()
	toWire := func(x *witness) *gulmv1.Position {
		if at, known := w.positionOf(x); known {
			return &gulmv1.Position{Term: at.term, Index: at.index}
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

func (w *witnesses) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.own.close()
	w.left.close()
	for _, x := range w.programs {
		x.close()
	}
}

// BeginProgram is for the node daemon, when a program has its session and cannot have attached yet.
func (n *Node) BeginProgram(session uint64) {
	if w := n.witnesses; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x := w.program(session); !x.known && !w.closed {
			x.known = true
			_ = x.store() // there is no file that could be outdated
		}
	}
}

// WitnessProgram is for the node daemon, which calls the result with each message of one stream of a program's session
// before it passes the message on. After an error it ends the stream instead. Then this node can vouch for the
// program if the lock servers may have lost log entries, also after a restart of the daemon.
func (n *Node) WitnessProgram(session uint64) func(*gulmv1.SessionReply) error {
	w := n.witnesses
	if w == nil {
		return func(*gulmv1.SessionReply) error { return errNoDaemon }
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	x, term := w.program(session), uint64(0)
	return func(m *gulmv1.SessionReply) error {
		term = max(term, m.GetAttached().GetTerm())
		return w.note(x, term, m)
	}
}

// ForgetProgram is for the node daemon, when the session of a program has ended and before Config.Programs omits it.
// leavesLocks says that its locks stay with the machine. After an error the daemon repeats the call.
func (n *Node) ForgetProgram(session uint64, leavesLocks bool) error {
	w := n.witnesses
	if w == nil {
		return errNoDaemon
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return ErrClosed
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

// errNoDaemon rejects calls that only the node daemon makes.
var errNoDaemon = fmt.Errorf("client: only the node daemon, which sets Config.RunDir, has programs: %w", ErrInvalid)

// addPrograms adds to a message what the node daemon knows of the other holders on its machine. term is that of the
// master, 0 while the stream is not attached.
func (n *Node) addPrograms(message *gulmv1.SessionRequest, term uint64) {
	if n.cfg.Programs != nil { // first: a program that is not listed any more is in left by then
		message.Programs = &gulmv1.Programs{Sessions: n.cfg.Programs()}
	}
	if n.witnesses == nil {
		return
	}
	message.Vouch = n.witnesses.vouch(term, message.GetPrograms().GetSessions())
	if n.cfg.ProgramNames != nil && term != 0 {
		names := n.cfg.ProgramNames()
		for _, p := range message.GetVouch().GetPrograms() {
			p.Name = text.Clip(names[p.GetSession()], maxProcess)
		}
	}
}

// doubtTerm returns the term of the master while it has a doubt open, 0 otherwise.
func (n *Node) doubtTerm() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pipe.paused {
		return n.seen.term
	}
	return 0
}
