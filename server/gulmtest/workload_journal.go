package gulmtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/journal"
)

// mountUse is one mount of one boot, with the workers that use it until it ends.
type mountUse struct {
	w      *Workload
	boot   *Boot
	node   *client.Node
	number int // of the boot's mounts
	plan   mountPlan
	ls     *client.Lockspace
	mount  *client.Mount
	holder Holder
	jid    int // -1 for a spectator
	// ready is closed when mount is set: a journal may be handed out before.
	ready chan struct{}
	// recoveries counts the calls of recover.
	recoveries atomic.Uint64
}

// runMounted is the program of one boot with a file system that has journals: mount, work,
// and give it up by an unmount or a withdrawal now and then, until the boot ends or
// the servers have expired it.
func (w *Workload) runMounted(ctx context.Context, boot *Boot, n *client.Node) {
	rnd := w.Seed.Rand(fmt.Sprintf("mounts %s/%s", boot.Node().Name, boot.bootID))
	var ls *client.Lockspace
	for number := 0; ctx.Err() == nil; number++ {
		b := &mountUse{
			w: w, boot: boot, node: n, number: number, plan: planMount(rnd), ls: ls, jid: -1, ready: make(chan struct{}),
			holder: boot.holder(n),
		}

		err := b.joinAndMount(ctx)
		ls = b.ls
		if err == nil {
			err = b.workUntilLeaving(ctx)
			ls = b.ls
		} else {
			timing.Sleep(ctx, time.Second)
		}
		if sessionEnded(err) {
			return
		}
	}
}

// sessionEnded reports whether an error says that the boot's session is over.
func sessionEnded(err error) bool {
	return errors.Is(err, client.ErrNodeExpired) || errors.Is(err, client.ErrNoSession) || errors.Is(err, client.ErrStaleIncarnation)
}

// joinAndMount joins and mounts; the first mounter replays all journals.
func (b *mountUse) joinAndMount(ctx context.Context) error {
	w := b.w
	if b.ls == nil {
		ls, err := b.node.Join(ctx, "fs", w.joinOptions(b.boot.process(), b.node))
		if err != nil {
			return err
		}
		b.ls = ls
	}

	opts := client.MountOptions{Journals: w.Journals, OnRecover: b.recover}
	if !b.steady() && b.plan.spectator {
		opts.Spectator, opts.Journals = true, 0
	}

	w.Cluster.Disk.Mounting(b.holder)
	m, err := b.ls.Mount(ctx, opts)
	if err != nil {
		return err
	}
	for w.slowMounts.Load() && ctx.Err() == nil {
		timing.Sleep(ctx, 100*time.Millisecond)
	}
	if err := b.boot.Await(ctx); err != nil {
		return err
	}

	b.mount, b.jid = m, m.JID()
	if opts.Spectator {
		w.hit("spectator mounted")
	} else {
		w.Cluster.Disk.Mounted(b.holder, b.jid, m.First())
	}

	close(b.ready)
	if !m.First() {
		return nil
	}
	w.hit("first mounter replayed all")
	return b.replayAll(ctx)
}

// readOnly reports whether the mount has no journal.
func (b *mountUse) readOnly() bool { return b != nil && b.jid < 0 }

// steady nodes never fail to replay, are no spectators and never withdraw: a journal
// that all others could not replay waits for them.
func (b *mountUse) steady() bool { return b.holder.Node == "n1" }

// mayFail reports whether a replay may fail: not without so many journals that a
// steady node can mount beside all that are in use and all that wait for it.
func (b *mountUse) mayFail() bool {
	return !b.steady() && b.w.Journals >= 2*len(b.w.Cluster.NodeNames())
}

// replayAll is what the first mounter does before others may mount.
func (b *mountUse) replayAll(ctx context.Context) error {
	for jid := 0; jid < b.w.Journals; {
		err := b.replay(ctx, ctx, jid, "", b.plan.replay(fmt.Sprint("journal ", jid)).steps)
		switch {
		case err == nil:
			jid++
		case ctx.Err() != nil || errors.Is(err, ErrFenced) || errors.Is(err, ErrHostDown) || sessionEnded(b.node.Err()):
			return client.ErrNoSession
		default:
			timing.Sleep(ctx, 200*time.Millisecond) // in doubt: once it is safe again
		}
	}
	return b.mount.OthersMayMount(ctx)
}

// replay replays one journal, which takes a while, step by step. A careful node
// stops as soon as `valid` ends.
func (b *mountUse) replay(ctx, valid context.Context, jid int, left string, steps int) error {
	disk := b.w.Cluster.Disk
	if err := b.mayReplay(ctx, valid); err != nil {
		return err
	}

	if err := disk.BeginReplay(b.holder, jid, left); err != nil {
		return err
	}

	for ; steps > 0 || b.w.slowReplays.Load(); steps-- {
		timing.Sleep(ctx, 250*time.Millisecond)
		if err := b.mayReplay(ctx, valid); err != nil {
			_ = disk.EndReplay(b.holder, jid, false) // a dead one's has ended: the disk knows
			return err
		}
	}
	return disk.EndReplay(b.holder, jid, true)
}

// mayReplay returns why a node must not go on with a replay, if it knows.
func (b *mountUse) mayReplay(ctx, valid context.Context) error {
	if err := b.boot.Await(ctx); err != nil {
		return err
	}
	if !b.w.Careful {
		return nil
	}
	if valid.Err() != nil {
		return context.Cause(valid)
	}
	return b.node.Valid()
}

