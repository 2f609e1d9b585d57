package central

import (
	"hash/fnv"
	"slices"

	"lock_gulmd/client"
)

// The kernel completes a down-conversion without a reply, so the value block that it writes can be lost with a master. This file
// notes what the next master needs to recover it.
//
// A recovery tells the buffer of the lock's user, the flags of its newest request, and the number of the newest grant that has read
// the block. So the master numbers those grants, and notes each one of PW or EX before it sends it. If a lock is told with the noted
// number and a weaker mode, the next master repeats the down-conversion, and the servers write only if they still have PW or EX. With
// another number, the grant has not reached the kernel. A write that is uncertain makes the block invalid, and so does one that may be
// older than a lost log entry.

// writeFlags say what a down-conversion from PW or EX does with the value block.
const writeFlags = client.Value | client.SpoilValue

// writeGrant describes the newest grant of PW or EX to a lock.
type writeGrant struct {
	// sum is the checksum of the block that the kernel has read or written last, 0 if that is not known.
	sum uint64
	// term is that of the servers when the grant was noted. No write that the servers may lack is older.
	term uint64
	// number is what the kernel reports once the grant has reached it. It takes a new one only from a grant that reads the block.
	number uint32
	// mode is PW or EX while a write may follow or be under way, and NL otherwise.
	mode client.Mode
	// current: the kernel's buffer has had the servers' block since the lock became a writer.
	current bool
	// invalid: the servers' block is not valid, so even a write of the same bytes changes it.
	invalid bool
}

func checksum(value []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(value) // never fails
	return h.Sum64()
}

// nextNumber returns the number of the grant after another one. It is odd for PW and EX, since nothing is noted of a local lock.
func nextNumber(before uint32, mode client.Mode) uint32 {
	if mode >= client.PW {
		return before&^1 + 3
	}
	return before&^1 + 2
}

// isWriteNumber reports whether nextNumber has numbered a grant of PW or EX.
func isWriteNumber(number uint32) bool { return number&1 != 0 }

// numberGrant numbers a grant to a lock that had the mode before, and notes one of PW or EX before the kernel can get it.
func (s *Space) numberGrant(k *kernelLock, before client.Mode, m *message) {
	flags := client.Flag(m.flags)
	if flags&client.Value != 0 && (before < k.mode || before < client.PW) {
		m.valueNumber = nextNumber(m.valueNumber, k.mode)
	}
	if k.mode < client.PW {
		return
	}
	g := &k.writer
	g.mode, g.number = k.mode, m.valueNumber
	if flags&client.Value != 0 {
		g.sum, g.current, g.invalid = checksum(m.extra), true, false
	}
	if flags&client.SpoilValue != 0 || client.Status(m.status)&client.ValueNotValid != 0 {
		g.invalid = true
	}
	s.noteWriter(k)
}

// noteWriter notes a lock that the servers may have, with k.writer.
func (s *Space) noteWriter(k *kernelLock) {
	if k.in != nil {
		return
	}
	now := there | numbered
	if k.writer.mode != client.NL {
		if now = writes | numbered; s.locks != nil {
			k.writer.term = s.locks.Term()
		}
		if err := s.present.setGrant(k.number, k.writer); err != nil {
			s.log.Error("grant to the kernel is not noted, a restart invalidates its value block", "resource", k.name, "err", err)
			now = writes
		}
	}
	s.noteOrLog(k, now)
}

// changesValue reports whether a release changes the value block. GFS2 writes it with each down-conversion, mostly unchanged.
func (k *kernelLock) changesValue(flags client.Flag, value []byte) bool {
	g := &k.writer
	return k.mode >= client.PW && flags != 0 && (flags != client.Value || checksum(value) != g.sum || g.invalid)
}

// beginWrite takes a down-conversion, before the mode changes.
func (k *kernelLock) beginWrite(flags client.Flag, value []byte) {
	switch g := &k.writer; {
	case !k.changesValue(flags, value):
	case flags != client.Value:
		k.writing, g.invalid = true, true
	default:
		k.writing, g.sum, g.current, g.invalid = true, checksum(value), true, false
	}
}

// endWrite notes the weaker mode of a former writer, unless the servers may lack its write.
func (s *Space) endWrite(k *kernelLock) {
	k.writing = k.writing && (k.weakening > 0 || slices.ContainsFunc(k.tasks, func(x task) bool { return x.kind == weaken }))
	if k.writing || k.writer.mode <= k.mode {
		return
	}
	if k.writer.mode = k.mode; k.mode < client.PW {
		k.writer = writeGrant{}
	}
	s.noteWriter(k)
}

