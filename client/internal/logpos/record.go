// Package logpos keeps the newest log position that the processes of a machine have seen since its boot.
//
// A process records the position of each reply and event before anyone acts on it. After a possible loss of log entries
// the servers judge the whole machine by the newest one; see deploy/docs/safety.md. A position of a later term would hide a
// lost one. So the record enters a term only with the answer of a master that has checked it.
package logpos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Position is a gulmv1.LogPosition.
type Position struct{ Log, Term, Index uint64 }

func (p Position) before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}

// isOtherLog reports whether two positions are known to be in different logs.
func (p Position) isOtherLog(q Position) bool { return p.Log != 0 && q.Log != 0 && p.Log != q.Log }

// errOtherTerm makes the caller try again.
var errOtherTerm = gulmerr.New(gulmerr.ErrUnavailable, "the master has changed meanwhile")

// Config describes the machine of a Record.
type Config struct {
	// Dirs have the files of its processes. The process writes to the first one in which it may.
	Dirs []string
	// BootID and Hardware are as in gulmv1.MachineSeen.
	BootID, Hardware string
	// Reuse: if no file can be created, the process takes that of one that has ended. It is for the node daemon, which cannot run without.
	Reuse bool
}

// Record is the part of one process.
type Record struct {
	cfg Config

	mu sync.Mutex
	// file is nil if the position is only in memory, and after Close. stored is what it has.
	file   *os.File
	path   string
	stored entry
	at     Position
	// term is the only one whose results are taken. It is that of at, or a later one whose master has a doubt open.
	term uint64
	// inherited: the position of an earlier process is overwritten. Cover ends that.
	inherited bool
	// unplaced are the streams that have had results, and not yet their index. Each has the
	// value of streams at its newest such result.
	unplaced map[*Stream]uint64
	// streams counts the calls of Stream.
	streams uint64
	// ended are the files of the processes that had ended before Open, until Cover removes them.
	ended  []string
	closed bool
}

// Open returns the record of this process. After an error it is valid, but other processes do not see it.
func Open(cfg Config) (*Record, error) {
	r := &Record{cfg: cfg, unplaced: map[*Stream]uint64{}}
	paths, _ := list(cfg.Dirs) // a file that is missing here only stays longer
	r.ended = slices.DeleteFunc(paths, func(path string) bool { return !hasEnded(path) })
	var failures error
	for _, dir := range cfg.Dirs {
		var err error
		if r.file, r.path, err = create(dir, r.entry()); err == nil {
			r.stored = readEntry(r.path)
			return r, nil
		}
		failures = errors.Join(failures, err)
	}
	if cfg.Reuse && r.reuseEnded() {
		return r, nil
	}
	return r, failures
}

// reuseEnded takes over the file of a process that has ended, which needs neither an inode nor a block. The position of that
// process is overwritten, so the machine's is unknown until Cover.
func (r *Record) reuseEnded() bool {
	for i, ended := range r.ended {
		file, path, err := reuse(ended)
		if err != nil {
			continue
		}
		r.file, r.path, r.stored, r.inherited = file, path, readEntry(path), true
		r.ended = slices.Delete(r.ended, i, i+1)
		return true
	}
	return false
}

func (r *Record) entry() entry { return entry{r.at, r.inherited || len(r.unplaced) > 0} }

// store writes the file. A full directory must not stop the node, so it fails only if the file stays outdated instead of unknown.
func (r *Record) store() error {
	e := r.entry()
	if r.file == nil || e == r.stored {
		return nil
	}
	if _, err := r.file.WriteAt(e.encode(), 0); err == nil {
		r.stored = e
		return nil
	}
	if err := r.file.Truncate(0); err != nil {
		return fmt.Errorf("client: cannot record the log position: %w", err)
	}
	r.stored = entry{unknown: true}
	return nil
}

// Seen returns what the servers are told about the machine, and the part of this process for Enter. Each term has its own
// position: another process may have got a lost result after a later master had checked this one.
func (r *Record) Seen() (seen *gulmv1.MachineSeen, own Position) {
	r.mu.Lock()
	mine, path := r.entry(), r.path
	r.mu.Unlock()

	seen = &gulmv1.MachineSeen{BootId: r.cfg.BootID, Hardware: r.cfg.Hardware}
	for _, e := range append(readOthers(r.cfg.Dirs, path), mine) {
		seen.Unknown = seen.GetUnknown() || e.unknown
		i := slices.IndexFunc(seen.GetPositions(), func(p *gulmv1.LogPosition) bool { return p.GetLog() == e.Log && p.GetTerm() == e.Term })
		switch newest := (&gulmv1.LogPosition{Log: e.Log, Term: e.Term, Index: e.Index}); {
		case e.Term == 0:
		case i < 0:
			seen.Positions = append(seen.Positions, newest)
		case seen.GetPositions()[i].GetIndex() < e.Index:
			seen.Positions[i] = newest
		}
	}
	return seen, mine.Position
}

