package dlmmaster

import "lock_gulmd/client"

// OnBlocking tells the kernel that others want a lock.
func (s *Space) OnBlocking(l *client.Lock, wanted client.Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.byLock[l]
	switch {
	case k == nil:
		return
	case s.ahead.locks[k.number] == k:
		s.pauseAhead()
		return
	case k.unused:
		k.unused = false
		l.InUse()
	}
	if wanted == k.wanted || k.wanted == client.EX {
		return // the servers ask again if the lock is still held
	}
	if wanted == client.PW || k.wanted != client.NL { // GFS2 knows no PW, which also stands for PR and CW
		wanted = client.EX
	}
	k.wanted = wanted
	s.noteFollower(k)
	s.tell(k, blocking, 0)
}

// tell sends a message about a lock. While the kernel recovers it would forget it: what still counts then comes after that.
func (s *Space) tell(k *kernelLock, what kind, result int32) {
	if !s.running || s.link == nil {
		k.untold = k.untold || what == grant
		return
	}
	if what == blocking && (k.newest.callbacks&takesBlocking == 0 || k.mode == client.NL) { // it has given way already
		return
	}
	m := message{
		kind: what, sent: k.number, received: k.number, pid: k.newest.pid, flags: k.newest.flags, status: k.newest.status, internal: k.newest.internal,
		valueNumber: k.newest.valueNumber, granted: k.newest.granted, requested: k.newest.requested, wanted: int32(k.wanted), callbacks: k.newest.callbacks,
		result: result,
	}
	if result == granted && (what == grant || what == requestReply || what == convertReply) {
		k.mode = k.lock.Mode()
		if k.mode >= client.PW && m.flags&flagValue != 0 {
			if err := s.note(k, writes); err != nil {
				s.log.Error("lock of the kernel is not noted", "resource", k.name, "err", err)
			}
		}
		m.status = uint32(k.lock.Status())
		if m.flags&flagValue != 0 {
			m.extra = k.lock.Value()
			m.extra = m.extra[:min(len(m.extra), int(s.valueLen))]
		}
	}
	s.link.send(s.id, aboutLock, &m)
}

// note notes what the next process has to know of a lock.
func (s *Space) note(k *kernelLock, now presence) error {
	if k.noted == now {
		return nil
	}
	k.noted = now
	return s.present.set(k.number, now)
}
