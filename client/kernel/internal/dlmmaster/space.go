package dlmmaster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
)

// Space has the locks of one lockspace of the kernel. Its methods OnResult and OnBlocking are for the options with which the
// lockspace of the lock servers is joined.
type Space struct {
	master *Master
	id     uint32
	log    *slog.Logger

	mu    sync.Mutex
	locks Locks // nil after Close
	link  *link // the kernel's connection to the master
	// byNumber has the locks that the kernel can name, byLock all.
	byNumber map[uint32]*kernelLock
	byLock   map[*client.Lock]*kernelLock
	present  present
	ahead    ahead
	followed
	recovering
	refusals
}

// kernelLock is a lock of the kernel.
type kernelLock struct {
	// number is the kernel's. It gives it to another lock once this one is unlocked.
	number uint32
	name   string
	lock   *client.Lock // nil until it is requested
	newest message      // the kernel's newest request, some of which it wants back
	mode   client.Mode  // what the kernel knows to have
	// wanted is what others have asked for since the newest grant, EX for different modes, NL for none.
	wanted client.Mode
	// tasks are requests to the lock servers, of which the first is under way.
	tasks []task
	// canceling: the kernel has withdrawn the first request and waits for an answer.
	canceling bool
	// noted is what the next process would find.
	noted presence
	// weakening is how often the kernel has taken a weaker mode that the servers do not have yet.
	weakening int
	// unused: the servers do not know that the kernel has use for the lock; see ahead.
	unused bool
	// unread: the kernel wants the value block of a grant for which an earlier process has waited.
	unread bool
	// untold: the kernel has not heard of the newest grant.
	untold bool
	// next is the request that the kernel sends again after a recovery, while this lock is still being unlocked.
	next *message
	refusal
}

// task is a request to the lock servers.
type task struct {
	kind  kind // request, convert, weaken or unlock
	mode  client.Mode
	flags client.Flag
	value []byte
	// isAhead: the kernel has not requested it; see ahead.
	isAhead bool
	// answer is the message for which the kernel waits, 0 for none. Only the first request may be withdrawn while it does.
	answer kind
}

// weaken is the kind of a conversion that the kernel has made already. Other requests need not wait for its result.
const weaken = ^kind(0)

// repeatPause is the pause after a request that the lock servers have refused, for example since they have too many locks.
const repeatPause = time.Second

// Open returns the space for a lockspace of the kernel.
func (m *Master) Open(name string, id uint32) (*Space, error) {
	s := &Space{master: m, id: id, log: m.cfg.Log.With("lockspace", name), byNumber: map[uint32]*kernelLock{}, byLock: map[*client.Lock]*kernelLock{}}
	s.name = name
	s.ahead.locks = map[uint32]*kernelLock{}
	var err error
	if s.present, s.former, err = openPresent(m.cfg.Dir, id); err != nil {
		return nil, fmt.Errorf("list of the kernel's locks: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.spaces[id] = s
	return s, nil
}

// HasFormer reports whether an earlier process has managed the locks: the kernel must be stopped and started with this one as a
// new master, so that it tells what it has.
func (s *Space) HasFormer() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.former != nil
}

// Locks is the lockspace of the lock servers; see client.Lockspace.
type Locks interface {
	StartLock(ctx context.Context, name string, mode client.Mode, options ...client.Option) (*client.Lock, error)
	Recall(number uint64, name string, held, wanted client.Mode, flags client.Flag) *client.Lock
	Recalled()
	Release(number uint64) <-chan struct{}
}

// Use sets the lockspace of the lock servers.
func (s *Space) Use(locks Locks) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = locks
}

// Close forgets the lockspace, which the kernel has left. Its locks end with that of the servers.
func (s *Space) Close() {
	s.master.mu.Lock()
	delete(s.master.spaces, s.id)
	s.master.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = nil
	if err := s.present.remove(); err != nil {
		s.log.Warn("list of the kernel's locks is not removed", "err", err)
	}
}

// ofServers returns the number by which the lock servers know a lock of the kernel.
func (s *Space) ofServers(lock uint32) uint64 {
	return client.FirstOwnNumber | uint64(s.id)<<32 | uint64(lock)
}

// kernelFlags are the flags that mean the same to the kernel and to the lock servers.
const kernelFlags = client.Value | client.SpoilValue | client.QueueBehind | client.DemoteOnDeadlock | client.NotifyHolders | client.Expedite |
	client.AtHead | client.AnyOrder | client.OrShared | client.OrDeferred | client.NoVictim | flagNoQueue

// handle takes a message about a lock.
func (s *Space) handle(l *link, m *message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.member != Number || s.locks == nil || s.former != nil { // it tells or sends again what counts
		return
	}
	s.link = l
	m.extra = slices.Clone(m.extra)
	if m.kind == request || m.kind == lookup {
		s.request(m)
		return
	}
	k := s.byNumber[m.sent]
	if k == nil {
		s.log.Warn("kernel names a lock that the master does not know", "lock", m.sent)
		return
	}
	switch m.kind {
	case convert:
		s.convert(k, m)
	case unlock:
		s.unlock(k, m)
	case cancel:
		s.cancel(k, m)
	}
}

