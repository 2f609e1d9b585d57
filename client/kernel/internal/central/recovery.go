package central

import (
	"encoding/binary"
	"slices"
)

// recovering is what a Space knows of the kernel's recoveries. The Space's mu guards it.
type recovering struct {
	// turn is the kernel's number of its newest recovery.
	turn uint64
	// questions wait for what the kernel says of itself: it takes as an answer only its own settings, and how far it is. asked
	// counts what the master has asked for that. The answer to one before first is about a recovery before this one.
	questions    []question
	asked, first uint64
	// stopped: the kernel is being stopped, and still says how far it was.
	stopped bool
	takeover

	valueLen, flags uint32
	generation      uint32
	slots           []slot
}

// question is one of the kernel for the status of a member.
type question struct {
	link *link
	recovery
}

// Stop is called before the kernel is stopped. The first call after a restart of the process or a lost connection may take two seconds.
func (s *Space) Stop() {
	s.mu.Lock()
	if s.flags&noDirectory != 0 && s.locks != nil {
		s.forgetLocks()
	}
	drains := s.dropLookups() || s.inherited // a stopped kernel discards the answers
	s.stopped, s.inherited = true, false
	s.mu.Unlock()
	if drains {
		s.drain()
	}
}

// Prepare is called before the kernel is started. generation is greater than all before; slots has the slot of each member
// by its number.
func (s *Space) Prepare(generation uint32, slots map[int]int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped && !s.inherited {
		s.stopped, s.first, s.questions = false, s.asked+1, nil
		s.noteStart()
	}
	if s.inherited && s.round > 0 { // the connection was lost after Stop, when no new view could begin
		s.signalLost()
	}
	s.exemptRecovery(slots)
	s.generation, s.slots = generation, nil
	for node, at := range slots {
		s.slots = append(s.slots, slot{uint32(node), uint16(at)})
	}
	slices.SortFunc(s.slots, func(a, b slot) int { return int(a.slot) - int(b.slot) })
}

// recover takes a message about a recovery.
func (s *Space) recover(l *link, r *recovery) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.member == Number {
		s.link = l
	}
	switch r.step {
	case askStatus:
		if l.member == Number && r.turn != s.turn {
			s.turn, s.forced = r.turn, nil
			s.dropLookups()
		}
		r.extra = slices.Clone(r.extra)
		s.questions = append(s.questions, question{l, *r})
		s.askKernel(l)
	case askNames:
		l.reply(s.id, r, 0, binary.BigEndian.AppendUint16(nil, endOfNames))
	case askManager:
		l.reply(s.id, r, Number, nil)
	case statusReply:
		s.noteDrained(r)
		return s.answer(r)
	case tellLock:
		return s.compare(l, r)
	}
	return nil
}

// askKernel asks the kernel for its status. It answers also while it is stopped.
func (s *Space) askKernel(l *link) {
	s.asked++
	l.send(s.id, aboutRecovery, &recovery{step: askStatus, id: s.asked, extra: make([]byte, 16)})
}

// reply answers a question of a recovery.
func (l *link) reply(space uint32, r *recovery, result int32, extra []byte) {
	const fromQuestion = statusReply - askStatus
	l.send(space, aboutRecovery, &recovery{step: r.step + fromQuestion, result: result, id: r.id, answered: r.turn, extra: extra})
}

// answer takes what the kernel says of itself, and answers its questions. All other members are always as far as it is.
func (s *Space) answer(r *recovery) error {
	if s.stopped || r.id < s.first {
		return nil
	}
	questions := s.questions
	s.questions = nil
	if r.result < 0 {
		return nil // it has no such lockspace yet, and asks again
	}
	own, err := parseSettings(r.extra)
	if err != nil {
		return err
	}
	s.valueLen, s.flags = own.valueLen, own.flags
	if r.result&locksTold != 0 && s.locks != nil {
		s.locks.Recalled()
		if !s.dropFormer() {
			return nil
		}
	}
	if r.result&finished != 0 && !s.running && s.link != nil {
		s.finishTakeover()
	}
	status := ownBits | r.result&ownBits<<1
	for _, q := range questions {
		const needsSlots = 1
		reply := settings{valueLen: s.valueLen, flags: s.flags, generation: s.generation}
		if i := slices.IndexFunc(s.slots, func(x slot) bool { return x.node == q.link.member }); i >= 0 {
			reply.slot = s.slots[i].slot
		}
		if len(q.extra) >= 4 && binary.LittleEndian.Uint32(q.extra)&needsSlots != 0 {
			reply.slots = s.slots
		}
		q.link.reply(s.id, &q.recovery, status, reply.append(nil))
	}
	return nil
}
