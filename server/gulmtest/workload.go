package gulmtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

// Workload is what the nodes of a campaign do: they take locks in all modes,
// convert, try, give up, and write to the Disk what only the holder may write.
type Workload struct {
	// Cluster is where it runs.
	Cluster *Cluster
	// Seed gives every worker its own random numbers.
	Seed *Seed
	// Resources is how many there are, 4 if 0.
	Resources int
	// Workers run on every node, 2 if 0.
	Workers int
	// Rest is added to the time between two rounds of a worker.
	Rest time.Duration
	// Careful workers look at lock.Valid before each write, as the library
	// asks; careless ones rely on the servers alone, which must suffice as long
	// as fences are true.
	Careful bool
	// Program, if not nil, is what a boot runs instead. It calls Work for each of its processes.
	Program func(ctx context.Context, boot *Boot)
	// Journals, if not 0, is how many journals the file system has: nodes mount it,
	// write records, unmount, withdraw, and replay what others left.
	Journals int
	// Views lets nodes also be members of a lockspace, which stop and start together.
	Views bool
	// Values lets nodes also write value blocks, and check that none is stale and valid.
	Values bool
	// KernelPace, if not 0, lets nodes also make the calls of the kernel side, and hold each of those locks for up to that long.
	// Their checks do not allow for lost log entries.
	KernelPace time.Duration

	kernel kernelLedger
	// defaults are set by the first Boot only: afterwards workers read the fields without a lock.
	defaults sync.Once
	// slowReplays keeps replays of journals from finishing.
	slowReplays atomic.Bool
	// slowMounts keeps nodes from using a new mount.
	slowMounts atomic.Bool

	mu      sync.Mutex
	done    map[string]int         // completed rounds by node
	orders  map[string]chan bool   // by node; see leaveOrders
	written [valueResources]uint64 // the highest token whose write to a value block was acknowledged
	// membersStay keeps the members of the views from leaving.
	membersStay atomic.Bool
}

// Rounds returns how many rounds the workers of a node have completed.
func (w *Workload) Rounds(node string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.done[node]
}

// Boot switches a node on with this workload; false if it is on already.
func (w *Workload) Boot(node string) bool {
	w.defaults.Do(func() {
		w.Resources = cmp.Or(w.Resources, 4)
		w.Workers = cmp.Or(w.Workers, 2)
	})
	program := w.run
	if w.Program != nil {
		program = w.Program
	}
	return w.Cluster.Node(node).Boot(program)
}

// run is the program of one boot. It ends with the boot, or some time after the
// servers have expired it, when an operator would look.
func (w *Workload) run(ctx context.Context, boot *Boot) {
	n, err := boot.Dial(ctx)
	if err != nil {
		return
	}
	var all sync.WaitGroup
	all.Go(func() { w.watch(ctx, n) })
	if w.Views {
		all.Go(func() { w.TakePart(ctx, ctx, boot.process(), n) })
	}
	if w.Values {
		all.Go(func() { w.UseValues(ctx, boot, n) })
	}
	if w.KernelPace > 0 {
		all.Go(func() { w.useKernelCalls(ctx, boot, n) })
	}
	if w.Journals > 0 {
		w.runMounted(ctx, boot, n)
	} else {
		w.Work(ctx, ctx, boot.process(), n)
	}
	all.Wait()
	if ctx.Err() == nil {
		timing.Sleep(ctx, 20*time.Second)
	}
}

// Process is a process of a node with locks of its own.
type Process struct {
	Boot *Boot
	// Host stands still while the process is stopped.
	Host *Host
	// Name tells the processes of a boot apart.
	Name string
	// KeepsLocks: its locks stay with the node after its end, so that it cannot have a cache.
	KeepsLocks bool
}

// process returns the boot as a single process.
func (l *Boot) process() Process { return Process{Boot: l, Host: l.node.c.Net.Host(l.node.Name)} }

// Work joins a lockspace as a process that has logged in, and works until ctx or the session ends. When
// ask ends it requests nothing more.
func (w *Workload) Work(ctx, ask context.Context, p Process, n *client.Node) {
	ls, err := n.Join(ask, "fs", w.joinOptions(p, n))
	if err != nil {
		return
	}
	var workers sync.WaitGroup
	for i := range w.Workers {
		x := w.worker(p, ls, i, nil)
		workers.Go(func() { x.work(ctx, ask) })
	}
	workers.Wait()
}

// joinOptions lets half of the processes keep locks after their use.
func (w *Workload) joinOptions(p Process, n *client.Node) client.JoinOptions {
	options := client.JoinOptions{OnBlocking: func(l *client.Lock, _ client.Mode) { w.flush(p, n, l.Name(), "asked to give way") }}
	if rnd := w.Seed.Rand("cache of " + p.Boot.Node().Name + p.Boot.bootID + p.Name); !p.KeepsLocks && rnd.IntN(2) == 0 {
		options.Cache = &client.Cache{Idle: 2 * time.Second, Hold: time.Duration(rnd.IntN(3)) * 200 * time.Millisecond}
		if rnd.IntN(2) == 0 {
			options.Cache.OnGiveBack = func(name string, _, _ client.Mode) { w.flush(p, n, name, "asked to give back") }
		}
	}
	return options
}

// flush stands for a callback that writes cached data without a check of its own, as the guide's does. The disk alone would seldom
// notice a late one: the fence comes before the next holder. The end of the session is no violation, since it may have come after
// the call began.
func (w *Workload) flush(p Process, n *client.Node, resource, why string) {
	w.hit(why)
	if !errors.Is(n.Valid(), client.ErrLost) {
		return
	}
	d, who := w.Cluster.Disk, p.Boot.holder(n)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flag(WriteWithoutLock, d.block(resource), who, Holder{}, "%v was %s while its locks were in doubt", who, why)
}