func positionOf(p *gulmv1.LogPosition) Position {
	return Position{p.GetLog(), p.GetTerm(), p.GetIndex()}
}

// Enter records the answer to a call with the result of Seen, whose second part is checked. After an error the answer must be dropped.
func (r *Record) Enter(checked, told Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.follow(checked, told); err != nil {
		return err
	}
	if !told.isOtherLog(r.at) {
		told.Index = max(told.Index, r.at.Index) // the next loss may reach back to an earlier term
	}
	r.at = told
	return r.store()
}

// Follow is Enter for an attach during a doubt, which tells nothing of the log. The position stays.
func (r *Record) Follow(checked, told Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.follow(checked, told)
}

func (r *Record) follow(checked, told Position) error {
	otherLog := told.isOtherLog(r.at)
	isNew := otherLog || told.Term > r.term
	if isNew && r.at != checked || !otherLog && told.Term < r.term {
		return errOtherTerm
	}
	r.term = told.Term
	return nil
}

// Close leaves the file to later processes, unless it says nothing.
func (r *Record) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.file == nil {
		return
	}
	if r.entry() == (entry{}) {
		_ = os.Remove(r.path)
	}
	_ = r.file.Close() // all is written
	r.file = nil
}

// Intercept is a grpc.UnaryClientInterceptor. It sends the machine's position with each login and logout, and records that of the reply.
func (r *Record) Intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var checked Position
	switch call := req.(type) {
	case *gulmv1.LoginRequest:
		call = proto.CloneOf(call)
		call.Machine, checked = r.Seen()
		req = call
	case *gulmv1.LogoutRequest:
		call = proto.CloneOf(call)
		call.Machine, checked = r.Seen()
		req = call
	}
	if err := invoke(ctx, method, req, reply, conn, opts...); err != nil {
		return err
	}
	if told, ok := reply.(interface{ GetPosition() *gulmv1.LogPosition }); ok && told.GetPosition() != nil {
		return r.Enter(checked, positionOf(told.GetPosition()))
	}
	return nil
}

// Stream records the messages of one stream.
type Stream struct {
	record *Record
	// term is that of the stream's master, 0 until it is attached.
	term uint64
	// number is Record.streams after the stream was counted.
	number uint64
}

// Stream begins to record a stream, of this process or of one for which it forwards. The call precedes the stream's first request.
func (r *Record) Stream() *Stream {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streams++
	return &Stream{record: r, number: r.streams}
}

// Note records a message. After an error the message must be dropped, and the stream ended.
func (s *Stream) Note(m *gulmv1.SessionReply) error {
	r := s.record
	r.mu.Lock()
	defer r.mu.Unlock()
	s.term = max(s.term, m.GetAttached().GetTerm())
	index := max(m.GetIndex(), m.GetNewestIndex())
	switch {
	case index == 0 && m.GetAttached() == nil && !lockstate.HasResults(m):
		return nil
	case r.closed:
		return live.ErrClosed
	case s.term != r.term:
		return errOtherTerm
	case index == 0 && !lockstate.HasResults(m):
		return nil
	case index != 0:
		delete(r.unplaced, s)
	default:
		r.unplaced[s] = r.streams
	}
	r.at.Term, r.at.Index = r.term, max(r.at.Index, index)
	return r.store()
}

// Cover is for the first index on the stream of the process's own session. Only a master without a doubt sends one, and it is
// the end of its log. So it replaces what earlier processes and earlier streams have left, known or not.
func (s *Stream) Cover() error {
	r := s.record
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inherited = false
	maps.DeleteFunc(r.unplaced, func(_ *Stream, streams uint64) bool { return streams < s.number })
	if err := r.store(); err != nil || r.file == nil {
		return err
	}
	for _, path := range r.ended {
		_ = os.Remove(path) // one that stays is only outdated
	}
	r.ended = nil
	return nil
}
