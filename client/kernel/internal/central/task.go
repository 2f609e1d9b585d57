package central

import (
	"errors"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// task is a request to the lock servers.
type task struct {
	kind  kind // request, convert, weaken, unlock or confirm
	mode  client.Mode
	flags client.Flag
	value []byte
	// waited: the servers have queued it, so it did not begin a deadlock.
	waited bool
	// recalled: it is a conversion that the kernel had queued at a takeover.
	recalled bool
	// inBackground: it is an unlock whose answer no process waits for.
	inBackground bool
	// tries is how often a request that does not wait has failed.
	tries uint8
	// answer is the message for which the kernel waits, 0 for none. At most one task of a lock has one, and it is the last.
	answer kind
}

const (
	// weaken is the kind of a conversion that the kernel has made already. Other requests need not wait for its result.
	weaken = ^kind(iota)
	// confirm waits until the kernel has acted on all that it was told; see echo.
	confirm
	// takeBack holds the other tasks back while a lock of the servers becomes local; see unlockOffered.
	takeBack
)

// repeatPause is the pause after a request that the lock servers have refused, for example since they have too many locks.
const repeatPause = time.Second

// add sends a request to the lock servers after those before it, and after the deferred releases of its inode.
func (s *Space) add(k *kernelLock, next task) {
	s.backlog.sendInode(k.name)
	k.tasks = append(k.tasks, next)
	if len(k.tasks) == 1 {
		s.start(k)
	}
}

// start sends the first request, unless a delegation serves it. Its result comes to OnResult.
func (s *Space) start(k *kernelLock) {
	if s.startLocally(k) {
		return
	}
	x := &k.tasks[0]
	if x.value != nil { // only a lock that is held has one
		k.lock.SetValue(x.value)
	}
	var err error
	switch x.kind {
	case confirm:
		s.send(echo(k.number))
	case weaken:
		if err = k.lock.Weaken(x.mode, func() { s.weakened(k) }, x.flags); err == nil {
			k.weakening++
			if k.writing && k.weakening > 1 { // a conversion that waits for the write also waits for this
				s.commitNow()
			}
			s.next(k)
		}
	case request:
		if err = s.note(k, there|numbered); err == nil {
			k.lock, err = s.locks.StartLock(s.master.ctx, k.name, x.mode, x.flags|s.limitFlags(k)|x.tryFlags(),
				client.Internal().Number(s.ofServers(k.number)), client.TellWait())
		}
		if err == nil {
			s.byLock[k.lock] = k
		}
	case convert:
		s.endWrite(k)
		if k.writing && x.mode >= client.PW {
			// The next master would take this grant for the one before, and repeat the write over those of other nodes.
			k.parked = true
			return
		}
		flags := x.flags | x.tryFlags()
		if k.waitsBeforeTry() {
			flags = x.flags &^ notifyingTry
		}
		err = k.lock.StartConvert(s.master.ctx, x.mode, flags|s.replayFlags(k), s.waitOption(k))
	default:
		isNull := k.lock.Mode() == client.NL
		err = k.lock.StartUnlock(x.flags)
		if isNull && x.answer != 0 && !x.inBackground {
			s.commitNow()
		}
	}
	if err != nil {
		s.end(k, err)
	}
}

// waitOption says whether the kernel learns that the first task, a conversion, waits. From then on it cannot be refused. But a recovery
// of another kernel may queue a conversion between PR and CW that waits for this lock, and that cannot be refused either. So this one stays
// without a reply, and gets an owner: the servers then end the deadlock by refusing it.
func (s *Space) waitOption(k *kernelLock) client.Option {
	x := &k.tasks[0]
	if k.mode == client.NL || x.flags&client.NoVictim != 0 || k.isBetween() && !k.hasForgotten(x) || x.answer == 0 {
		return client.TellWait()
	}
	return client.WithOwner(s.ofServers(k.number))
}

// hasForgotten reports whether the task is a conversion of a lock whose granted mode a recovery has erased. The kernel is not told that
// it waits: it could not record a demotion, and a recovery would drop its cancel.
func (k *kernelLock) hasForgotten(x *task) bool {
	return x.answer == convertReply && k.newest.granted == noMode
}

// replyWithdrawn gives the reply that the kernel expects before that to a cancel or a forced unlock, if it has none yet.
func (s *Space) replyWithdrawn(k *kernelLock, x *task) {
	if x.answer != grant && !k.hasForgotten(x) {
		s.tell(k, x.answer, queued)
	}
}

// isBetween reports whether the newest request is a conversion between PR and CW.
func (k *kernelLock) isBetween() bool { return between(k.mode, client.Mode(k.newest.requested)) }

// next removes the first request, and starts the one after it.
func (s *Space) next(k *kernelLock) {
	if k.removeTask(); len(k.tasks) > 0 {
		s.start(k)
	}
}

// removeTask removes the first request. An idle lock keeps no array.
func (k *kernelLock) removeTask() {
	if k.tasks = k.tasks[1:]; len(k.tasks) == 0 {
		k.tasks = nil
	}
}

// confirmed takes the answer to an echo. The kernel knows the mode of the lock now.
func (s *Space) confirmed(k *kernelLock) {
	if k != nil && len(k.tasks) > 0 && k.tasks[0].kind == confirm {
		s.mark(k, 0)
		s.next(k)
	}
}

// weakened notes that the servers have a weaker mode, and the value block with it.
func (s *Space) weakened(k *kernelLock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.weakening--
	if s.isOver() {
		return
	}
	s.backlog.answered(k)
	if s.byNumber[k.number] == k {
		s.endWrite(k)
		s.unpark(k)
	}
}

// noteAnswered notes what the servers have of a lock after an answer, unless they may have another one with its number.
func (s *Space) noteAnswered(k *kernelLock, isOver bool) {
	switch {
	case isOver && !s.sharesNote(k):
		s.noteOrLog(k, gone)
	case s.byNumber[k.number] == k:
		s.endWrite(k)
	}
}

// sharesNote reports whether another lock with k's number needs the note. That may be an earlier one: a request that was never sent can
// end before the unlock that precedes it.
func (s *Space) sharesNote(k *kernelLock) bool {
	needsIt := func(other *kernelLock) bool { return other != nil && other != k && other.noted != gone }
	return needsIt(s.byNumber[k.number]) || needsIt(s.unlocking[k.number])
}

// OnResult takes the result of a request.
func (s *Space) OnResult(l *client.Lock, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.byLock[l]; k != nil {
		s.end(k, err)
		if !s.isOver() {
			s.backlog.answered(k)
		}
	} else if o := s.own[l]; o != nil {
		o.result <- err
	} else if d := s.byDelegation[l]; d != nil && !s.isOver() {
		s.endDelegating(d, err)
	}
}

// end takes the result of the first request, and starts the next one.
func (s *Space) end(k *kernelLock, err error) {
	if s.isOver() || s.goesOn(k, err) {
		return
	}
	x := k.tasks[0]
	k.removeTask()
	if err == nil && x.kind == convert && k.marks&lowered != 0 {
		s.mark(k, k.marks&^lowered)
	}
	isOver := x.kind == unlock || x.kind == request && err != nil
	if isOver {
		if s.byNumber[k.number] == k {
			delete(s.byNumber, k.number)
		}
		delete(s.byLock, k.lock)
	}
	s.noteAnswered(k, isOver)
	s.answerKernel(k, &x, err)
	if x.kind == convert && x.answer != 0 && k.grantedMode() != k.mode {
		k.tasks = []task{{kind: confirm}, {kind: weaken, mode: k.mode}}
	} else if x.recalled && x.answer != 0 && err != nil {
		// A blocking callback may have been lost before the takeover. The servers repeat it only after a grant, also of the same mode.
		k.tasks = append(k.tasks, task{kind: weaken, mode: k.mode})
	}
	switch {
	case len(k.tasks) > 0 && isOver: // it was withdrawn, and is unlocked already
		s.end(k, nil)
	case len(k.tasks) > 0:
		s.start(k)
	case isOver && k.next != nil:
		s.request(k.next)
	case isOver && s.unlocking[k.number] == k:
		delete(s.unlocking, k.number)
		s.unpark(s.byNumber[k.number])
	}
}

// goesOn deals with a result that does not end the first request, and reports whether it was one.
func (s *Space) goesOn(k *kernelLock, err error) bool {
	x := &k.tasks[0]
	isTry, isDeadlock := errors.Is(err, client.ErrTryFailed), errors.Is(err, client.ErrDeadlock)
	switch {
	case errors.Is(err, client.ErrWaits):
		s.noteQueued(k)
		return true
	case err != nil && !isTry && !isDeadlock && !errors.Is(err, gulmerr.ErrCanceled):
		s.repeat(k, s.noteRefusal(k, err))
		return true
	}
	unread := k.unread
	k.refusedSince, k.unread = 0, false
	switch {
	case unread && err == nil && x.answer != 0 && len(k.lock.Value()) == 0:
		s.readValue(k)
	case err == nil, k.canceling, x.answer == 0:
		return false
	case k.waitsBeforeTry():
		x.tries++
		s.start(k)
	case !isTry && !isDeadlock:
		return false
	case x.answer == grant:
		s.insist(k)
	case isDeadlock && k.newest.flags&uint32(client.DemoteOnDeadlock) != 0 && !k.hasForgotten(x):
		s.demote(k)
	default:
		return isTry && s.tryAgain(k)
	}
	return true
}

// noteQueued is called when the first request waits at the servers. The kernel is not told that of a try, which may still fail.
func (s *Space) noteQueued(k *kernelLock) {
	x := &k.tasks[0]
	x.waited = true
	s.limitWaitBeforeTry(k)
	awaitsReply := x.answer != 0 && x.answer != grant
	if awaitsReply && x.flags&flagNoQueue == 0 && !k.hasForgotten(x) {
		s.tell(k, x.answer, queued)
		x.answer = grant
	}
}

// demote resolves a deadlock for a conversion with DemoteOnDeadlock. The lock loses its mode only when the kernel knows that.
func (s *Space) demote(k *kernelLock) {
	k.mode, k.demoted = client.NL, true
	s.tell(k, convertReply, queued)
	again := task{kind: convert, mode: client.Mode(k.newest.requested), flags: client.Flag(k.newest.flags) & kernelFlags, answer: grant}
	k.tasks = []task{{kind: confirm}, again}
	s.start(k)
}

// insist repeats a refused request that the kernel has queued, since no message can refuse it there. A conversion between PR and CW
// that would deadlock waits in CR, the part that both modes have in common, so that no writer with EX comes between.
func (s *Space) insist(k *kernelLock) {
	x := k.tasks[0]
	x.flags = unrefusable(x.kind, x.flags)
	k.tasks = []task{x}
	if x.kind == request { // this is another lock
		delete(s.byLock, k.lock)
	} else if k.isBetween() && !x.waited {
		s.log.Info("conversion of the kernel would deadlock after a restart, waiting in a weaker mode", "resource", k.name)
		k.demoted = true
		s.mark(k, markOf(k.mode)|lowered)
		k.tasks[0].flags |= client.Flag(k.newest.flags) & client.Value
		k.tasks = slices.Insert(k.tasks, 0, task{kind: weaken, mode: client.CR})
	}
	s.start(k)
}

// answerKernel tells the kernel the result of a request, if it waits for that. It reads no result from a grant message.
func (s *Space) answerKernel(k *kernelLock, x *task, err error) {
	isCanceled := errors.Is(err, gulmerr.ErrCanceled) || err != nil && x.answer == grant
	switch {
	case x.answer == 0:
	case x.kind == unlock:
		s.tell(k, unlockReply, unlocked)
	case err == nil:
		if x.answer == convertReply && k.grantStatus()&client.OtherMode != 0 { // the kernel takes no other mode from this reply
			s.tell(k, convertReply, queued)
			x.answer = grant
		}
		k.wanted = client.NL
		s.noteGrant(k)
		s.tell(k, x.answer, granted)
	case isCanceled:
		s.replyWithdrawn(k, x)
	case errors.Is(err, client.ErrTryFailed):
		s.tell(k, x.answer, notGranted)
	default: // of two conversions, one has to give way
		s.tell(k, x.answer, deadlock)
	}
	switch { // the kernel waits for both answers, in this order
	case !k.canceling:
	case isCanceled:
		s.tell(k, cancelReply, canceled)
	case !k.grantedAtOnce:
		s.tell(k, cancelReply, granted)
	}
	k.canceling = false
}

// repeat sends the first request again after a pause, unless the kernel withdraws it meanwhile.
func (s *Space) repeat(k *kernelLock, pause time.Duration) {
	if k.tasks[0].kind == request { // the next try is another lock
		delete(s.byLock, k.lock)
	}
	s.after(pause, func() { s.startAgain(k) })
}

// after calls f with mu after a pause, unless the locks are forgotten by then.
func (s *Space) after(pause time.Duration, f func()) {
	round := s.round
	s.master.running.Go(func() {
		if !timing.Sleep(s.master.ctx, pause) {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.locks != nil && s.round == round {
			f()
		}
	})
}