func (w *Workload) hit(name string) { w.Seed.Campaign.Sometimes.Hit(name) }

// watch counts what the library tells its user.
func (w *Workload) watch(ctx context.Context, n *client.Node) {
	lost := false
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-n.Events():
			if !ok {
				return
			}
			w.hit("node told " + e.Kind.String())
			switch e.Kind {
			case client.EventLost:
				lost = true
			case client.EventSafe:
				if lost {
					w.hit("locks regained after lost")
				}
				lost = false
			case client.EventExpired:
				return
			}
		}
	}
}

// worker is one program of a node.
type worker struct {
	w *Workload
	Process
	ls     *client.Lockspace
	holder Holder
	rnd    *rand.Rand // only for planRound and planCall
	mount  *mountUse  // nil without a mount
}

func (w *Workload) worker(p Process, ls *client.Lockspace, number int, b *mountUse) *worker {
	actor := fmt.Sprintf("%s/%s%s/%d", p.Boot.Node().Name, p.Boot.bootID, p.Name, number)
	if b != nil {
		actor = fmt.Sprintf("%s/%d", actor, b.number)
	}
	holder := p.Boot.holder(ls.Node())
	holder.Owner, holder.Session = fmt.Sprintf("%sw%d", p.Name, number), p.Name
	return &worker{w: w, Process: p, ls: ls, rnd: w.Seed.Rand(actor), mount: b, holder: holder}
}

// work does rounds until the boot or the incarnation ends, or ask does, after which
// it asks for nothing more.
func (x *worker) work(ctx, ask context.Context) {
	name := x.Boot.Node().Name
	for ask.Err() == nil {
		p := x.planRound()
		err := x.round(ctx, ask, p)
		if sessionEnded(err) {
			return
		}
		if err == nil {
			x.w.mu.Lock()
			if x.w.done == nil {
				x.w.done = map[string]int{}
			}
			x.w.done[name]++
			x.w.mu.Unlock()
		}
		timing.Sleep(ask, p.rest)
	}
}

// round takes one lock, uses it, and gives it back.
func (x *worker) round(ctx, ask context.Context, p roundPlan) error {
	lockCtx, cancel := ask, context.CancelFunc(func() {})
	if p.timeout >= 0 {
		lockCtx, cancel = context.WithTimeout(ask, p.timeout)
	}
	defer cancel()

	take := x.ls.Lock
	if p.tries {
		take = x.ls.TryLock
	}
	l, err := take(lockCtx, p.resource, p.mode)
	if err != nil {
		x.w.countRefusal(err)
		return err
	}

	if l.Reused() {
		x.w.hit("lock taken from the cache")
	}
	if err = x.use(ctx, l, p.writes); err == nil && len(p.writesAfter) > 0 {
		err = x.convert(ctx, l, p)
	}
	if err == nil || x.mount == nil {
		_ = l.Unlock() // fails only when the session is over
	}
	return err
}

func (w *Workload) countRefusal(err error) {
	switch {
	case errors.Is(err, client.ErrTryFailed):
		w.hit("try failed")
	case errors.Is(err, context.DeadlineExceeded):
		w.hit("request withdrawn")
	}
}

// convert changes the mode of a held lock and uses it again. The disk believes
// in the weaker of the two modes meanwhile.
func (x *worker) convert(ctx context.Context, l *client.Lock, p roundPlan) error {
	disk, h := x.w.Cluster.Disk, x.holder
	disk.Granted(h, l.Name(), Mode(client.NL), l.Token())
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := l.Convert(limited, p.wanted); err != nil {
		disk.Released(h, l.Name())
		if ctx.Err() == nil && !sessionEnded(err) {
			_ = l.Unlock() // nothing was changed since the last flush
		}
		return err
	}
	x.w.hit("converted")
	return x.use(ctx, l, p.writesAfter)
}

// use writes under a lock that is held, and tells the disk so. With a journal it
// returns when nothing of that is in the journal only, or an error.
func (x *worker) use(ctx context.Context, l *client.Lock, writes []time.Duration) error {
	if err := x.Host.Await(ctx); err != nil {
		return err
	}
	if x.w.Careful && l.Valid() != nil {
		return nil
	}
	if err := x.writeAll(ctx, l, writes); err != nil {
		return err
	}
	return x.mount.flush(ctx, x.holder, l)
}

func (x *worker) writeAll(ctx context.Context, l *client.Lock, writes []time.Duration) error {
	disk, h, mode := x.w.Cluster.Disk, x.holder, Mode(l.Mode())
	disk.Granted(h, l.Name(), mode, l.Token())
	defer disk.Released(h, l.Name())

	for _, wait := range writes {
		timing.Sleep(ctx, wait)
		if err := x.Host.Await(ctx); err != nil {
			return err
		}

		if x.w.Careful && l.Valid() != nil {
			x.w.hit("holder stopped in time")
			return nil
		}
		if !mode.Writes() {
			continue
		}
		if err := x.write(l, mode); err != nil {
			return err
		}
	}
	return nil
}

// write changes what the lock protects, after a record of that in the journal.
func (x *worker) write(l *client.Lock, mode Mode) error {
	disk, h := x.w.Cluster.Disk, x.holder
	if err := x.mount.record(h, l.Name(), mode); err != nil {
		return err
	}
	write := Write{Holder: h, Resource: l.Name(), Mode: mode, Token: l.Token(), Data: []byte(h.String())}
	if mode.Exclusive() {
		_, err := disk.Increment(write)
		return err
	}
	return disk.Write(write)
}
