package central

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
)

// takeover is what a Space knows while it takes the kernel's locks over from an earlier process, or from itself after a lost connection.
// client/kernel/DESIGN.md lists what the kernel does to requests that are under way then. The Space's mu guards it.
type takeover struct {
	// former are the locks that an earlier process has left, until the kernel has told its locks. nil if there was none.
	former map[uint32]presence
	// round counts the calls of forgetLocks. What has waited across one is about locks that are forgotten.
	round int
	// inherited: this process has not stopped the kernel yet. A recovery under way is that of an earlier process, to which the kernel
	// has told its locks, and must not finish.
	inherited bool
	// starts counts the starts of the kernel that were not followed by running, also those of earlier processes.
	starts int
	// running: the kernel has finished a recovery with this process. Until then it may drop messages about locks, so they wait in unsent.
	running bool
	unsent  []message
	// canceled has the told conversions that their users have canceled. forced has the replies for locks that were unlocked by force while
	// they waited for another reply, and were told in this turn. The kernel sends neither message again.
	canceled map[*kernelLock]bool
	forced   []message
	// unanswered are the lookups that were open when the connection was lost, until the kernel is stopped.
	unanswered []uint32
	// drained, unless nil, is closed when the kernel has answered the question with the number drainedBy.
	drained   chan struct{}
	drainedBy uint64
}

const (
	// reconnectLimit is how long the kernel takes to connect again if it has something to send. Linux 6.1 tries once a second.
	reconnectLimit = 1200 * time.Millisecond
	// drainLimit is how long the kernel may take to answer before it is stopped all the same.
	drainLimit = time.Second
)

// beginTakeover is called once s.former is read.
func (s *Space) beginTakeover() {
	s.inherited, s.stopped, s.canceled = s.former != nil, s.former != nil, map[*kernelLock]bool{}
	if s.former[noLock] != gone {
		s.starts++
	}
	delete(s.former, noLock)
	s.inheritDelegations()
}

// forgetLocks makes the space take the kernel's locks over again, as a new process would.
func (s *Space) forgetLocks() {
	former, err := s.present.read()
	if err != nil {
		s.log.Error("list of the kernel's locks is not read, restart gulm_noded", "err", err)
		former = map[uint32]presence{} // the recovery then waits
	}
	for _, own := range []uint32{inboxNumber, outboxNumber} {
		if s.former[own] == gone { // it is of this process
			delete(former, own)
		}
	}
	s.byNumber, s.byLock, s.delegating, s.followed = map[uint32]*kernelLock{}, map[*client.Lock]*kernelLock{}, newDelegating(), followed{}
	s.backlog = newBacklog(s)
	s.takeover = takeover{former: former, round: s.round + 1}
	s.beginTakeover()
	s.recallDelegations()
}

// noteStart records a start of the kernel, also for the next process.
func (s *Space) noteStart() {
	if !s.running {
		s.starts++
		s.noteStarted(there)
	}
}

func (s *Space) noteStarted(now presence) {
	if err := s.present.set(noLock, now); err != nil {
		s.log.Error("start of the kernel is not noted", "err", err)
	}
}

// settle answers those messages that handle has not taken and that the kernel's recovery would mishandle.
func (l *link) settle(space uint32, m *message) {
	switch {
	case l.member != Number:
	case m.kind == lookup:
		l.refer(space, m.sent)
	case m.kind == convert && m.flags&flagNoQueue != 0 && between(client.Mode(m.granted), client.Mode(m.requested)):
		// The recovery would queue this try, and only a grant could end it then.
		reply := m.answer(convertReply, notGranted)
		l.send(space, aboutLock, &reply)
	case m.queue == isConverting && m.granted == noMode && m.internal&isUserLock != 0:
		l.settleModeless(space, m)
	}
}

// settleModeless answers the withdrawal of a program's queued conversion whose granted mode a recovery has erased; see needsGrant.
func (l *link) settleModeless(space uint32, m *message) {
	switch m.kind {
	case cancel: // the recovery would complete it
		reply := m.answer(cancelReply, granted)
		l.send(space, aboutLock, &reply)
	case unlock: // behind a refused cancel, the recovery would end its wait but keep the lock
		reply := m.answer(unlockReply, unlocked)
		l.send(space, aboutLock, &reply)
	}
}

// drain waits until the kernel has sent what it has kept for the master, and has acted on the answers of settle.
func (s *Space) drain() {
	s.mu.Lock()
	lookups := s.unanswered
	s.unanswered = nil
	s.mu.Unlock()
	m := s.master
	m.mu.Lock()
	limit, connected := time.Until(m.listening.Add(reconnectLimit)), m.connected
	m.mu.Unlock()
	m.await(connected, limit)
	l := m.kernelLink()
	if l == nil {
		return
	}
	for _, lock := range lookups {
		l.refer(s.id, lock)
	}
	for range 2 {
		drained := make(chan struct{})
		s.mu.Lock()
		s.askKernel(l)
		s.drained, s.drainedBy = drained, s.asked
		s.mu.Unlock()
		if !m.await(drained, drainLimit) {
			return
		}
	}
}

