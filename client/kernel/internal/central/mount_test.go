//go:build e2e

package central

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// volume is a file system as far as its locks go. It checks their modes and value blocks.
type volume struct {
	registry
	isOCFS2 bool
	// written has the newest value block of each name, as long as the lock that wrote it exists. The registry's mu guards it.
	written map[string]writtenBlock
	writes  int
	// mayInvalidate: daemons restart.
	mayInvalidate bool
}

type writtenBlock struct {
	text string
	by   *lkb
}

// mount keeps each lock until a callback or an eviction, as GFS2 and OCFS2 do. One goroutine uses it.
type mount struct {
	*volume
	k      *kernel
	cached map[string]*cachedLock
}

type cachedLock struct {
	*lkb
	// turn has an element while the lock is in use.
	turn, evicted chan struct{}
}

// runMounted calls f with a file system of each kind on three nodes.
func runMounted(t *testing.T, options gulmtest.ClusterOptions, f func(t *testing.T, c *gulmtest.Cluster, m []*mount)) {
	options.Servers, options.Nodes = 1, 3
	for _, kind := range []string{"gfs2", "ocfs2"} {
		t.Run(kind, func(t *testing.T) {
			runNodes(t, options, func(t *testing.T, c *gulmtest.Cluster, kernels []*kernel) {
				v := &volume{registry: registry{t: t, held: map[string]map[*lkb]client.Mode{}}, isOCFS2: kind == "ocfs2", written: map[string]writtenBlock{}}
				var all []*mount
				for _, k := range kernels {
					c.Net.SetDelay(fmt.Sprint("n", k.node-1), c.Master(), time.Millisecond, 0)
					all = append(all, &mount{v, k, map[string]*cachedLock{}})
				}
				f(t, c, all)
				for _, m := range all {
					for _, l := range m.cached {
						close(l.evicted)
					}
				}
				time.Sleep(time.Second)
			})
		})
	}
}

// names returns those of the locks for an open inode and for its content.
func (v *volume) names(inode uint64) (open, content string) {
	if v.isOCFS2 {
		return fmt.Sprintf("O000000%016x00000000", inode), fmt.Sprintf("M000000%016x00000000", inode)
	}
	return nameOfInode(0, inode), nameOfInode(1, inode)
}

// use locks an inode for reading or writing.
func (m *mount) use(inode uint64, mode client.Mode) {
	open, content := m.names(inode)
	m.acquire(open, client.PR, false)
	m.acquire(content, mode, m.isOCFS2)
}

// acquire gets at least a mode. With writes, EX changes the value block.
func (m *mount) acquire(name string, mode client.Mode, writes bool) {
	l := m.cached[name]
	if l == nil {
		l = &cachedLock{m.k.lock(name, mode, flagValue), make(chan struct{}, 1), make(chan struct{})}
		m.cached[name] = l
		l.want(granted, mode)
		m.check(l)
		defer func() { go m.serve(l) }()
	}
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	for l.mode() < mode && !m.t.Failed() {
		if l.convert(mode, flagValue); l.result() == deadlock {
			m.lower(l, client.NL)
		} else {
			m.check(l)
		}
	}
	if mode == client.EX && (writes || l.status&uint32(client.ValueNotValid) != 0) {
		m.mu.Lock()
		m.writes++
		text := fmt.Sprint(m.writes)
		m.written[name] = writtenBlock{text, l.lkb}
		m.mu.Unlock()
		l.fill(text)
	}
}

// check follows a grant.
func (m *mount) check(l *cachedLock) {
	m.set(l.lkb, l.mode())
	m.mu.Lock()
	defer m.mu.Unlock()
	got, want := string(bytes.TrimRight(l.value, "\x00 ")), m.written[l.name]
	switch {
	case l.status&uint32(client.ValueNotValid) != 0:
		if !m.mayInvalidate {
			m.t.Errorf("member %d, %q: invalid value", l.node, l.name)
		}
	case got != want.text && (got != "" || want.by != nil && !m.isOCFS2):
		m.t.Errorf("member %d, %q: value %q, want %q", l.node, l.name, got, want.text)
	}
}

func (m *mount) lower(l *cachedLock, mode client.Mode) {
	if mode < l.mode() {
		m.set(l.lkb, mode)
		l.change(mode, flagValue)
	}
}

// serve answers the callbacks of a lock.
func (m *mount) serve(l *cachedLock) {
	for {
		select {
		case <-l.evicted:
			return
		case wanted := <-l.wanted:
			time.Sleep(time.Duration(l.id%4) * time.Millisecond)
			l.turn <- struct{}{}
			m.lower(l, map[client.Mode]client.Mode{client.PR: client.PR}[wanted])
			<-l.turn
		}
	}
}

func (m *mount) evict(inode uint64) {
	open, content := m.names(inode)
	for _, name := range []string{content, open} {
		l := m.cached[name]
		if l == nil {
			continue
		}
		l.turn <- struct{}{}
		m.lower(l, client.NL)
		m.mu.Lock()
		if w := m.written[name]; w.by == l.lkb {
			m.written[name] = writtenBlock{text: w.text}
		}
		m.mu.Unlock()
		l.release()
		close(l.evicted)
		delete(m.cached, name)
		<-l.turn
	}
}

// tree is a number of inodes at a distance.
type tree struct{ files, step uint64 }

func (m *mount) useAll(x tree, mode client.Mode) {
	for i := range x.files {
		m.use(i*x.step, mode)
	}
}

// leave gives up all that the node has of a tree, as an unmount does.
func (m *mount) leave(x tree) {
	for i := range x.files {
		m.evict(i * x.step)
	}
	m.k.inSpace(func(s *Space) {
		for _, d := range s.sortedDelegations() {
			s.giveBack(d)
		}
	})
	time.Sleep(5 * time.Second)
}

// together calls f for each mount at the same time.
func together(all []*mount, f func(i int, m *mount)) {
	var work sync.WaitGroup
	for i, m := range all {
		work.Go(func() { f(i, m) })
	}
	work.Wait()
}