// remember keeps the kernel's newest request, without its name or value block.
func (k *kernelLock) remember(m *message) {
	k.newest = *m
	k.newest.extra = nil
}

// request takes a new lock.
func (s *Space) request(m *message) {
	isAhead := s.takeAhead(m)
	if before := s.byNumber[m.sent]; before != nil && !isAhead {
		before.next = m
		return
	}
	defer s.lookAhead(m)
	if isAhead {
		return
	}
	k := &kernelLock{number: m.sent, name: string(m.extra)}
	s.byNumber[k.number] = k
	k.remember(m)
	s.wait(k, request, requestReply, nil)
}

// convert changes the mode. The kernel takes a weaker one at once and waits for no answer.
func (s *Space) convert(k *kernelLock, m *message) {
	before, after := client.Mode(m.granted), client.Mode(m.requested)
	k.remember(m)
	between := before == client.PR && after == client.CW
	if after < before && !between {
		isWanted := k.wanted != client.NL
		k.mode, k.wanted = after, client.NL
		s.add(k, task{kind: weaken, mode: after, flags: client.Flag(m.flags) & (client.Value | client.SpoilValue), value: m.extra})
		if isWanted && after == client.NL {
			s.giveFollower(k)
		}
		return
	}
	s.wait(k, convert, convertReply, m.extra)
}

// wait adds a request for whose result the kernel waits.
func (s *Space) wait(k *kernelLock, kind, answer kind, value []byte) {
	s.add(k, k.waitTask(kind, answer, value))
}

func (k *kernelLock) waitTask(kind, answer kind, value []byte) task {
	flags := client.Flag(k.newest.flags) & kernelFlags
	if answer == grant {
		// It has waited before, and cannot be refused any more. It must not wait behind one that waits for this lock.
		flags = flags&^client.QueueBehind | client.NoVictim | client.AnyOrder | client.AtHead
	}
	return task{kind: kind, mode: client.Mode(k.newest.requested), flags: flags, value: value, answer: answer}
}

// unlock gives a lock up. No other node can notice how long the servers still have one in NL, so the kernel need not wait for them.
// It may use the number again at once.
func (s *Space) unlock(k *kernelLock, m *message) {
	k.remember(m)
	s.withdraw(k)
	x := task{kind: unlock, flags: client.Flag(m.flags) & (client.Value | client.SpoilValue), value: m.extra, answer: unlockReply}
	if k.mode != client.NL || len(k.tasks) > 0 {
		s.add(k, x)
		return
	}
	x.answer = 0
	delete(s.byNumber, k.number)
	s.add(k, x)
	s.tell(k, unlockReply, unlocked)
}

// withdraw ends the requests of a lock for which the kernel does not wait any more.
func (s *Space) withdraw(k *kernelLock) {
	k.untold, k.canceling = false, false
	for i := range k.tasks {
		if k.tasks[i].answer != 0 && k.tasks[i].kind != unlock && i == 0 {
			k.stopWaiting()
		}
		k.tasks[i].answer = 0
	}
}

// stopWaiting withdraws the first request. If there is none by now, its result is on the way.
func (k *kernelLock) stopWaiting() {
	if k.lock != nil { // else it was refused, and is repeated
		_ = k.lock.Cancel()
	}
}

// cancel withdraws a request.
func (s *Space) cancel(k *kernelLock, m *message) {
	k.newest.status = m.status
	switch i := slices.IndexFunc(k.tasks, func(x task) bool { return x.answer != 0 }); {
	case i < 0: // the kernel gets the result before this answer
		s.tell(k, cancelReply, granted)
	case i == 0:
		k.canceling = true
		k.stopWaiting()
	default:
		k.tasks = slices.Delete(k.tasks, i, i+1)
		s.tell(k, cancelReply, canceled)
	}
}

// add sends a request to the lock servers after those before it.
func (s *Space) add(k *kernelLock, next task) {
	if k.tasks = append(k.tasks, next); len(k.tasks) == 1 {
		s.start(k)
	}
}

// start sends the first request. Its result comes to OnResult.
func (s *Space) start(k *kernelLock) {
	x := &k.tasks[0]
	if x.value != nil { // only a lock that is held has one
		k.lock.SetValue(x.value)
	}
	var err error
	switch x.kind {
	case weaken:
		if err = k.lock.Weaken(x.mode, func() { s.weakened(k) }, x.flags); err == nil {
			k.weakening++
			s.next(k)
		} else if errors.Is(err, client.ErrInvalid) { // a deadlock has taken the mode, which the kernel was not told
			x.kind = convert
			err = k.lock.StartConvert(s.master.ctx, x.mode, x.flags)
		}
	case request:
		if err = s.note(k, there); err == nil {
			k.lock, err = s.locks.StartLock(s.master.ctx, k.name, x.mode, x.flags|s.limitFlags(k), client.WithNumber(s.ofServers(k.number)), client.TellWait())
		}
		if err == nil {
			s.byLock[k.lock] = k
		}
	case convert:
		err = k.lock.StartConvert(s.master.ctx, x.mode, x.flags, client.TellWait())
	default:
		err = k.lock.StartUnlock(x.flags)
	}
	if err != nil {
		s.end(k, err)
	}
}

