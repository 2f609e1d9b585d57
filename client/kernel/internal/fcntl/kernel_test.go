package fcntl

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// fsID is the file system of all tests.
const fsID = 0x70a1

// kernel plays the DLM of one node. It hands requests out and matches answers as Linux 6.6 does, and checks that each
// answer is for the request that takes it.
type kernel struct {
	t    testing.TB
	node int32

	mu       sync.Mutex
	changed  *sync.Cond
	sent     []*call // not read yet
	received []*call // read, not answered
	sends    int
	answers  int
	locks    string // the text of /proc/locks
	// mount counts the mounts of the file system. The newest has ended if unmounted is set.
	mount     uint64
	unmounted bool
}

// call is a request of a process.
type call struct {
	record
	done bool
}

func newKernel(t testing.TB, node int32) *kernel {
	k := &kernel{t: t, node: node, mount: 1}
	k.changed = sync.NewCond(&k.mu)
	return k
}

// life is one process of the node daemon. It can be killed at each step that others can see.
type life struct {
	*kernel
	mu    sync.Mutex
	steps int // left, below 0 for no limit
	dead  bool
	// onDeath is called when the steps have ended.
	onDeath func()
}

// step ends the goroutine if the process is dead.
func (l *life) step() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.steps > 0 {
		l.steps--
	} else if l.steps == 0 {
		l.die()
	}
	if l.dead {
		runtime.Goexit()
	}
}

func (l *life) die() {
	if !l.dead {
		l.dead = true
		go l.onDeath()
	}
}

// limit sets how many steps are left, below 0 for any number. It returns false if the process is dead.
func (l *life) limit(steps int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steps = steps
	if steps == 0 {
		l.die()
	}
	return !l.dead
}

func (l *life) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = true
}

func (l *life) isDead() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dead
}

// Watch implements Device.
func (l *life) Watch(ctx context.Context, drain func()) error {
	k := l.kernel
	defer context.AfterFunc(ctx, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.changed.Broadcast()
	})()
	for seen := -1; ; drain() {
		k.mu.Lock()
		for k.sends == seen && ctx.Err() == nil {
			k.changed.Wait()
		}
		seen = k.sends
		k.mu.Unlock()
		if ctx.Err() != nil {
			return nil
		}
	}
}

// Read implements Device.
func (l *life) Read(into [][]byte) (int, error) {
	l.step()
	k := l.kernel
	k.mu.Lock()
	defer k.mu.Unlock()
	n := min(len(into), len(k.sent))
	for i, c := range k.sent[:n] {
		c.encode(into[i])
		if c.closes() {
			c.done = true
		} else {
			k.received = append(k.received, c)
		}
	}
	k.sent = slices.Clone(k.sent[n:])
	k.changed.Broadcast()
	return n, nil
}

// Write implements Device.
func (l *life) Write(answers [][]byte) error {
	l.step()
	l.kernel.take(answers)
	l.step()
	return nil
}

func (k *kernel) take(answers [][]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, b := range answers {
		a := decodeRecord(b)
		i := slices.IndexFunc(k.received, func(c *call) bool {
			if !a.wait {
				return !c.wait && c.fs == a.fs
			}
			return c.wait && c.fs == a.fs && c.file == a.file && c.owner == a.owner && c.pid == a.pid &&
				c.start == a.start && c.end == a.end && c.exclusive == a.exclusive
		})
		if i < 0 {
			continue
		}
		c := k.received[i]
		if a.file != c.file || a.owner != c.owner || a.op != c.op {
			k.t.Errorf("node %d: the answer %+v goes to the request %+v", k.node, a, c.record)
		}
		k.received = slices.Delete(k.received, i, i+1)
		c.record, c.done = a, true
		k.answers++
	}
	k.changed.Broadcast()
}

// Close implements Device.
func (l *life) Close() error {
	l.kill()
	l.kernel.mu.Lock()
	defer l.kernel.mu.Unlock()
	l.changed.Broadcast()
	return nil
}