// lostWrite is what a down-conversion has done with the value block: nothing, client.Value or client.SpoilValue.
type lostWrite struct {
	flags client.Flag
	value []byte
	// term is that of the writeGrant.
	term uint64
}

// recoverWrite sets k.writer for a told lock, and returns what the servers may lack.
func (s *Space) recoverWrite(k *kernelLock, t *told) (w lostWrite) {
	g, isNoted := s.formerGrant(k.number)
	switch {
	case t.queue == isConverting && !k.isBetween(), k.noted&lowered != 0, k.mode == client.EX, k.noted == gone:
		// The servers have answered a later request, there was no down-conversion, or the lock is local.
	case !isNoted:
		if k.noted&writes != 0 || len(t.value) > 0 || client.Flag(t.flags)&writeFlags != 0 {
			w.flags = client.SpoilValue
		}
	case g.mode > k.mode && g.number == t.valueNumber:
		w = g.writeOf(t, s.master.missedWrite(s.id, k.number))
		w.term = g.term
	}
	k.writer = writeGrant{}
	if k.mode >= client.PW {
		k.writer = writeGrant{mode: k.mode, number: t.valueNumber, current: g.current || t.flags&flagValue != 0 && t.requested == noMode}
	}
	switch {
	case w.flags != 0: // the note stays until endWrite
		k.writer.mode = client.EX
	case g.mode == k.mode:
		k.writer.sum, k.writer.invalid = g.sum, g.invalid
	}
	return w
}

// formerGrant returns what the master before has noted of a lock, and false if that was release 0.2.0 or older.
func (s *Space) formerGrant(lock uint32) (g writeGrant, isNoted bool) {
	if noted := s.former[lock]; noted&(writes|numbered) != writes|numbered {
		return g, noted&numbered != 0
	}
	g, err := s.present.grant(lock)
	if err != nil {
		s.log.Error("grant to the kernel is not read, invalidating its value block", "lock", lock, "err", err)
	}
	return g, err == nil
}

// writeOf returns what a lock has written that has left the mode of the grant. missed is its newest down-conversion from PW or EX if this
// master has got that, or else nil. The told flags are only those of the newest request, and the told block is the user's buffer.
func (g writeGrant) writeOf(t *told, missed *message) lostWrite {
	if missed != nil && (missed.requested < int32(client.PW) || missed.requested == int32(t.granted)) {
		if flags := client.Flag(missed.flags) & writeFlags; flags != 0 || client.Mode(missed.granted) == g.mode {
			return lostWrite{flags: flags, value: missed.extra}
		}
	}
	flags, isSame := client.Flag(t.flags)&writeFlags, checksum(t.value) == g.sum
	switch {
	case flags == client.Value && len(t.value) > 0 && (t.isIdle() || g.current && !isSame):
		return lostWrite{flags: client.Value, value: t.value}
	case flags == 0 && len(t.value) == 0: // it has never used the block
		return lostWrite{}
	case flags == 0 && isSame && t.isIdle() && t.internal&isUserLock == 0: // each conversion replaces the buffer of a program
		return lostWrite{}
	}
	return lostWrite{flags: client.SpoilValue}
}

// isIdle reports whether the newest request of a told lock is complete, and was not canceled.
func (t *told) isIdle() bool { return t.requested == noMode && t.flags&flagCancel == 0 }

// localValue returns the block of a told lock that was the only one on its resource, or nil unless its newest request has written it.
func (t *told) localValue() []byte {
	wasWriter := isWriteNumber(t.valueNumber) && t.granted < int8(client.PW)
	if !wasWriter || !t.isIdle() || client.Flag(t.flags)&writeFlags != client.Value || len(t.value) == 0 {
		return nil
	}
	return slices.Clone(t.value)
}

// keepMissed keeps a down-conversion from PW or EX that no Space has taken. The kernel sends those that it has made without a connection
// to the next master, maybe before that has reached a lock server.
func (m *Master) keepMissed(space uint32, msg message) {
	if msg.kind != convert || msg.granted < int32(client.PW) || msg.requested >= msg.granted {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.missed[space] == nil {
		m.missed[space] = map[uint32]*message{}
	}
	kept := msg
	kept.extra = slices.Clone(msg.extra)
	m.missed[space][msg.sent] = &kept
}

func (m *Master) missedWrite(space, lock uint32) *message {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.missed[space][lock]
}

// dropMissed must be called before the kernel gets another grant in the lockspace.
func (m *Master) dropMissed(space uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.missed, space)
}
