package central

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"lock_gulmd/client"
)

// dlm_ls_purge asks the kernel of another node to unlock the orphans of a process. The kernels do not talk to each other, so the request
// travels in the value block of a lock. A node whose kernel has had a lock that can become an orphan holds that lock in PR, and empties it
// whenever it was wanted.

const (
	flagPersistent = 0x80
	// inboxNumber and outboxNumber are numbers of the daemon's own locks. The kernel takes the lowest free ones, and never gets so far.
	inboxNumber, outboxNumber = 1 << 31, 1<<31 + 1
	// maxPurges is how many requests wait to be passed on.
	maxPurges = 64
	// A purge waits for at most unreadLimit until the one before it is taken, and looks again after each unreadPause.
	unreadLimit, unreadPause = 2 * time.Second, 50 * time.Millisecond
)

// purging is what a Space knows of purges. The Space's mu guards it.
type purging struct {
	// own has the daemon's own locks.
	own map[*client.Lock]*ownLock
	// outbox is nil until the kernel has sent a purge.
	outbox chan purgeRequest
	// mayOrphan: the kernel has had a persistent lock. hasInbox: the goroutine for the purges of other nodes was started.
	mayOrphan, hasInbox bool
}

type purgeRequest struct{ member, pid uint32 }

// ownLock is a lock that the kernel does not know.
type ownLock struct {
	*client.Lock
	result chan error
	wanted chan struct{}
}

// inboxName returns the resource for the purges of a member. It is longer than any name of the kernel.
func inboxName(member uint32) string {
	return fmt.Sprintf("%-*s", maxName+1, fmt.Sprint("(purge for member ", member, ")"))
}

// lockOwn takes a lock for the daemon. The next process releases it, since the kernel does not tell it.
func (s *Space) lockOwn(number uint32, name string, mode client.Mode) (*ownLock, error) {
	o := &ownLock{result: make(chan error, 1), wanted: make(chan struct{}, 1)}
	s.mu.Lock()
	err := context.Cause(s.ctx)
	if err == nil {
		err = s.present.set(number, there)
	}
	if err == nil {
		o.Lock, err = s.locks.StartLock(s.ctx, name, mode, client.Internal().Number(s.ofServers(number)))
	}
	if err != nil {
		s.mu.Unlock()
		return nil, err
	}
	s.own[o.Lock] = o
	s.mu.Unlock()
	select {
	case err = <-o.result:
	case <-s.ctx.Done():
		err = context.Cause(s.ctx)
	}
	if err != nil {
		s.forgetOwn(o)
	}
	return o, err
}

func (s *Space) forgetOwn(o *ownLock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.own, o.Lock)
}

// passPurge passes a purge of this kernel on to a member.
func (s *Space) passPurge(p purgeRequest) {
	if s.outbox == nil {
		s.outbox = make(chan purgeRequest, maxPurges)
		s.master.running.Go(s.sendPurges)
	}
	select {
	case s.outbox <- p:
	default:
		s.log.Warn("purge for another node dropped, too many are waiting", "peer", p.member)
	}
}

func (s *Space) sendPurges() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case p := <-s.outbox:
			if err := s.sendPurge(p); err != nil && s.ctx.Err() == nil {
				s.log.Warn("purge for another node failed", "peer", p.member, "err", err)
			}
		}
	}
}

func (s *Space) sendPurge(p purgeRequest) error {
	o, err := s.lockOwn(outboxNumber, inboxName(p.member), client.NL)
	if err != nil {
		return err
	}
	defer s.forgetOwn(o)
	for waited := time.Duration(0); err == nil; waited += unreadPause {
		if err = o.Convert(s.ctx, client.EX, client.Value); err == nil && (!o.hasPurge() || waited >= unreadLimit) {
			// The random part tells it from an empty value block, and from the same request before.
			o.SetValue(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, p.pid), rand.Uint64()|1))
			return o.UnlockWait(s.ctx, client.Value)
		}
		err = errors.Join(err, o.Weaken(client.NL, nil))
		s.master.await(nil, unreadPause)
	}
	return errors.Join(err, o.Unlock())
}

func (o *ownLock) hasPurge() bool {
	return o.Status()&client.ValueNotValid == 0 && len(bytes.Trim(o.Value(), "\x00")) > 0
}

// openInbox starts to take the purges of other nodes once there can be orphans. member is the number of this kernel.
func (s *Space) openInbox(member uint32) {
	if !s.mayOrphan || s.hasInbox {
		return
	}
	s.hasInbox = true
	s.master.running.Go(func() {
		if err := s.takePurges(member); s.ctx.Err() == nil {
			s.log.Warn("purges of other nodes are not received until the next request of the kernel", "err", err)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.hasInbox = false
		}
	})
}

// takePurges returns only with an error.
func (s *Space) takePurges(member uint32) error {
	o, err := s.lockOwn(inboxNumber, inboxName(member), client.NL)
	if err != nil {
		return err
	}
	defer s.forgetOwn(o)
	defer func() { _ = o.Unlock() }() // it fails if the lockspace has ended
	for {
		pid, ok, err := s.takePurge(o)
		if err != nil {
			return err
		}
		if ok {
			s.mu.Lock()
			s.send(&message{kind: purge, pid: pid})
			s.mu.Unlock()
		}
		select {
		case <-o.wanted:
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
		if err := o.Weaken(client.NL, nil); err != nil {
			return err
		}
	}
}

// takePurge empties the inbox, and keeps its lock in PR.
func (s *Space) takePurge(o *ownLock) (pid uint32, ok bool, err error) {
	if err := o.Convert(s.ctx, client.PW, client.Value); err != nil {
		return 0, false, err
	}
	if ok = o.hasPurge(); ok {
		pid = binary.LittleEndian.Uint32(o.Value())
	}
	o.SetValue(make([]byte, len(o.Value())))
	return pid, ok, o.Weaken(client.PR, nil, client.Value)
}
