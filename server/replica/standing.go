package replica

import (
	"bytes"
	"hash/fnv"
	"sync"
	"time"
)

// standing says how far this server's disk can be trusted. A trusted server votes and
// acknowledges as in any raft. A doubtful one may have forgotten entries and votes; its
// acknowledgement counts only in a term that it has helped to win in the presence of
// all servers, or in doubt.
//
// It also follows the end of the log, the term and the vote as they are on disk, and
// keeps the mark that proves them after a restart.
type standing struct {
	keeper markKeeper
	fail   func(error) // called when a mark can neither be written nor removed
	// noteServers is called when the disk has got a list of servers, before that is acknowledged.
	noteServers func(at position)

	// room goes with each answer. A server whose disk is full counts for no majority.
	room room

	mu        sync.Mutex
	mark      mark
	reason    string    // why the server is doubtful
	unproven  bool      // the disk may have forgotten who has a vote
	confirmed time.Time // last acknowledgement that counted, or the start
}

// hashName shortens a server's address so that it fits into a mark of fixed size.
func hashName(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // never fails
	return h.Sum64()
}

// save writes the mark. One that cannot be written must not stay behind: it would later
// prove that a disk is complete which has forgotten what came after. The caller holds mu.
func (s *standing) save() {
	if err := s.keeper.save(s.mark.encode()); err != nil {
		s.fail(err)
	}
}

// change applies f to the mark and writes it if anything differs.
func (s *standing) change(f func(m *mark)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.mark
	f(&s.mark)
	if s.mark != was {
		s.save()
	}
}

func (s *standing) noteEnd(end position) { s.change(func(m *mark) { m.End = end }) }

// noteInstalled takes the last entry of a snapshot that came from the leader.
func (s *standing) noteInstalled(last position) {
	s.change(func(m *mark) {
		if m.End.before(last) {
			m.End = last
		}
	})
}

func (s *standing) noteTerm(term uint64) { s.change(func(m *mark) { m.Term = term }) }

func (s *standing) noteVoteTerm(term uint64) {
	s.change(func(m *mark) { m.VoteTerm, m.Pledged = term, false })
}

func (s *standing) noteVote(candidate []byte) {
	s.change(func(m *mark) { m.Vote, m.Pledged = hashName(candidate), false })
}

// pledge lets a doubtful server's acknowledgements count for the candidate that it has
// just voted for, in that term.
func (s *standing) pledge(term uint64, candidate []byte) {
	s.change(func(m *mark) {
		if !m.Trusted && m.VoteTerm == term && m.Vote == hashName(candidate) {
			m.Pledged = true
		}
	})
}

// trust makes the server trusted, if it is still in the term in which it was found to
// have caught up: a newer leader may have changed its log since.
func (s *standing) trust(term uint64) (changed bool) {
	s.change(func(m *mark) {
		if changed = !m.Trusted && m.Term == term; changed {
			m.Trusted, s.reason, s.unproven = true, "", false
		}
	})
	return changed
}

// confirm records an acknowledgement that counted, or a majority's for this leader.
func (s *standing) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = time.Now()
}

// stopped returns the mark for a clean stop.
func (s *standing) stopped() mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.withoutBoot()
}

func (s *standing) trusted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.Trusted
}

// knowsServers reports whether the disk has the newest list of servers that it acknowledged.
func (s *standing) knowsServers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unproven
}

// doubt returns why the server is doubtful, "" if it is trusted.
func (s *standing) doubt() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// counts reports whether an acknowledgement for the leader of a term counts.
func (m *mark) counts(term uint64, leader []byte) bool {
	return m.Trusted || m.Pledged && m.VoteTerm == term && m.Vote == hashName(leader)
}

// answer returns the note for an answer to the leader or candidate at addr in a term.
func (s *standing) answer(term uint64, addr []byte) answerNote {
	space := s.room.space()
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
	}
}

// isStart reports whether id belongs to the present start of this server.
func (s *standing) isStart(id startID) bool { return bytes.Equal(id[:], s.mark.StartID[:]) }

func (s *standing) end() position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.End
}

// voteTerm returns the newest term in which this server has voted.
func (s *standing) voteTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.VoteTerm
}

// term returns the newest term that is on the disk.
func (s *standing) term() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mark.Term
}