// recover is OnRecover. Now and then it cannot, or passes the word itself.
func (b *mountUse) recover(valid context.Context, r client.Recovery) error {
	ctx, w := b.boot.ctx, b.w
	p := b.plan.replay(fmt.Sprint("recovery ", b.recoveries.Add(1)))

	left := "" // as for a first mounter, which may also replay a journal again
	if r.Node != journal.UnknownMounter {
		left = w.Cluster.Node(r.Node).left(r.Incarnation)
	}
	if err := b.replay(ctx, valid, r.JID, left, p.steps); err != nil {
		return err
	}

	if p.fails && b.mayFail() {
		w.hit("replay failed")
		return errors.New("bad block")
	}
	w.hit("journal replayed by another")
	if !p.later {
		return nil
	}

	// The servers may also be told by RecoveryDone, once the mount exists.
	select {
	case <-b.ready:
	case <-valid.Done():
		return nil
	}
	if b.mount.RecoveryDone(valid, r.JID, nil) == nil && left != "" {
		w.Cluster.Disk.Recovered(r.JID, left)
	}
	return client.ErrLater
}

// workUntilLeaving works until the boot ends or the mount is given up.
func (b *mountUse) workUntilLeaving(ctx context.Context) error {
	work, stopWork := context.WithCancel(ctx) // ends when the workers must stop at once
	defer stopWork()
	ask, stopAsking := context.WithCancel(work) // ends when it is to finish what it has
	defer stopAsking()

	var workers sync.WaitGroup
	over := make(chan struct{})
	for i := range b.w.Workers {
		x := b.w.worker(b.boot.process(), b.ls, i, b)
		workers.Go(func() { x.work(work, ask) })
	}
	go func() {
		workers.Wait()
		close(over)
	}()

	leaves, withdraws := b.waitToLeave(over)
	if !leaves {
		<-over // the session is, or the boot
		return client.ErrNoSession
	}

	// An unmount finishes what is under way, a withdrawal does not.
	if !withdraws || b.steady() {
		stopAsking()
		<-over
		return b.unmount(ctx)
	}
	stopWork()
	<-over
	return b.withdraw(ctx)
}

// waitToLeave waits until the mount shall end, which is sooner while a journal is being
// replayed. leaves is false if the workers end first.
func (b *mountUse) waitToLeave(over <-chan struct{}) (leaves, withdraws bool) {
	orders := b.w.leaveOrders(b.holder.Node)
	for _, hasty := range b.plan.seconds {
		select {
		case <-over:
			return false, false
		case withdraws := <-orders:
			return true, withdraws
		case <-time.After(time.Second):
		}
		if hasty && b.w.Cluster.Disk.Replaying() {
			break
		}
	}
	return true, b.plan.withdraws
}

// leaveOrders returns the channel by which a test ends a node's mount: true for a withdrawal.
func (w *Workload) leaveOrders(node string) chan bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.orders == nil {
		w.orders = map[string]chan bool{}
	}
	if w.orders[node] == nil {
		w.orders[node] = make(chan bool)
	}
	return w.orders[node]
}

func (b *mountUse) unmount(ctx context.Context) error {
	if err := b.boot.Await(ctx); err != nil {
		return err
	}
	if b.w.Cluster.Disk.Replaying() {
		b.w.hit("unmounted during a replay")
	}
	if b.jid >= 0 {
		b.w.Cluster.Disk.Unmounted(b.holder, b.jid)
	}
	b.w.hit("node unmounted")
	for {
		err := b.mount.Unmount(ctx)
		if err == nil || errors.Is(err, client.ErrNotMounted) || sessionEnded(err) || ctx.Err() != nil {
			return err
		}
		timing.Sleep(ctx, time.Second)
	}
}

func (b *mountUse) withdraw(ctx context.Context) error {
	if err := b.boot.Await(ctx); err != nil {
		return err
	}
	if b.jid >= 0 && b.w.Cluster.Disk.Withdrew(b.holder, b.jid) {
		b.w.hit("withdrew while another recovers")
	}
	b.w.hit("node withdrew")
	defer func() { b.ls = nil }()
	for {
		err := b.mount.Withdraw(ctx)
		if err == nil || errors.Is(err, client.ErrNotMounted) || sessionEnded(err) || ctx.Err() != nil {
			return err
		}
		timing.Sleep(ctx, time.Second)
	}
}

// record writes a record before a change; without a journal it does nothing.
func (b *mountUse) record(h Holder, resource string, mode Mode) error {
	if b == nil || b.jid < 0 {
		return nil
	}
	return b.w.Cluster.Disk.Record(h, b.jid, resource, mode)
}

// flush brings all changes to their place, as soon as the lock is good for a careful
// node; it fails if the boot or the session is over before, or the mount is given up.
func (b *mountUse) flush(ctx context.Context, h Holder, l *client.Lock) error {
	if b == nil || b.jid < 0 {
		return nil
	}
	for {
		if err := b.boot.Await(ctx); err != nil {
			return err
		}
		err := l.Valid()
		if err == nil || !b.w.Careful {
			return b.w.Cluster.Disk.Flush(h, b.jid, l.Name())
		}
		if sessionEnded(err) {
			return err
		}
		timing.Sleep(ctx, 200*time.Millisecond)
	}
}
