package central

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// run starts three lock servers and a kernel on each of two nodes, and calls f.
func run(t *testing.T, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) { runWith(t, "", f) }

// runLight is run for a long test that leaves the servers alone. The default tier saves the cost of replication.
func runLight(t *testing.T, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) {
	runOn(t, gulmtest.ClusterOptions{Servers: proctest.Size(1, 3)}, f)
}

// runWith is run with further settings of cluster.ccs.
func runWith(t *testing.T, settings string, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) {
	runOn(t, gulmtest.ClusterOptions{Settings: settings}, f)
}

// runOn is run with further options.
func runOn(t *testing.T, options gulmtest.ClusterOptions, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) {
	options.Servers, options.Nodes = cmp.Or(options.Servers, 3), 2
	runNodes(t, options, func(t *testing.T, c *gulmtest.Cluster, all []*kernel) { f(t, c, all[0], all[1]) })
}

// runNodes is runOn for any number of nodes.
func runNodes(t *testing.T, options gulmtest.ClusterOptions, f func(t *testing.T, c *gulmtest.Cluster, all []*kernel)) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, options)
		defer c.Close()
		c.StartAll()
		c.AwaitMaster(time.Minute)
		kernels := make([]*kernel, options.Nodes)
		var ready, ended sync.WaitGroup
		over := make(chan struct{})
		for i, name := range c.NodeNames() {
			ready.Add(1)
			ended.Add(1)
			c.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
				defer ended.Done()
				kernels[i] = startKernel(t, c, boot, ctx, uint32(i+2))
				ready.Done()
				<-over
			})
		}
		ready.Wait()
		defer func() { // also after t.Fatal, or the cluster would never close
			for _, k := range kernels {
				k.kill()
			}
			close(over)
			ended.Wait()
		}()
		f(t, c, kernels)
	})
}

func startKernel(t *testing.T, c *gulmtest.Cluster, boot *gulmtest.Boot, ctx context.Context, number uint32) *kernel {
	k := newKernel(t, number)
	began, dir := time.Now(), proctest.MemoryDir(t)
	k.daemon = func() (kill func()) {
		host := c.Net.Host(boot.Node().Name)
		m := New(Config{
			Dir: dir, Listen: func(member int) (net.Listener, error) { return host.Listen(fmt.Sprint(member)) },
			Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
		})
		if err := m.Play(Number); err != nil {
			t.Error(err)
		}
		node, err := boot.Dial(ctx, func(cfg *client.Config) {
			client.Internal().Daemon(cfg).RunDir, cfg.SinceBoot = dir, func() time.Duration { return time.Since(began) + time.Minute }
		})
		if k.fenced = boot.IsFencedForLoss(err); k.fenced {
			return m.Close
		}
		if err != nil {
			t.Error(err)
			return m.Close
		}
		s, err := m.Open("fs", spaceID)
		if err != nil {
			t.Error(err)
		}
		locks, err := node.Join(ctx, "fs", client.JoinOptions{OnResult: s.OnResult, OnBlocking: s.OnBlocking})
		if k.fenced = boot.IsFencedForLoss(err); k.fenced {
			return func() { m.Close(); _ = node.Close() }
		}
		if err != nil {
			t.Error(err)
		}
		s.Use(client.Internal().Kernel(locks))
		s.Prepare(1, map[int]int{1: 191, 2: 1, 3: 2})
		k.dial = func() net.Conn {
			conn, err := host.Dial(ctx, host.Name()+":"+fmt.Sprint(Number))
			if err != nil {
				t.Error(err)
			}
			return conn
		}
		k.connect(k.dial(), s)
		return func() {
			k.disconnect()
			m.Close()
			_ = node.Close()
		}
	}
	k.kill = k.daemon()
	k.start()
	return k
}

