package central

import "lock_gulmd/client"

// OnBlocking tells the kernel that others want a lock.
func (s *Space) OnBlocking(l *client.Lock, wanted client.Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.own[l]; o != nil && len(o.wanted) == 0 {
		o.wanted <- struct{}{}
	}
	if d := s.byDelegation[l]; d != nil && !s.isOver() {
		s.recalled(d, wanted)
	}
	k := s.byLock[l]
	if k != nil && !s.isOver() {
		s.backlog.sendInode(k.name)
	}
	switch {
	case k == nil:
		return
	case k.unused:
		k.unused = false
		client.Internal().Lock(l).InUse()
	}
	if wanted == k.wanted || !conflict(k.mode, wanted) || k.wanted == client.EX {
		return // the servers ask again if the lock is still held
	}
	if wanted == client.PW || k.wanted != client.NL { // GFS2 knows no PW, which also stands for PR and CW
		wanted = client.EX
	}
	k.wanted = wanted
	s.noteFollower(k)
	s.tell(k, blocking, 0)
}

// tell sends a message about a lock.
func (s *Space) tell(k *kernelLock, what kind, result int32) {
	if what == blocking && k.newest.callbacks&takesBlocking == 0 {
		return
	}
	a := &k.newest
	m := message{
		kind: what, sent: k.number, received: k.number, pid: a.pid, flags: a.flags, status: a.status, internal: a.internal,
		valueNumber: a.valueNumber, granted: a.granted, requested: a.requested, wanted: int32(k.wanted), callbacks: a.callbacks, result: result,
	}
	if what == grant || what == requestReply || what == convertReply {
		k.grantedAtOnce = what == convertReply && result == granted
		if result == granted {
			s.fillGrant(k, &m)
		}
	}
	// GFS2 takes the status for a fault of the kernel. It does not ask for a demotion, and CR keeps its cached metadata valid.
	if k.demoted && (m.flags&uint32(client.DemoteOnDeadlock) != 0 || m.internal&isUserLock != 0) {
		m.status |= uint32(client.Demoted)
	}
	s.send(&m)
}

// answer returns a message about the lock of m, with what the kernel wants back.
func (m *message) answer(what kind, result int32) message {
	return message{
		kind: what, sent: m.sent, received: m.sent, pid: m.pid, flags: m.flags, status: m.status, internal: m.internal,
		valueNumber: m.valueNumber, granted: m.granted, requested: m.requested, callbacks: m.callbacks, result: result,
	}
}

// fillGrant records the granted mode, and adds the status and the value block to the message.
func (s *Space) fillGrant(k *kernelLock, m *message) {
	before, status := k.mode, k.grantStatus()
	if k.mode = client.Mode(k.newest.requested); status&client.OtherMode != 0 {
		k.mode = k.lock.Mode()
	}
	m.status = uint32(status)
	if m.flags&flagValue != 0 {
		m.extra = k.value()
		m.extra = m.extra[:min(len(m.extra), int(s.valueLen))]
		if before == client.CW && k.mode == client.PR && len(m.extra) == 0 { // an earlier process has got it
			m.status |= uint32(client.ValueNotValid)
		}
	}
	s.numberGrant(k, before, m)
}

// send sends a message, or keeps it until the kernel has taken this process for its master.
func (s *Space) send(m *message) {
	if !s.running {
		s.unsent = append(s.unsent, *m)
		return
	}
	s.link.send(s.id, aboutLock, m)
}

// echo returns a message that the kernel answers once it has acted on all before it, which it does not do while it recovers. The
// protocol has no such message, but a cancel for a lock that does not exist has that effect. The answer has number as received.
func echo(number uint32) *message { return &message{kind: cancel, sent: number, received: noLock} }

// note notes what the next process has to know of a lock.
func (s *Space) note(k *kernelLock, now presence) error {
	if now != gone {
		now |= k.marks
	}
	if k.noted == now || k.in != nil {
		return nil
	}
	if err := s.present.set(k.number, now); err != nil {
		return err
	}
	k.noted = now
	return nil
}

func (s *Space) noteOrLog(k *kernelLock, now presence) {
	if err := s.note(k, now); err != nil {
		s.log.Error("lock of the kernel is not noted", "resource", k.name, "err", err)
	}
}

// mark replaces the marks of a lock.
func (s *Space) mark(k *kernelLock, marks presence) {
	k.marks = marks
	s.noteOrLog(k, k.noted&(there|writes|numbered))
}
