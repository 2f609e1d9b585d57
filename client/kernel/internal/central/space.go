package central

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/machine"
)

// Space has the locks of one lockspace of the kernel. Its methods OnResult and OnBlocking are for the options with which the
// lockspace of the lock servers is joined.
type Space struct {
	master *Master
	id     uint32
	log    *slog.Logger
	// ctx ends with Close, and with the master.
	ctx    context.Context
	endCtx context.CancelFunc
	lost   chan struct{}

	mu    sync.Mutex
	locks Locks // nil after Close
	link  *link // the connection to the master over which the kernel has spoken last
	// byNumber has the locks that own a number of the kernel. byLock has those of the servers, also if they are being
	// unlocked and have given their number up.
	byNumber map[uint32]*kernelLock
	byLock   map[*client.Lock]*kernelLock
	present  present
	backlog  backlog
	delegating
	followed
	recovering
	refusals
	purging
}

// kernelLock is a lock of the kernel.
type kernelLock struct {
	// number is the kernel's. It gives it to another lock once this one is unlocked.
	number uint32
	newest asked
	name   string
	lock   *client.Lock // nil until it is requested from the servers, or reported
	// tasks are requests to the lock servers, of which the first is under way.
	tasks  []task
	writer writeGrant
	// writing: a down-conversion has changed the value block, and the servers have not answered it.
	writing bool
	// mode is the one that the kernel was told or has taken. The servers have a mode that covers it, and keep doing so until the kernel
	// has confirmed another one: a recovery may end a conversion without asking. The one exception is marked as lowered.
	mode client.Mode
	// wanted is what others have asked for since the newest grant, EX for different modes, NL for none.
	wanted client.Mode
	// deferred: the only task is a release that waits in the backlog.
	deferred bool
	// freesInode: its newest up-conversion was that of an iopen lock to EX, which GFS2 does only for a deleted inode.
	freesInode bool
	// canceling: the kernel has withdrawn the first request and waits for an answer.
	canceling bool
	// grantedAtOnce: the newest result was a grant in the reply to a conversion. The kernel takes that for the answer to a cancel, too.
	grantedAtOnce bool
	// noted is what the next process would find. marks are the bits of it that describe a conversion between PR and CW.
	noted, marks presence
	// weakening is how often the kernel has taken a weaker mode that the servers do not have yet.
	weakening uint16
	// unused: a process of release 22a83ccc may have requested the lock ahead, with locks.Cached.
	unused bool
	// unread: the kernel wants the value block of a grant for which an earlier process has waited.
	unread bool
	// demoted: the lock has lost its mode while the newest conversion waited.
	demoted bool
	// next is the request that the kernel sends again after a recovery, while this lock is still being unlocked.
	next *message
	local
	refusal
}

// asked is what a lock keeps of the kernel's newest request, some of which it wants back; see message.
type asked struct {
	kind                                                 kind
	pid, flags, status, internal, valueNumber, callbacks uint32
	granted, requested                                   int32
}

// Open returns the space for a lockspace of the kernel.
func (m *Master) Open(name string, id uint32) (*Space, error) {
	s := &Space{master: m, id: id, log: m.cfg.Log.With("lockspace", name), byNumber: map[uint32]*kernelLock{}, byLock: map[*client.Lock]*kernelLock{}}
	s.name, s.delegating, s.lost = name, newDelegating(), make(chan struct{}, 1)
	s.backlog = newBacklog(s)
	var err error
	if s.present, s.former, err = openPresent(m.cfg.Dir, id); err != nil {
		return nil, fmt.Errorf("list of the kernel's locks: %w", err)
	}
	s.beginTakeover()
	s.own = map[*client.Lock]*ownLock{}
	s.ctx, s.endCtx = context.WithCancel(m.ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.spaces[id] = s
	if s.former == nil { // they are from an earlier lockspace of this name
		delete(m.missed, id)
	}
	return s, nil
}

// HasFormer reports whether the kernel has yet to tell its locks, after a restart of the process or a lost connection. If that is so
// after Stop, it must be started with the master as a new member.
func (s *Space) HasFormer() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.former != nil
}

// Locks is the lockspace of the lock servers; see package locks.
type Locks interface {
	StartLock(ctx context.Context, name string, mode client.Mode, options ...client.Option) (*client.Lock, error)
	Recall(number uint64, name string, held, wanted client.Mode, flags client.Flag) *client.Lock
	Recalled()
	WriteBack(number uint64, mode client.Mode, flags client.Flag, value []byte, term uint64)
	Term() uint64
	Report(x locks.InodeLock, done func(error)) *client.Lock
	Release(number uint64) <-chan struct{}
}

// Use sets the lockspace of the lock servers.
func (s *Space) Use(locks Locks) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = locks
	s.recallDelegations()
}

// isOver reports whether results do not matter any more: the lockspace is left, or the next process goes on.
func (s *Space) isOver() bool { return s.locks == nil || s.master.ctx.Err() != nil }

// Close forgets the lockspace, which the kernel has left. Its locks end with that of the servers.
func (s *Space) Close() {
	s.master.mu.Lock()
	delete(s.master.spaces, s.id)
	s.master.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = nil
	s.endCtx()
	if err := s.present.remove(); err != nil {
		s.log.Warn("list of the kernel's locks is not removed", "err", err)
	}
}

// ofServers returns the number by which the lock servers know a lock of the kernel. gulm_tool shows its lower half.
func (s *Space) ofServers(lock uint32) uint64 {
	return machine.FirstOwnNumber | uint64(s.id)<<32 | uint64(lock)
}