func TestMaster_Exclusion(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		counter := 0
		var work sync.WaitGroup
		for _, k := range []*kernel{a, b} {
			work.Go(func() {
				l := k.lock("counter", client.NL, 0)
				l.result()
				for range 50 {
					l.convert(client.EX, 0)
					if r := l.result(); r != granted {
						t.Errorf("EX: %d", r)
					}
					now := counter
					time.Sleep(time.Millisecond)
					counter = now + 1
					l.convert(client.NL, 0)
					l.result()
				}
				l.unlock(0)
				l.result()
			})
		}
		work.Wait()
		if counter != 100 {
			t.Errorf("counter is %d", counter)
		}
	})
}

// commit is how long one takes after slowCommits.
const commit = 100 * time.Millisecond

func slowCommits(c *gulmtest.Cluster) {
	synctest.Wait() // an entry of the cluster's start would delay the commit that is measured
	for _, x := range []string{"lk1", "lk2", "lk3"} {
		for _, y := range []string{"lk1", "lk2", "lk3"} {
			c.Net.SetDelay(x, y, commit/2, 0)
		}
	}
}

// TestMaster_AskedEarly: a holder is asked to give way while the request is being committed, not after that.
func TestMaster_AskedEarly(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		slowCommits(c)
		x, y := a.lock("h", client.NL, 0), b.lock("h", client.EX, 0)
		x.result()
		y.result()
		for range 20 {
			began := time.Now()
			x.convert(client.EX, 0)
			<-y.wanted
			if took := time.Since(began); took >= commit {
				t.Errorf("asked after %v, a commit takes %v", took, commit)
			}
			y.convert(client.NL, 0)
			y.result()
			if r := x.result(); r != granted {
				t.Errorf("result %d", r)
			}
			x, y = y, x
		}
	})
}

// TestMaster_GivenUp: what the kernel does when it gives a lock up and wants it again is not committed one by one. The new lock has the
// number of the former one.
func TestMaster_GivenUp(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		slowCommits(c)
		x := a.lock("h", client.EX, 0)
		x.result()
		for range 20 {
			began := time.Now()
			x.convert(client.PR, 0)
			x.result()
			x.convert(client.NL, 0)
			x.result()
			x.unlock(0)
			x.result()
			id := x.id
			if x = a.lock("h", client.EX, 0); x.id != id {
				t.Errorf("lock %d follows %d", x.id, id)
			}
			x.result()
			if took := time.Since(began); took >= 4*commit { // two entries may be under way when the last request comes
				t.Errorf("EX again after %v, a commit takes %v", took, commit)
			}
		}
	})
}

// TestMaster_TwoWanted: a holder for whose lock PR and CW wait is told of a mode that its file system knows, once.
func TestMaster_TwoWanted(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.lock("w", client.EX, 0)
		x.result()
		a.kill() // its next process is told of both at the same time
		b.lock("w", client.PR, 0)
		b.lock("w", client.CW, 0)
		synctest.Wait()
		a.kill = a.daemon()
		a.restart(2)
		if wanted := <-x.wanted; wanted != client.EX {
			t.Errorf("%v is wanted", wanted)
		}
		synctest.Wait()
		if len(x.wanted) > 0 {
			t.Errorf("%v is wanted as well", <-x.wanted)
		}
	})
}

func TestMaster_ValueBlock(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.lock("v", client.EX, flagValue)
		x.result()
		copy(x.value, "first")
		x.convert(client.PR, flagValue)
		x.result()
		y := b.lock("v", client.PR, flagValue)
		if y.result(); string(y.value[:5]) != "first" || y.status != 0 {
			t.Errorf("value %q, status %d", y.value, y.status)
		}
		y.unlock(0)
		y.result()
		x.convert(client.EX, flagValue)
		x.result()
		y = b.lock("v", client.NL, 0) // without a lock the block is forgotten
		y.result()
		x.unlock(flagValue | uint32(client.SpoilValue))
		x.result()
		y.convert(client.PR, flagValue)
		if y.result(); y.status != uint32(client.ValueNotValid) {
			t.Errorf("status of a spoiled value: %d", y.status)
		}
	})
}