// await reports whether done is closed within a time.
func (m *Master) await(done <-chan struct{}, limit time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(limit):
	case <-m.ctx.Done():
	}
	return false
}

func (s *Space) noteDrained(r *recovery) {
	if s.drained != nil && r.id == s.drainedBy {
		close(s.drained)
		s.drained = nil
	}
}

// compare takes a lock that the kernel tells, once for each process, or again if its recovery was interrupted.
func (s *Space) compare(l *link, r *recovery) error {
	t, err := parseTold(r.extra)
	if err != nil || s.stopped || s.locks == nil {
		return err
	}
	k := s.byNumber[t.sent]
	switch {
	case s.running:
	case t.flags&flagForceUnlock != 0 && k == nil:
		if !s.release(t.sent) {
			return nil
		}
		s.forced = append(s.forced, t.message().answer(unlockReply, unlocked))
	case k != nil:
	case s.former == nil:
		return nil // the kernel has said that it has told all
	case s.former[t.sent] == gone && t.queue != isWaiting && s.delegationOf(resourceName(t.name)) == nil: // the process may have ended before it has noted a request
		s.log.Error("kernel has a lock that the master does not know", "resource", string(t.name), "lock", t.sent)
		return nil // it waits, and so does all that it could damage
	default:
		if k = s.recall(&t); k == nil {
			return nil
		}
		delete(s.former, t.sent)
	}
	if k != nil && t.queue != isConverting { // this recovery has completed the cancel
		delete(s.canceled, k)
	}
	told := append([]byte{}, r.extra[:toldBytes]...)
	binary.LittleEndian.PutUint32(told[toldReceived:], t.sent)
	binary.LittleEndian.PutUint32(told[toldResult:], 0)
	l.reply(s.id, r, 0, told)
	return nil
}

// message returns the newest request of a told lock.
func (t *told) message() *message {
	return &message{
		sent: t.sent, pid: t.pid, flags: t.flags, internal: t.internal, valueNumber: t.valueNumber, granted: int32(t.granted),
		requested: int32(t.requested), callbacks: t.callbacks,
	}
}

// markOf returns the mark for a conversion from PR or CW.
func markOf(mode client.Mode) presence {
	if mode == client.PR {
		return wasPR
	}
	return wasCW
}

// heldMode returns the mode that the user of a told lock believes to hold. noted is what the process before has noted.
func (t *told) heldMode(noted presence) client.Mode {
	switch converts := t.queue == isConverting; {
	case t.granted != noMode:
		return client.Mode(t.granted)
	case converts && client.Mode(t.requested) == client.CW:
		return client.PR
	case converts && client.Mode(t.requested) == client.PR:
		return client.CW
	case noted&wasPR != 0:
		return client.PR
	case noted&wasCW != 0:
		return client.CW
	}
	return client.PW // an older release has not noted which of the two it was
}

// recall takes over a lock from an earlier process. It returns nil if the takeover has ended meanwhile.
func (s *Space) recall(t *told) *kernelLock {
	k := &kernelLock{number: t.sent, name: resourceName(t.name), unused: true}
	k.remember(t.message())
	s.byNumber[t.sent] = k
	s.mayOrphan = s.mayOrphan || t.flags&flagPersistent != 0
	if t.queue == isWaiting {
		s.former[t.sent] = there | numbered // it has written nothing, even if the servers have granted it
		if !s.release(t.sent) {
			return nil
		}
		s.wait(k, request, grant, nil)
		return k
	}
	if t.queue == isGranted && t.granted == noMode && t.internal&isUserLock != 0 { // its program may still rely on it
		s.log.Error("kernel lets no application unlock this lock, it stays held until the lockspace is released", "resource", k.name, "pid", t.pid)
	}
	k.noted = s.former[t.sent]
	k.mode = t.heldMode(k.noted)
	lost := s.recoverWrite(k, t)
	if s.recallLocal(k, t) {
		return k
	}
	marks := presence(0)
	if t.granted == noMode && k.mode != client.PW {
		marks = markOf(k.mode)
	}
	if isSame := k.mode == client.PR || k.mode == client.CW; isSame && k.noted&(lowered|markOf(k.mode)) == lowered|markOf(k.mode) {
		marks, k.demoted = markOf(k.mode)|lowered, true
	}
	if t.queue == isConverting && t.flags&flagCancel != 0 && marks&lowered == 0 {
		s.canceled[k] = k.noted&(wasPR|wasCW) == 0 && !k.needsGrant() // else an earlier process may have answered it
	}
	s.mark(k, marks)
	k.tasks = s.recallTasks(k, t)
	x := &k.tasks[0]
	if lost.flags != 0 {
		s.locks.WriteBack(s.ofServers(t.sent), k.mode, lost.flags, lost.value, lost.term)
	} else {
		s.noteWriter(k)
	}
	held := k.mode
	if marks&lowered != 0 && x.answer != 0 {
		held = client.CR
	}
	k.lock = s.locks.Recall(s.ofServers(t.sent), k.name, held, x.mode, x.flags)
	s.byLock[k.lock] = k
	return k
}

