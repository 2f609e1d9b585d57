package noded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

func isMount(u *app) bool { return u.wants != nil }

func (w *room) withdrawStep(s step) bool {
	u := w.target(s, isMount)
	if u != nil {
		u.fails.Store(true)
		u.stop()
	}
	return u != nil
}

func (w *room) mountStep(s step) bool {
	return !w.leasesOnly && w.changeFile(s.node, lockName{mountedSpace, oneOf(s.rnd, "a", "b", "c")}) != nil
}

// changeFile lets a node take a lock of the file system, which it mounts if necessary.
func (w *room) changeFile(node string, l lockName) *app {
	mounts := w.appsThat(func(u *app) bool { return u.machine.name == node && isMount(u) })
	if len(mounts) == 0 {
		mount := (*room).mount
		if w.kernels != nil {
			mount = (*room).mountInKernel
		}
		mounts = append(mounts, w.startApp(node, l, nil, mount))
	}
	u := mounts[0]
	if u != nil && len(u.wants) < cap(u.wants) {
		u.wants <- l
	}
	return u
}

// mount is a file system. It writes a record into its journal for each lock, and flushes them only when it unmounts.
func (w *room) mount(u *app) {
	m, fs, me := u.machine, w.apps.fs, u.machine.holder(u.name)
	if !u.login(m.ctx, client.FenceNode) {
		return
	}
	defer func() { _ = u.node.Logout(m.ctx) }() // it fails with the machine
	replay := func(ctx context.Context, r client.Recovery) error {
		if err := fs.BeginReplay(me, r.JID, r.Node); err != nil {
			return err
		}
		if !timing.Sleep(ctx, 50*time.Millisecond) {
			_ = fs.EndReplay(me, r.JID, false) // the disk has ended that of a dead machine
			return ctx.Err()
		}
		return fs.EndReplay(me, r.JID, true)
	}
	space, err := u.node.Join(u.ask, mountedSpace, client.JoinOptions{})
	if err != nil {
		return
	}
	mount, err := space.Mount(u.ask, client.MountOptions{Journals: fsJournals, OnRecover: replay})
	if err != nil {
		return
	}
	jid := mount.JID()
	fs.Mounted(me, jid, mount.First())
	u.mounted.Store(true)
	if mount.First() {
		for i := range fsJournals {
			_ = replay(m.ctx, client.Recovery{JID: i}) // these fail with the machine
		}
		_ = mount.OthersMayMount(m.ctx)
	}

	var requests sync.WaitGroup
	asked := map[lockName]bool{}
	for u.ask.Err() == nil {
		select {
		case <-u.ask.Done():
		case l := <-u.wants:
			if asked[l] {
				continue
			}
			asked[l] = true
			requests.Go(func() {
				held, err := space.Lock(u.ask, l.name, client.EX)
				for errors.Is(err, client.ErrLimit) && timing.Sleep(u.ask, time.Second) {
					held, err = space.Lock(u.ask, l.name, client.EX)
				}
				if err == nil {
					w.granted(fs, u, l, held.Token(), nil)
					_ = fs.Record(me, jid, l.String(), gulmtest.EX)
				}
			})
		}
	}
	requests.Wait()
	if isClosed(u.ended) { // its kernel writes on
		<-m.ctx.Done()
		return
	}
	if u.fails.Load() {
		fs.Withdrew(me, jid)
		_ = mount.Withdraw(m.ctx)
		return
	}
	for l := range asked {
		_ = fs.Flush(me, jid, l.String())
		fs.Released(me, l.String())
	}
	fs.Unmounted(me, jid)
	_ = mount.Unmount(m.ctx)
}

// crashMountStep kills the application of a file system, for which its node must be fenced.
func (w *room) crashMountStep(s step) bool {
	u := w.target(s, func(u *app) bool { return u.mounted.Load() })
	if u == nil || !w.power.mayCut(u.machine.name) {
		return false
	}
	w.excuse(u.machine.name, "mount crashed")
	u.machine.failsItself.Store(true)
	u.exit()
	u.cancel()
	return true
}

// kernelSteps are the kinds that concern a kernel or its node daemon most.
var kernelSteps = []string{"withdrawal", "withdrawal", "daemon restart", "daemon restart", "system calls fail", "run directory full", "DLM cut off", "exit"}

// drawKernels gives some layouts a file system in the kernel, and more steps that concern it.
func (l *layout) drawKernels(rnd *rand.Rand, steps []step) []step {
	if l.leasesOnly || rnd.IntN(4) > 0 {
		return steps
	}
	l.dlmMaster, l.recipe = oneOf(rnd, "nodes", "servers"), "" // both would cost too much
	if l.managesLocks() {                                      // the daemon waits for room under a mutex, which stops simulated time
		l.settings = strings.ReplaceAll(l.settings, "max_requests_in_flight = 2", "")
	}
	at := 0
	for range rnd.IntN(6) {
		if at++; at == 1 || rnd.IntN(4) == 0 { // most follow each other, and so hit a node that is still recovering
			at = 1 + rnd.IntN(len(steps)-1)
		}
		s := step{what: oneOf(rnd, kernelSteps...), node: steps[at-1].node, choices: rnd.Uint64N(1e6), patient: true, lost: steps[at-1].lost && steps[at].lost}
		s.pause = oneOf(rnd, 0, 100*ms, time.Second, 4*time.Second)
		steps = slices.Insert(steps, at, s)
	}
	steps[0].pause += 3 * time.Second // for the first mounts
	return steps
}

// plugKernels gives the machines a DLM if the layout has one.
func (w *room) plugKernels(opt *gulmtest.ClusterOptions) {
	if w.dlmMaster == "" {
		return
	}
	opt.Settings += fmt.Sprintf(" dlm_master = %q", w.dlmMaster)
	w.kernels = &kernels{room: w, isNew: w.seed.Rand("Linux").IntN(2) == 0, byNumber: map[int]*simKernel{}, broken: map[string]bool{}}
	w.kernels.changed = sync.NewCond(&w.kernels.mu)
}

func (l layout) managesLocks() bool { return l.dlmMaster == "servers" }

// keepMounted mounts the file system wherever a node daemon has logged in, as its unit does.
func (w *room) keepMounted(ctx context.Context) {
	for w.kernels != nil && timing.Sleep(ctx, time.Second) {
		for _, node := range w.nodes {
			if w.isLoggedIn(node) && len(w.appsThat(func(u *app) bool { return u.machine.name == node && isMount(u) })) == 0 {
				w.changeFile(node, lockName{mountedSpace, "a"})
			}
		}
	}
}

// noteGrant lets the end of the schedule ask for a lock of a kernel.
func (w *room) noteGrant(u *app, l lockName) {
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	w.apps.last[l] = grant{u.machine.name, u.began, time.Now()}
}

// cutDLM breaks the paths between one kernel and all others. The master may fence either end.
func (w *room) cutDLM(s step) *defect {
	k := w.kernels
	if k == nil || w.managesLocks() {
		return nil
	}
	set := func(broken bool) func() {
		return func() {
			k.change(func() { k.broken[s.node] = broken })
			for _, node := range w.nodes {
				w.excuse(node, "no path between kernels")
			}
		}
	}
	return &defect{at: []string{s.node}, apply: set(true), undo: set(false)}
}
