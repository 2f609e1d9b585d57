package dlmmaster

import (
	"encoding/binary"
	"maps"
	"slices"

	"lock_gulmd/client"
)

// recovering is what a Space knows of the kernel's recoveries. The Space's mu guards it.
type recovering struct {
	// running: the kernel takes messages about locks from this process.
	running bool
	// turn is the kernel's number of its newest recovery.
	turn uint64
	// questions wait for what the kernel says of itself: it takes as an answer only its own settings, and how far it is. asked
	// counts what the master has asked for that. The answer to one before first is about a recovery before this one.
	questions    []question
	asked, first uint64
	// stopped: the kernel is being stopped, and still says how far it was.
	stopped bool
	// former are the locks that an earlier process has left, until the kernel has told its locks. nil if there was none.
	former map[uint32]presence

	valueLen, flags uint32
	generation      uint32
	slots           []slot
}

// question is one of the kernel for the status of a member.
type question struct {
	link *link
	recovery
}

// Stop is called before the kernel is stopped.
func (s *Space) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
}

// Prepare is called before the kernel is started. generation is greater than all before; slots has the slot of each member
// by its number.
func (s *Space) Prepare(generation uint32, slots map[int]int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		s.stopped, s.first, s.questions = false, s.asked+1, nil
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
	switch r.step {
	case askStatus:
		if l.member == Number && r.turn != s.turn {
			s.turn = r.turn
			s.dropLookups()
		}
		r.extra = slices.Clone(r.extra)
		s.questions = append(s.questions, question{l, *r})
		s.asked++
		l.send(s.id, aboutRecovery, &recovery{step: askStatus, id: s.asked, extra: make([]byte, 16)})
	case askNames:
		l.reply(s.id, r, 0, binary.BigEndian.AppendUint16(nil, endOfNames))
	case askManager:
		l.reply(s.id, r, Number, nil)
	case statusReply:
		return s.answer(r)
	case tellLock:
		return s.compare(l, r)
	}
	return nil
}

// reply answers a question of a recovery.
func (l *link) reply(space uint32, r *recovery, result int32, extra []byte) {
	const fromQuestion = statusReply - askStatus
	l.send(space, aboutRecovery, &recovery{step: r.step + fromQuestion, result: result, id: r.id, answered: r.turn, extra: extra})
}

// dropLookups ends the requests for resources that the kernel did not know. If it has no answer when a recovery begins, it
// requests them again after that.
func (s *Space) dropLookups() {
	for _, k := range s.sorted() {
		if k.newest.kind == lookup && len(k.tasks) == 1 && k.tasks[0].answer == requestReply {
			s.withdraw(k)
			s.add(k, task{kind: unlock})
		}
	}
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
		s.dropFormer()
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
		if q.link.member == Number {
			s.link = q.link
		}
	}
	if r.result&finished != 0 && !s.running {
		s.resume()
	}
	return nil
}

// compare takes a lock that the kernel tells, once for each process, or again if its recovery was interrupted.
func (s *Space) compare(l *link, r *recovery) error {
	t, err := parseTold(r.extra)
	if err != nil {
		return err
	}
	if s.byNumber[t.sent] == nil {
		if s.former[t.sent] == gone && t.queue != isWaiting { // the process may have ended before it has noted a request
			s.log.Error("kernel has a lock that the master does not know", "resource", string(t.name), "lock", t.sent)
			return nil // it waits, and so does all that it could damage
		}
		s.recall(&t)
		delete(s.former, t.sent)
	}
	told := append([]byte{}, r.extra[:toldBytes]...)
	binary.LittleEndian.PutUint32(told[toldReceived:], t.sent)
	binary.LittleEndian.PutUint32(told[toldResult:], 0)
	l.reply(s.id, r, 0, told)
	return nil
}

// recall takes over a lock from an earlier process.
func (s *Space) recall(t *told) {
	k := &kernelLock{number: t.sent, name: string(t.name), unused: true, newest: message{
		flags: t.flags, internal: t.internal, valueNumber: t.valueNumber, granted: int32(t.granted), requested: int32(t.requested), callbacks: t.callbacks,
	}}
	s.byNumber[t.sent] = k
	if t.queue == isWaiting {
		s.release(t.sent)
		s.wait(k, request, grant, nil)
		return
	}
	k.mode, k.noted = client.Mode(t.granted), s.former[t.sent]
	x := task{kind: convert, mode: k.mode}
	switch {
	case t.queue == isConverting: // the servers have answered that, so they have all that the kernel has sent before
		// If they have granted it since, this must not write the value block.
		x = k.waitTask(convert, grant, nil)
		x.flags, k.unread = x.flags&^client.Value, x.flags&client.Value != 0
	case k.noted == writes && k.mode < client.PW: // what it has written to the value block may be lost
		x.flags = client.Value | client.SpoilValue
	}
	k.lock = s.locks.Recall(s.ofServers(t.sent), k.name, k.mode, x.mode, x.flags)
	s.byLock[k.lock], k.tasks = k, []task{x}
}

// readValue reads the value block with a grant that an earlier process has got. In PW and EX only a conversion from a weaker mode reads it, and
// one to the same mode would write it.
func (s *Space) readValue(k *kernelLock) {
	again := k.waitTask(convert, grant, nil)
	k.tasks = []task{again}
	switch again.mode {
	case client.PW:
		k.tasks = []task{{kind: convert, mode: client.CR}, again}
	case client.EX:
		k.tasks = []task{{kind: convert, mode: client.PW}, again}
	}
	s.start(k)
}

// dropFormer ends the locks that the kernel has not told: it has unlocked them, or requests them again.
func (s *Space) dropFormer() {
	s.release(slices.Collect(maps.Keys(s.former))...)
	for lock := range s.former {
		if err := s.present.set(lock, gone); err != nil {
			s.log.Error("unlocked lock is not noted", "lock", lock, "err", err)
		}
	}
	s.former = nil
}

// release ends locks of an earlier process, and waits until the servers have: the kernel may use the numbers again.
func (s *Space) release(locks ...uint32) {
	var released []<-chan struct{}
	for _, lock := range locks {
		released = append(released, s.locks.Release(s.ofServers(lock)))
	}
	for _, r := range released {
		select {
		case <-r:
		case <-s.master.ctx.Done():
		}
	}
}

// resume tells the kernel what has happened while it recovered.
func (s *Space) resume() {
	s.running = true
	for _, k := range s.sorted() {
		if k.untold {
			k.untold = false
			s.tell(k, grant, granted)
		}
		if k.wanted != client.NL {
			s.tell(k, blocking, 0)
		}
	}
}

// sorted returns the locks that the kernel can name.
func (s *Space) sorted() []*kernelLock {
	return slices.SortedFunc(maps.Values(s.byNumber), func(a, b *kernelLock) int { return int(a.number) - int(b.number) })
}