func TestMaster_Cancel(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.lock("c", client.PR, 0), b.lock("c", client.PR, 0)
		x.result()
		y.result()
		x.convert(client.EX, 0)
		if wanted := <-y.wanted; wanted != client.EX {
			t.Errorf("%v is wanted", wanted)
		}
		x.cancel()
		if r := x.result(); r != canceled || x.granted != client.PR {
			t.Errorf("result %d, %v", r, x.granted)
		}
		x.convert(client.EX, flagNoQueue)
		x.cancel()
		if r := x.result(); r != notGranted && r != canceled {
			t.Errorf("result %d", r)
		}
		y.convert(client.EX, flagNoQueue)
		if r := y.result(); r != notGranted {
			t.Errorf("result %d", r)
		}
		z := b.lock("c", client.EX, 0)
		time.Sleep(time.Second) // the kernel withdraws a new request only once it knows that it waits
		z.cancel()
		if r := z.result(); r != canceled {
			t.Errorf("result %d", r)
		}
	})
}

// TestMaster_Deadlock: of two conversions that would wait for each other, one is refused. GFS2 relies on that.
func TestMaster_Deadlock(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.lock("d", client.PR, 0), b.lock("d", client.PR, 0)
		x.result()
		y.result()
		x.convert(client.EX, 0)
		<-y.wanted
		y.convert(client.EX, 0)
		if r := y.result(); r != deadlock || y.granted != client.PR {
			t.Errorf("result %d, %v", r, y.granted)
		}
		y.convert(client.NL, 0)
		y.result()
		if r := x.result(); r != granted {
			t.Errorf("result %d", r)
		}
	})
}

// TestMaster_Recovery: what a kernel holds and waits for outlives the stop and start with which the members change.
func TestMaster_Recovery(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.lock("r", client.EX, 0)
		x.result()
		y := b.lock("r", client.PR, 0)
		<-x.wanted
		a.restart(2)
		b.space.Stop()
		b.stop()
		x.unlock(0)
		x.result()
		time.Sleep(time.Second)
		select {
		case r := <-y.results:
			t.Errorf("result %d while the kernel is stopped", r)
		default:
		}
		b.space.Prepare(2, nil)
		b.start()
		if r := y.result(); r != granted {
			t.Errorf("result %d", r)
		}
	})
}

// TestMaster_Killed: the next process of the node daemon has all locks of the kernel, and no other ones.
func TestMaster_Killed(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		held, weakened, ended := a.lock("held", client.EX, 0), a.lock("weakened", client.EX, flagValue), a.lock("ended", client.EX, 0)
		for _, l := range []*lkb{held, weakened, ended} {
			l.result()
		}
		copy(weakened.value, "first")
		weakened.convert(client.EX, flagValue)
		weakened.result()
		waits := b.lock("held", client.PR, 0)
		<-held.wanted
		for turn := range uint32(2) {
			a.kill()
			a.kill = a.daemon()
			a.restart(2 + turn)
			synctest.Wait()
		}
		a.kill()
		copy(weakened.value, "newest")
		weakened.convert(client.PR, flagValue)
		ended.unlock(0)
		a.kill = a.daemon()
		a.restart(4)

		if l := b.lock("weakened", client.PR, flagValue); l.result() != granted || l.status != 0 || string(l.value[:6]) != "newest" {
			t.Errorf("value %q, status %d", l.value, l.status)
		}
		if l := b.lock("ended", client.EX, flagNoQueue); l.result() != granted {
			t.Error("a lock that the kernel has given up is still held")
		}
		if l := b.lock("held", client.PR, flagNoQueue); l.result() != notGranted {
			t.Error("a lock of the kernel is not held any more")
		}
		held.unlock(0)
		if r := waits.result(); r != granted {
			t.Errorf("result %d", r)
		}
	})
}