// recallTasks returns what makes the servers agree with a told lock that is granted or converts.
func (s *Space) recallTasks(k *kernelLock, t *told) []task {
	_, isCanceled := s.canceled[k]
	switch {
	case t.queue == isConverting && !isCanceled:
		x := k.recalledTask()
		if k.needsGrant() && k.marks&lowered == 0 && t.flags&uint32(client.NoVictim) != 0 {
			// It may wait in a deadlock, which no cancel can end now. The servers check only a new request for that.
			return []task{{kind: convert, mode: k.mode}, x}
		}
		// If the servers have granted it since, this must not write the value block.
		x.flags, k.unread = x.flags&^client.Value, x.flags&client.Value != 0 && !k.isBetween()
		return []task{x}
	case k.marks&lowered != 0:
		s.log.Error("kernel has canceled a conversion that had given up its mode, requesting the mode again", "resource", k.name)
		return []task{{kind: convert, mode: k.mode, flags: unrefusable(convert, 0)}}
	}
	return []task{{kind: convert, mode: k.mode}}
}

// recalledTask returns the task for a conversion that the kernel has queued. It queues one between PR and CW by itself, so the
// servers may never have checked that for a deadlock; see insist.
func (k *kernelLock) recalledTask() task {
	x := k.waitTask(convert, grant, nil)
	x.recalled = true
	if k.isBetween() {
		x.flags &^= client.NoVictim
	}
	return x
}

// readValue reads the value block with a grant that an earlier process has got. In PW and EX only a conversion from a weaker mode reads it, and
// one to the same mode would write it.
func (s *Space) readValue(k *kernelLock) {
	again := k.waitTask(convert, grant, nil)
	k.tasks = []task{again}
	switch again.mode {
	case client.PW:
		k.tasks = []task{{kind: convert, mode: max(k.mode, client.CR)}, again}
	case client.EX:
		k.tasks = []task{{kind: convert, mode: client.PW}, again}
	}
	s.start(k)
}

// dropFormer ends the locks that the kernel has not told: it has unlocked them, or requests them again. When it returns the servers also
// have what recall has sent, so the next process finds no request there that is older than the kernel's.
func (s *Space) dropFormer() (ok bool) {
	if s.former == nil {
		return true
	}
	for part := range slices.Chunk(append(slices.Collect(maps.Keys(s.former)), noLock), portion) { // other lockspaces share the queue
		if !s.release(part...) {
			return false
		}
		if s.former == nil { // another call has finished, and the numbers may be in use again
			return true
		}
	}
	for lock := range s.former {
		if err := s.present.set(lock, gone); err != nil {
			s.log.Error("unlocked lock is not noted", "lock", lock, "err", err)
		}
	}
	s.former = nil
	s.master.dropMissed(s.id)
	for _, d := range s.sortedDelegations() {
		s.drive(d, rangestate.AllTold)
	}
	return true
}

// release ends locks of an earlier process, and waits until the servers have: the kernel may use the numbers again. It unlocks
// mu meanwhile, and returns false if the takeover has ended by then.
func (s *Space) release(locks ...uint32) bool {
	var released []<-chan struct{}
	for _, lock := range locks {
		if s.former[lock]&(writes|numbered) == numbered { // a grant that the kernel never got must not invalidate the value block
			s.locks.WriteBack(s.ofServers(lock), client.NL, 0, nil, 0)
		}
		released = append(released, s.locks.Release(s.ofServers(lock)))
	}
	round := s.round
	s.mu.Unlock()
	for _, r := range released {
		select {
		case <-r:
		case <-s.ctx.Done():
		}
	}
	s.mu.Lock()
	return s.ctx.Err() == nil && s.round == round
}

// finishTakeover is called when the kernel waits only for the others to finish. It acts on these messages before it gives a number to
// a new lock. If it is stopped before that, it drops them and tells its locks again.
func (s *Space) finishTakeover() {
	for i := range s.forced {
		s.link.send(s.id, aboutLock, &s.forced[i])
	}
	s.forced = nil
	s.link.send(s.id, aboutLock, echo(noLock))
}

// resume is called for each message about a lock, which shows that the kernel's recovery is over.
func (s *Space) resume() {
	if s.running {
		return
	}
	for k, isOpen := range s.canceled {
		if isOpen && s.starts <= 1 {
			s.tell(k, cancelReply, canceled)
			continue
		}
		// A second recovery drops the cancel and leaves the conversion queued. The kernel would ignore its success.
		if k.isBetween() {
			s.mark(k, k.marks|markOf(k.mode))
		}
		s.tell(k, cancelReply, granted)
		s.add(k, k.recalledTask())
	}
	for _, k := range s.byNumber { // a replay may go on
		s.noteGrant(k)
	}
	s.running, s.canceled = true, nil
	for i := range s.unsent {
		s.send(&s.unsent[i])
	}
	s.unsent = nil
	s.noteStarted(gone)
}
