package central

import (
	"fmt"
	"slices"

	"lock_gulmd/client"
)

// kernelFlags are the flags that mean the same to the kernel and to the lock servers.
const kernelFlags = client.Value | client.SpoilValue | client.QueueBehind | client.DemoteOnDeadlock | client.NotifyHolders | client.Expedite |
	client.AtHead | client.AnyOrder | client.OrShared | client.OrDeferred | client.NoVictim | flagNoQueue

// emptyName stands for the empty name, which the kernel takes and the lock servers do not. It is longer than any name of the kernel.
var emptyName = fmt.Sprintf("%-*s", maxName+1, "(empty name)")

// resourceName returns the name by which the lock servers know a resource of the kernel.
func resourceName(name []byte) string {
	if len(name) == 0 {
		return emptyName
	}
	return string(name)
}

// between reports whether neither mode covers the other.
func between(a, b client.Mode) bool {
	return a == client.PR && b == client.CW || a == client.CW && b == client.PR
}

// cover returns the weakest mode that covers both.
func cover(a, b client.Mode) client.Mode {
	if between(a, b) {
		return client.PW
	}
	return max(a, b)
}

// conflict reports whether two locks cannot hold these modes at the same time.
func conflict(a, b client.Mode) bool {
	if min(a, b) <= client.CR {
		return min(a, b) == client.CR && max(a, b) == client.EX
	}
	return a != b || a >= client.PW
}

// handle takes a message about a lock. It returns false if that was meant for an earlier process, or is a lookup just before a
// recovery: the kernel tells or sends again what counts.
func (s *Space) handle(l *link, m *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.former != nil || m.kind == lookup && (s.stopped || s.master.ctx.Err() != nil) {
		if m.kind == purge { // the one message that no recovery repeats
			s.log.Warn("purge for another node dropped during a recovery", "peer", l.member)
		}
		return false
	}
	if m.kind == purge && l.member != Number && s.locks != nil {
		s.passPurge(purgeRequest{l.member, m.pid})
	}
	if l.member != Number || s.locks == nil {
		return true
	}
	s.link = l
	s.resume()
	s.mayOrphan = s.mayOrphan || m.flags&flagPersistent != 0
	s.openInbox(m.node)
	m.extra = slices.Clone(m.extra)
	switch k := s.byNumber[m.sent]; {
	case m.kind == request || m.kind == lookup:
		s.request(m)
	case m.kind == cancelReply:
		s.confirmed(s.byNumber[m.received])
	case k == nil && m.kind == unlock: // it has followed a cancel that has ended the lock
		reply := m.answer(unlockReply, noSuchLock)
		s.send(&reply)
	case k == nil || k.isEnding():
		s.log.Warn("kernel names a lock that the master does not know", "lock", m.sent)
	case m.kind == convert && k.awaited() < 0:
		s.convert(k, m)
	case m.kind == unlock:
		s.unlock(k, m)
	case m.kind == cancel:
		s.cancel(k, m)
	}
	return true
}

// remember keeps the kernel's newest request, without its name or value block.
func (k *kernelLock) remember(m *message) {
	k.newest = asked{
		kind: m.kind, pid: m.pid, flags: m.flags, status: m.status, internal: m.internal, valueNumber: m.valueNumber, callbacks: m.callbacks,
		granted: m.granted, requested: m.requested,
	}
	k.demoted = false
}

// awaited returns the index of the task for whose result the kernel waits, or -1.
func (k *kernelLock) awaited() int {
	return slices.IndexFunc(k.tasks, func(x task) bool { return x.answer != 0 })
}

// isEnding reports whether the lock is being unlocked.
func (k *kernelLock) isEnding() bool {
	return len(k.tasks) > 0 && k.tasks[len(k.tasks)-1].kind == unlock
}

// request takes a new lock.
func (s *Space) request(m *message) {
	if before := s.byNumber[m.sent]; before != nil {
		before.next = m
		return
	}
	k := &kernelLock{number: m.sent, name: resourceName(m.extra)}
	if before := s.unlocking[k.number]; before != nil {
		s.backlog.sendInode(before.name)
	}
	s.byNumber[k.number] = k
	k.remember(m)
	s.wait(k, request, requestReply, nil)
}

// convert changes the mode. The kernel takes a weaker one at once and waits for no answer, unless it has forgotten the present one.
func (s *Space) convert(k *kernelLock, m *message) {
	after := client.Mode(m.requested)
	if m.requested >= m.granted || between(client.Mode(m.granted), after) {
		k.remember(m)
		k.freesInode = k.isOpenLock() && after == client.EX
		s.wait(k, convert, convertReply, m.extra)
		return
	}
	isWanted, flags := k.wanted != client.NL, client.Flag(m.flags)&writeFlags
	k.beginWrite(flags, m.extra)
	defers := s.mayDefer(k)
	k.remember(m)
	k.mode, k.wanted = after, client.NL
	if defers {
		s.backlog.add(k, task{kind: weaken, mode: after})
	} else {
		s.add(k, task{kind: weaken, mode: after, flags: flags, value: m.extra})
	}
	s.endWrite(k)
	if isWanted && after == client.NL {
		s.giveFollower(k)
	}
}