// TestMaster_KilledConverting: a conversion that waits keeps its place while the node daemon starts again. Else another one could come
// between, and each would wait until the other one ends: the kernel cannot be refused what it has been told to wait for.
func TestMaster_KilledConverting(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.lock("k", client.PR, 0), b.lock("k", client.PR, 0)
		x.result()
		y.result()
		x.convert(client.EX, uint32(client.NoVictim))
		<-y.wanted
		time.Sleep(time.Second) // x is known to wait
		tries := func(over <-chan struct{}) {
			for {
				select {
				case <-over:
					return
				case <-time.After(2 * time.Millisecond):
				}
				y.convert(client.EX, 0)
				if r := y.result(); r != deadlock {
					t.Errorf("result %d", r)
					return
				}
			}
		}
		for turn := range uint32(3) {
			over := make(chan struct{})
			var trying sync.WaitGroup
			trying.Go(func() { tries(over) })
			a.kill()
			a.kill = a.daemon()
			a.restart(2 + turn)
			time.Sleep(100 * time.Millisecond)
			close(over)
			trying.Wait()
		}
		if t.Failed() {
			return
		}

		// It is granted while there is no daemon.
		a.kill()
		y.convert(client.NL, 0)
		y.result()
		y.convert(client.PR, 0)
		time.Sleep(time.Second)
		a.kill = a.daemon()
		a.restart(5)
		if r := x.result(); r != granted || x.mode() != client.EX || len(y.results) > 0 {
			t.Errorf("result %d, %v", r, x.mode())
		}
		<-x.wanted
		x.convert(client.NL, 0)
		if r := y.result(); r != granted {
			t.Errorf("result %d", r)
		}
	})
}

// TestMaster_Random: users of two kernels never hold modes that conflict, also while the kernels are stopped and started, and node daemons killed.
func TestMaster_Random(t *testing.T) {
	seeds := proctest.Size[uint64](1, 10)
	for i := range seeds {
		seed := proctest.FirstSeed(t, 0) + i
		t.Log("seed", seed)
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			r := &registry{t: t, held: map[string]map[*lkb]client.Mode{}}
			var users, restarts sync.WaitGroup
			over := make(chan struct{})
			for _, k := range []*kernel{a, b} {
				for range 4 {
					own := rand.New(rand.NewPCG(rnd.Uint64(), 0))
					users.Go(func() {
						for range 30 {
							r.use(k, own)
						}
					})
				}
				own := rand.New(rand.NewPCG(rnd.Uint64(), 0))
				restarts.Go(func() { k.keepRestarting(over, own, 2) })
			}
			users.Wait()
			close(over)
			restarts.Wait()
		})
	}
}

// keepRestarting stops and starts the kernel until over is closed, and kills its node daemon once in killed turns.
func (k *kernel) keepRestarting(over <-chan struct{}, rnd *rand.Rand, killed int) {
	for turn := uint32(2); ; turn++ {
		select {
		case <-over:
			return
		case <-time.After(time.Duration(rnd.IntN(300)) * time.Millisecond):
		}
		if rnd.IntN(killed) == 0 {
			k.kill()
			k.kill = k.daemon()
		}
		k.restart(turn)
	}
}

// registry has what the users of all kernels hold.
type registry struct {
	t    *testing.T
	mu   sync.Mutex
	held map[string]map[*lkb]client.Mode
}

var conflicts = [6][6]bool{
	client.CR: {client.EX: true}, client.CW: {client.PR: true, client.PW: true, client.EX: true},
	client.PR: {client.CW: true, client.PW: true, client.EX: true},
	client.PW: {client.CW: true, client.PR: true, client.PW: true, client.EX: true},
	client.EX: {client.CR: true, client.CW: true, client.PR: true, client.PW: true, client.EX: true},
}