// send hands a request out.
func (k *kernel) send(r record) *call {
	r.version, r.fs = [3]uint32{1, 2, 0}, fsID
	c := &call{record: r}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sent = append(k.sent, c)
	k.sends++
	k.changed.Broadcast()
	return c
}

// stuckAfter is longer than any request may take that does not wait.
const stuckAfter = 2 * time.Minute

func (k *kernel) await(c *call) record {
	defer time.AfterFunc(stuckAfter, func() { panic(fmt.Sprintf("node %d: no answer to %+v", k.node, c)) }).Stop()
	k.mu.Lock()
	defer k.mu.Unlock()
	for !c.done {
		k.changed.Wait()
	}
	return c.record
}

// process is a process that locks files.
type process struct {
	*kernel
	pid   uint32
	owner uint64
}

func (k *kernel) process(pid uint32) *process {
	return &process{k, pid, 0xffff_8880_0000_0000 | uint64(pid)<<12}
}

func (p *process) request(op operation, file uint64, s ranges.Span) record {
	return record{op: op, exclusive: s.Mode == ranges.Write, pid: p.pid, file: file, start: s.Start, end: s.End, owner: p.owner}
}

// try is fcntl(F_SETLK), and unlocks with the mode nothing.
func (p *process) try(file uint64, s ranges.Span) int32 {
	op := opLock
	if s.Mode == ranges.Nothing {
		op = opUnlock
	}
	return p.await(p.send(p.request(op, file, s))).result
}

// close closes a file. Nothing tells when that has been done.
func (p *process) close(file uint64) {
	r := p.request(opUnlock, file, ranges.Everything)
	r.flags = flagClose
	p.send(r)
}

// killWaiting is SIGKILL for a process that waits, before Linux 6.6: the kernel forgets the request and closes the file.
func (p *process) killWaiting(c *call) {
	p.mu.Lock()
	p.sent = slices.DeleteFunc(p.sent, func(o *call) bool { return o == c })
	p.received = slices.DeleteFunc(p.received, func(o *call) bool { return o == c })
	file := c.file
	p.mu.Unlock()
	p.close(file)
}

// listLocks sets the text of /proc/locks.
func (k *kernel) listLocks(text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.locks = text
}

func (k *kernel) procLocks() ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return []byte(k.locks), nil
}

// lock is fcntl(F_SETLKW). It is interrupted when ctx ends.
func (p *process) lock(ctx context.Context, file uint64, s ranges.Span) int32 {
	r := p.request(opLock, file, s)
	r.wait = true
	c := p.send(r)
	stop := context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.changed.Broadcast()
	})
	defer stop()

	p.mu.Lock()
	for !c.done && ctx.Err() == nil {
		p.changed.Wait()
	}
	done := c.done
	p.mu.Unlock()
	if done {
		return c.result
	}
	r.op, r.wait = opCancel, false
	if p.await(p.send(r)).result != granted {
		return p.await(c).result
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.done {
		p.t.Errorf("node %d: %+v was canceled and answered", p.node, c.record)
	}
	p.received = slices.DeleteFunc(p.received, func(o *call) bool { return o == c })
	return aborted
}

// test is fcntl(F_GETLK): the conflicting lock and its pid as a program sees it, below 0 for another node.
func (p *process) test(file uint64, s ranges.Span) (ranges.Span, int32, error) {
	r := p.await(p.send(p.request(opGet, file, s)))
	if r.result < 0 {
		return ranges.Span{}, 0, errors.New("not known")
	}
	if r.result == 0 {
		return ranges.Span{}, 0, nil
	}
	pid := int32(r.pid)
	if r.node != p.node {
		pid = -pid
	}
	return r.span(), pid, nil
}

// spacesOf are the lockspaces of one client.
type spacesOf struct {
	client *client.Node
	*kernel
}

func (s spacesOf) Mount(fs uint32) (uint64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mount, fs == fsID && !s.unmounted
}

func (s spacesOf) ByID(fs uint32) (*client.Lockspace, bool) {
	if fs != fsID {
		return nil, false
	}
	return s.client.Lockspace("fs")
}

func (s spacesOf) Node() int32 { return s.node }