// wait adds a request for whose result the kernel waits.
func (s *Space) wait(k *kernelLock, kind, answer kind, value []byte) {
	s.add(k, k.waitTask(kind, answer, value))
}

// waitTask returns the task for the kernel's newest request. Between PR and CW that is a conversion to PW, which the same locks block.
func (k *kernelLock) waitTask(kind, answer kind, value []byte) task {
	flags := client.Flag(k.newest.flags) & kernelFlags
	if k.mode > client.CR { // the alternative may not cover the mode, and the kernel mishandles a queued grant of the same one
		flags &^= client.OrShared | client.OrDeferred
	}
	if flags&client.DemoteOnDeadlock != 0 && k.mode != client.NL { // the kernel has to know first; see demote
		flags &^= client.DemoteOnDeadlock | client.NoVictim
	}
	if answer == grant {
		flags = unrefusable(kind, flags)
	}
	return task{kind: kind, mode: cover(k.mode, client.Mode(k.newest.requested)), flags: flags, value: value, answer: answer}
}

// unrefusable returns the flags for a request that the kernel has queued: only a grant can end it. It must not wait behind one that
// waits for this lock. A conversion must not stand before others either: it may wait for them.
func unrefusable(kind kind, flags client.Flag) client.Flag {
	flags = flags&^(client.QueueBehind|client.NotifyHolders|client.AtHead|flagNoQueue) | client.NoVictim | client.AnyOrder
	if kind == request {
		flags |= client.AtHead
	}
	return flags
}

// unlock gives a lock up. No other node can notice how long the servers still have one in NL, so the kernel need not wait for them.
// It may use the number again at once, unless the note of a write is still needed.
func (s *Space) unlock(k *kernelLock, m *message) {
	s.unlocks++
	s.withdraw(k)
	onlyReleases := k.isPlain() && !k.changesValue(client.Flag(m.flags)&writeFlags, m.extra)
	if onlyReleases && k.freesInode {
		// An answer before the commit would only give the number to the next file's lock, which would then have to wait.
		k.remember(m)
		s.weakenToNull(k)
		s.add(k, task{kind: unlock, answer: unlockReply, inBackground: true})
		return
	}
	mayAnswer := onlyReleases && !s.slowsKernel(k)
	defers := mayAnswer && s.mayDefer(k)
	k.remember(m)
	if defers {
		s.deferUnlock(k)
		return
	}
	if mayAnswer && !k.isOfApplication() {
		s.weakenToNull(k)
	}
	x := task{kind: unlock, answer: unlockReply}
	if k.mode >= client.PW { // the servers may have granted more than the kernel knows
		x.flags, x.value = client.Flag(m.flags)&writeFlags, m.extra
	}
	if k.mode != client.NL || len(k.tasks) > 0 || k.writing {
		s.add(k, x)
		return
	}
	x.answer = 0
	delete(s.byNumber, k.number)
	if k.in == nil {
		s.unlocking[k.number] = k
	}
	s.add(k, x)
	s.tell(k, unlockReply, unlocked)
}

// withdraw ends what a lock waits for, since it is unlocked by force. The kernel wants a reply to each message, in their order.
func (s *Space) withdraw(k *kernelLock) {
	i := k.awaited()
	if i >= 0 {
		s.replyWithdrawn(k, &k.tasks[i])
	}
	if k.canceling {
		k.canceling = false
		s.tell(k, cancelReply, granted)
	}
	switch {
	case i == 0 || len(k.tasks) > 0 && k.marks&lowered != 0:
		k.tasks = k.tasks[:1]
		k.tasks[0].answer = 0
		s.stopWaiting(k)
	case i > 0:
		k.tasks = k.tasks[:i]
	}
}

// stopWaiting withdraws the first request. If there is none by now, its result is on the way.
func (s *Space) stopWaiting(k *kernelLock) {
	s.backlog.sendInode(k.name)
	if k.lock != nil { // else it is parked, or was refused and is repeated
		_ = k.lock.Cancel()
	}
}

// needsGrant reports whether a recovery has erased the mode of a program's lock. The kernel would take any other result for the end of the
// lock, and keep it where the program cannot unlock it.
func (k *kernelLock) needsGrant() bool {
	return k.newest.internal&isUserLock != 0 && k.newest.granted == noMode && k.mode != client.NL
}

// cancel withdraws a request. The result granted says that it is too late for that. The kernel also sends it for a granted lock
// that becomes an orphan.
func (s *Space) cancel(k *kernelLock, m *message) {
	switch i := k.awaited(); {
	case i < 0 && k.grantedAtOnce && m.requested != noMode: // a reply could be taken for that to a later cancel
	case i < 0, (k.marks&lowered != 0 || k.needsGrant()) && k.tasks[i].answer == grant: // there is no mode to go back to
		s.tell(k, cancelReply, granted)
	case i == 0:
		k.canceling = true
		s.stopWaiting(k)
	default:
		s.replyWithdrawn(k, &k.tasks[i])
		k.tasks[i] = task{kind: weaken, mode: k.mode} // the tasks before it may leave more
		s.tell(k, cancelReply, canceled)
	}
}