func (r *registry) set(l *lkb, mode client.Mode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held[l.name] == nil {
		r.held[l.name] = map[*lkb]client.Mode{}
	}
	for other, held := range r.held[l.name] {
		if other != l && conflicts[held][mode] {
			r.t.Errorf("%q: %v on member %d beside %v on member %d", l.name, mode, l.node, held, other.node)
		}
	}
	r.held[l.name][l] = mode
}

// use takes a lock, converts it a few times, and unlocks it.
func (r *registry) use(k *kernel, rnd *rand.Rand) {
	flags := []uint32{0, 0, flagNoQueue}
	l := k.lock([]string{"a", "b", "deaf"}[rnd.IntN(3)], client.Mode(rnd.IntN(6)), flags[rnd.IntN(3)])
	if l.result() != granted {
		return
	}
	r.set(l, l.mode())
	for range rnd.IntN(4) {
		time.Sleep(time.Duration(rnd.IntN(20)) * time.Millisecond)
		mode := client.Mode(rnd.IntN(6))
		if mode > l.mode() || l.mode() == client.PR && mode == client.CW {
			r.set(l, client.NL) // two conversions could wait for each other
			l.convert(client.NL, 0)
			l.result()
		} else {
			r.set(l, mode)
		}
		l.convert(mode, flags[rnd.IntN(3)])
		if l.result() == granted {
			r.set(l, mode)
		}
	}
	r.set(l, client.NL)
	l.unlock(0)
	l.result()
}

// glock is a lock that a kernel keeps until others want it, as GFS2 does.
type glock struct {
	kernel *kernel
	name   string
	l      *lkb      // nil for none
	free   chan bool // has whether the kernel holds the lock, while nothing uses it
}

func newGlock(k *kernel, name string) *glock {
	g := &glock{kernel: k, name: name, free: make(chan bool, 1)}
	g.free <- false
	return g
}

// use locks the glock for a program.
func (g *glock) use() {
	switch held := <-g.free; {
	case held:
		return
	case g.l == nil:
		g.l = g.kernel.lock(g.name, client.EX, 0)
		go g.giveWay(g.l)
	default:
		g.l.convert(client.EX, 0)
	}
	g.l.result()
}

// giveWay gives the lock back when others want it. That of flock is unlocked then, since GFS2 has no use for it.
func (g *glock) giveWay(l *lkb) {
	for range l.wanted {
		if <-g.free {
			l.convert(client.NL, 0)
			l.result()
			if g.name == "flock" {
				time.Sleep(100 * time.Microsecond)
				l.unlock(0)
				l.result()
				g.l = nil
				g.free <- false
				return
			}
		}
		g.free <- false
	}
}

// TestMaster_FewEntries: a file that two nodes change in turn costs one log entry for each change of hands of each of its two locks.
func TestMaster_FewEntries(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		applied := func() uint64 {
			s, err := c.Status(c.Master())
			if err != nil {
				t.Error(err)
			}
			return s.GetAppliedIndex()
		}
		var mu sync.Mutex
		var last *kernel
		turns := uint64(0)
		var work sync.WaitGroup
		var locks []*glock
		before := applied()
		for _, k := range []*kernel{a, b} {
			flock, inode := newGlock(k, "flock"), newGlock(k, "inode")
			locks = append(locks, flock, inode)
			work.Go(func() {
				for range 200 {
					flock.use()
					time.Sleep(time.Millisecond)
					inode.use()
					mu.Lock()
					if last != k {
						last = k
						turns++
					}
					mu.Unlock()
					time.Sleep(4 * time.Millisecond)
					inode.free <- true
					flock.free <- true
					time.Sleep(time.Millisecond)
				}
			})
		}
		work.Wait()
		for _, g := range locks {
			if <-g.free; g.l != nil {
				close(g.l.wanted)
			}
		}
		if entries := applied() - before; entries > 2*turns+turns/4 {
			t.Errorf("%d log entries for %d changes of hands of two locks", entries, turns)
		}
	})
}