// next removes the first request, and starts the one after it.
func (s *Space) next(k *kernelLock) {
	if k.tasks = k.tasks[1:]; len(k.tasks) > 0 {
		s.start(k)
	}
}

// weakened notes that the servers have a weaker mode, and the value block with it.
func (s *Space) weakened(k *kernelLock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.weakening--
	if s.locks != nil && s.master.ctx.Err() == nil {
		s.noteAnswered(k, false)
	}
}

// noteAnswered notes what the servers have of a lock after an answer, unless the kernel has given its number to another one. As long
// as it may write the value block, or they do not have what it wrote, that stays noted.
func (s *Space) noteAnswered(k *kernelLock, isOver bool) {
	now := there
	switch present := s.byNumber[k.number]; {
	case isOver && present == nil:
		now = gone
	case present != k || k.mode >= client.PW || k.weakening > 0 || slices.ContainsFunc(k.tasks, func(x task) bool { return x.kind == weaken }):
		return
	}
	if err := s.note(k, now); err != nil {
		s.log.Error("lock of the kernel is not noted", "resource", k.name, "err", err)
	}
}

// OnResult takes the result of a request.
func (s *Space) OnResult(l *client.Lock, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.byLock[l]; k != nil {
		s.end(k, err)
	}
}

// end takes the result of the first request, and starts the next one.
func (s *Space) end(k *kernelLock, err error) {
	if s.locks == nil || s.master.ctx.Err() != nil { // the next process goes on
		return
	}
	if errors.Is(err, client.ErrWaits) {
		if x := &k.tasks[0]; x.answer != 0 && x.answer != grant {
			s.tell(k, x.answer, queued)
			x.answer = grant
		}
		return
	}
	if k.tasks[0].isAhead && err != nil {
		s.refuseAhead(k)
		return
	}
	isAnswer := err == nil || errors.Is(err, client.ErrTryFailed) || errors.Is(err, client.ErrDeadlock) || errors.Is(err, gulmerr.ErrCanceled)
	if !isAnswer {
		pause := s.noteRefusal(k, err)
		if k.tasks[0].kind == request { // the next try is another lock
			delete(s.byLock, k.lock)
		}
		s.master.running.Go(func() { s.repeat(k, pause) })
		return
	}
	k.refusedSince = 0
	if k.unread {
		if k.unread = false; err == nil && len(k.lock.Value()) == 0 {
			s.readValue(k)
			return
		}
	}
	x := k.tasks[0]
	k.tasks = k.tasks[1:]
	isOver := x.kind == unlock || x.kind == request && err != nil
	if isOver {
		if s.byNumber[k.number] == k {
			delete(s.byNumber, k.number)
		}
		delete(s.byLock, k.lock)
	}
	if isOver || x.answer == 0 {
		s.noteAnswered(k, isOver)
	}
	s.answerKernel(k, &x, err)
	switch {
	case len(k.tasks) == 0:
		if k.next != nil {
			s.request(k.next)
		}
	case isOver: // it was withdrawn, and is unlocked already
		s.end(k, nil)
	default:
		s.start(k)
	}
}

// answerKernel tells the kernel the result of a request, if it waits for that.
func (s *Space) answerKernel(k *kernelLock, x *task, err error) {
	switch {
	case x.answer == 0:
	case x.kind == unlock:
		s.tell(k, unlockReply, unlocked)
	case err == nil:
		k.wanted = client.NL
		s.tell(k, x.answer, granted)
	case errors.Is(err, client.ErrTryFailed):
		s.tell(k, x.answer, notGranted)
	case errors.Is(err, client.ErrDeadlock): // of two conversions, one has to give way
		s.tell(k, x.answer, deadlock)
	case x.answer != grant: // it was withdrawn before it was known to wait
		s.tell(k, x.answer, queued)
	}
	if k.canceling { // the kernel waits for both answers, in this order
		result := int32(granted)
		if errors.Is(err, gulmerr.ErrCanceled) {
			result = canceled
		}
		s.tell(k, cancelReply, result)
	}
	k.canceling = false
}

// repeat sends a refused request again: the kernel takes no refusal.
func (s *Space) repeat(k *kernelLock, pause time.Duration) {
	select {
	case <-time.After(pause):
	case <-s.master.ctx.Done():
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locks != nil {
		s.start(k)
	}
}
