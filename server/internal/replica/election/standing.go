package election

import (
	"bytes"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// Standing says how far this server's disk can be trusted. A trusted server votes and
// acknowledges as in any raft. A doubtful one may have forgotten entries and votes; its
// acknowledgement counts only in a term that it has helped to win in an election that
// allows for doubtful servers.
//
// It also follows the end of the log, the term and the vote as they are on disk, and
// keeps the mark that proves them after a restart.
type Standing struct {
	keeper MarkKeeper
	Fail   func(error) // called when a mark can neither be written nor removed
	// NoteServers is called when the disk has got a list of servers, before that is acknowledged.
	NoteServers func(at storage.Position)
	// ServersCommitted is set while the newest list of servers on the disk is known to be committed. NoteServers clears it.
	ServersCommitted atomic.Bool
	// ChangesWait is set once it is known that every master commits its entries before it changes the list of servers.
	ChangesWait atomic.Bool

	// Newcomer is set while a new disk may have only the beginning of the log. Its newest list of servers may then give a vote to
	// an earlier disk of this server, even the only vote. Nor does it know whom that disk would have refused. So it takes
	// part in no election.
	// It gets its vote only afterwards, so no election needs it. The exceptions are a founder that was down from the bootstrap until
	// the roster changed, and a disk that forgets only that it has caught up.
	Newcomer atomic.Bool

	// Room goes with each answer. A server whose disk is full counts for no majority.
	Room guard.Room

	mu        sync.Mutex
	mark      Mark
	reason    string    // why the server is doubtful
	unproven  bool      // the disk may have forgotten who has a vote
	confirmed time.Time // last acknowledgement that counted, or the start
	stall     *stall    // nil if there is none
}

// stall says that this server has given up a term because it could commit nothing without doubtful servers. It ends when
// this server asks for votes, or another leader has committed more.
type stall struct {
	committed uint64 // the commit index of that moment
}

// NewStanding returns the standing of a server that started at began. keeper must have the mark m already.
func NewStanding(keeper MarkKeeper, m Mark, reason string, unproven bool, began time.Time) *Standing {
	return &Standing{keeper: keeper, mark: m, reason: reason, unproven: unproven, confirmed: began}
}

// Close closes the keeper of the mark.
func (s *Standing) Close() error { return s.keeper.Close() }

// HashName shortens a server's address so that it fits into a mark of fixed size.
func HashName(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // never fails
	return h.Sum64()
}

// save writes the mark. One that cannot be written must not stay behind: it would later
// prove that a disk is complete which has forgotten what came after. The caller holds mu.
func (s *Standing) save() {
	if err := s.keeper.Save(s.mark.Encode()); err != nil {
		s.Fail(err)
	}
}

// change applies f to the mark and writes it if anything differs.
func (s *Standing) change(f func(m *Mark)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.mark
	f(&s.mark)
	if s.mark != was {
		s.save()
	}
}

func (s *Standing) noteEnd(end storage.Position) { s.change(func(m *Mark) { m.End = end }) }

// NoteInstalled takes the last entry of a snapshot that came from the leader.
func (s *Standing) NoteInstalled(last storage.Position) {
	s.change(func(m *Mark) {
		if m.End.Before(last) {
			m.End = last
		}
	})
}

func (s *Standing) noteTerm(term uint64) { s.change(func(m *Mark) { m.Term = term }) }

func (s *Standing) noteVoteTerm(term uint64) {
	s.change(func(m *Mark) { m.VoteTerm, m.Pledged = term, false })
}

func (s *Standing) noteVote(candidate []byte) {
	s.change(func(m *Mark) { m.Vote, m.Pledged = HashName(candidate), false })
}

// pledge lets a doubtful server's acknowledgements count for the candidate that it has
// just voted for, in that term.
func (s *Standing) pledge(term uint64, candidate []byte) {
	s.change(func(m *Mark) {
		if !m.Trusted && m.VoteTerm == term && m.Vote == HashName(candidate) {
			m.Pledged = true
		}
	})
}

// Trust makes the server trusted, if it is still in the term in which it was found to
// have caught up: a newer leader may have changed its log since.
func (s *Standing) Trust(term uint64) (changed bool) {
	s.change(func(m *Mark) {
		if changed = !m.Trusted && m.Term == term; changed {
			m.Trusted, s.reason, s.unproven = true, "", false
		}
	})
	return changed
}

// confirm records an acknowledgement that counted, or a majority's for this leader.
func (s *Standing) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = time.Now()
}

// lastConfirmed returns when confirm was last called, or the start.
func (s *Standing) lastConfirmed() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmed
}

// Stopped returns the mark for a clean stop.
func (s *Standing) Stopped() Mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.WithoutBoot()
}

// Trusted reports whether the disk is known to have forgotten nothing.
func (s *Standing) Trusted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.Trusted
}

// KnowsServers reports whether the disk has the newest list of servers that it acknowledged.
func (s *Standing) KnowsServers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unproven
}

// Doubt returns why the server is doubtful, "" if it is trusted.
func (s *Standing) Doubt() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// counts reports whether an acknowledgement for the leader of a term counts.
func (m *Mark) counts(term uint64, leader []byte) bool {
	return m.Trusted || m.Pledged && m.VoteTerm == term && m.Vote == HashName(leader)
}

// answer returns the note for an answer to the leader or candidate at addr in a term.
func (s *Standing) answer(term uint64, addr []byte) answerNote {
	space := s.Room.Space()
	s.mu.Lock()
	defer s.mu.Unlock()
	return answerNote{
		Start:   s.mark.Start,
		StartID: s.mark.StartID,
		Trusted: s.mark.Trusted,
		Counts:  s.mark.counts(term, addr) && !space.Full(),
		Term:    s.mark.Term,
		End:     s.mark.End,
		Silent:  time.Since(s.confirmed),

		Unproven: s.unproven,
		Space:    space,
		Stalled:  s.stall != nil,
		Newcomer: s.Newcomer.Load(),
	}
}

func (s *Standing) setStall(x *stall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stall = x
}

// noteCommitted takes the commit index of a leader.
func (s *Standing) noteCommitted(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stall != nil && index > s.stall.committed {
		s.stall = nil
	}
}

func (s *Standing) isStalled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stall != nil
}

// isStart reports whether id belongs to the present start of this server.
func (s *Standing) isStart(id storage.StartID) bool { return bytes.Equal(id[:], s.mark.StartID[:]) }

// End returns the newer of the last entry and the newest snapshot.
func (s *Standing) End() storage.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.End
}

// stoodInVain reports whether the newest vote is for this server, which has no entry of that term. A doubtful server
// does not count: after a power failure the others need its log, and wait only briefly for it.
func (s *Standing) stoodInVain(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.Trusted && s.mark.Vote == HashName([]byte(server)) && s.mark.VoteTerm > s.mark.End.Term
}

// voteTerm returns the newest term in which this server has voted.
func (s *Standing) voteTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.VoteTerm
}

// Term returns the newest term that is on the disk.
func (s *Standing) Term() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.Term
}
