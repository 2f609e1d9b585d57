package noded

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"time"

	kerneldlm "lock_gulmd/client/kernel"
)

// Operations of a plock.
const (
	plockLock = 1 + iota
	plockUnlock
	plockGet
	plockCancel
)

// plock is struct dlm_plock_info.
type plock struct {
	Version                 [3]uint32
	Op                      uint8
	Exclusive, Wait, Closes bool
	PID                     uint32
	Node, Result            int32
	FS                      uint32
	File, Start, End, Owner uint64
}

type plockCall struct {
	plock
	isDone bool
}

// plocks is /dev/dlm_plock of one boot. The mutex of the kernels guards it.
type plocks struct {
	// unread have not been read yet, and unanswered have.
	unread, unanswered []*plockCall
	sends              int
}

func (s *lockspace) sendPlock(r plock) *plockCall {
	r.Version, r.FS = [3]uint32{1, 2, 0}, s.id
	c := &plockCall{plock: r}
	s.plocks.unread = append(s.plocks.unread, c)
	s.plocks.sends++
	s.changed.Broadcast()
	return c
}

// fcntl returns the result of a request. The end of the mount interrupts one that waits.
func (s *lockspace) fcntl(r plock) int32 {
	c := s.sendPlock(r)
	if s.await(func() bool { return c.isDone || r.Wait && s.isEnding() }) && !c.isDone {
		if r.Op, r.Wait = plockCancel, false; s.fcntl(r) == 0 {
			s.plocks.unanswered = slices.DeleteFunc(s.plocks.unanswered, func(other *plockCall) bool { return other == c })
			return -int32(syscall.EINTR)
		}
	}
	if !s.await(func() bool { return c.isDone }) {
		return -int32(syscall.EINTR)
	}
	return c.Result
}

// lockBy returns a request of a process. Its owner is an address in the kernel, which the next mount uses again.
func lockBy(pid uint32) plock {
	return plock{Op: plockLock, PID: pid, Owner: 0xffff_8880_0000_0000 | uint64(pid)<<12}
}

// lockRanges is a process that locks one range after the other.
func (s *lockspace) lockRanges(pid uint32) {
	for s.pause(s.app.ask, anyOrder(s.rnd, 100*ms, 3*time.Second)) && !s.isEnding() {
		r := lockBy(pid)
		r.Exclusive, r.Wait = s.rnd.IntN(4) > 0, s.rnd.IntN(2) == 0
		r.File, r.Start = s.rnd.Uint64N(2), s.rnd.Uint64N(2)
		if r.End = max(r.Start, s.rnd.Uint64N(2)); s.rnd.IntN(8) == 0 {
			r.Op, r.Wait = plockGet, false
		}
		if s.fcntl(r) == 0 && r.Op != plockGet && !s.holdRange(r, anyOrder(s.rnd, 100*ms, 20*time.Second)) {
			return
		}
	}
}

// serve is a service with a standby on each other node. It keeps trying to lock a file of its own, and then holds that beyond every timeout.
func (s *lockspace) serve(pid uint32) {
	r := lockBy(pid)
	r.Exclusive, r.File = true, uint64(pid)
	for s.pause(s.app.ask, anyOrder(s.rnd, time.Second, 4*time.Second)) && !s.isEnding() {
		if s.fcntl(r) == 0 && !s.holdRange(r, deckLongLease) {
			return
		}
	}
}

// holdRange relies on a granted request for some time, or until the unmount. It returns false if the boot ends or the file system withdraws.
func (s *lockspace) holdRange(r plock, length time.Duration) bool {
	me := s.machine.holder(fmt.Sprint(s.app.name, "/", r.PID))
	eachByte := func(do func(resource string)) {
		for at := r.Start; at <= r.End; at++ {
			do(fmt.Sprintf("byte %d of file %d", at, r.File))
		}
	}
	if s.room.hit("fcntl lock granted"); !s.app.fails.Load() {
		eachByte(func(resource string) { s.noteHolder(me, resource, r.Exclusive) })
	}
	if !s.pause(s.app.ask, length) {
		return false
	}
	if eachByte(func(resource string) { s.disk().Released(me, resource) }); s.app.fails.Load() { // it reports no closes after a withdrawal
		return false
	}
	s.releaseRange(r, s.rnd.IntN(2) == 0)
	return true
}

// releaseRange unlocks a range, or closes its file.
func (s *lockspace) releaseRange(r plock, closes bool) {
	if r.Op, r.Exclusive, r.Wait = plockUnlock, false, false; closes || s.fcntl(r) != 0 {
		r.Closes, r.Start, r.End = true, 0, 1<<63-1
		s.sendPlock(r)
	}
}

// OpenFcntl implements kerneldlm.System.
func (s system) OpenFcntl() (kerneldlm.FcntlDevice, error) {
	if err := s.process.callError(); err != nil {
		return nil, err
	}
	return plockDevice{s}, nil
}

// plockDevice implements kerneldlm.FcntlDevice.
type plockDevice struct{ system }

// enter locks the kernel. It ends the goroutine of a killed process, which must not record the result of a call that it has not made.
func (d plockDevice) enter() {
	if d.process.alive.Err() != nil {
		runtime.Goexit()
	}
	d.mu.Lock()
}

func (d plockDevice) Watch(ctx context.Context, drain func()) error {
	defer context.AfterFunc(ctx, d.wake)()
	for seen := -1; ; drain() {
		d.mu.Lock()
		runs := d.await(func() bool { return d.plocks.sends != seen || ctx.Err() != nil })
		seen = d.plocks.sends
		d.mu.Unlock()
		if !runs || ctx.Err() != nil {
			return nil
		}
	}
}

func (d plockDevice) Read(into [][]byte) (int, error) {
	d.enter()
	defer d.mu.Unlock()
	p := &d.plocks
	n := min(len(into), len(p.unread))
	for i, c := range p.unread[:n] {
		if _, err := binary.Encode(into[i], binary.NativeEndian, c.plock); err != nil {
			return 0, err
		}
		if !c.Closes {
			p.unanswered = append(p.unanswered, c)
		}
	}
	p.unread = p.unread[n:]
	return n, nil
}

// Write matches answers as Linux 6.6 does: those to requests that do not wait only by their order.
func (d plockDevice) Write(answers [][]byte) error {
	d.enter()
	defer d.mu.Unlock()
	defer d.changed.Broadcast()
	p := &d.plocks
	for _, b := range answers {
		var a plock
		if _, err := binary.Decode(b, binary.NativeEndian, &a); err != nil {
			return err
		}
		i := slices.IndexFunc(p.unanswered, func(c *plockCall) bool {
			isSame := c.File == a.File && c.Owner == a.Owner && c.PID == a.PID && c.Start == a.Start && c.End == a.End && c.Exclusive == a.Exclusive
			return c.Wait == a.Wait && c.FS == a.FS && (!a.Wait || isSame)
		})
		if i < 0 {
			continue
		}
		c := p.unanswered[i]
		if a.File != c.File || a.Owner != c.Owner || a.Op != c.Op {
			d.fault("the answer %+v goes to the request %+v", a, c.plock)
		}
		c.plock, c.isDone, p.unanswered = a, true, slices.Delete(p.unanswered, i, i+1)
	}
	return nil
}

func (plockDevice) Close() error { return nil }
