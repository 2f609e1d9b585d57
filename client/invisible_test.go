//go:build e2e

package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestInvisible runs random programs, and a referee (invisible_locks_test.go, invisible_ranges_test.go) accepts only what the rules of the
// lock engine permit. The referee knows nothing of caches, hand-off, delegation and early callbacks. Each seed also runs with none of
// them, which shows that the referee asks no more than the plain engine gives. The last rounds of a program use the calls of the kernel
// side, and break connections (invisible_resume_test.go).

var programs = flag.Int("programs", 0, "seeds of TestInvisible; 0 for the default")

const (
	// lag bounds the time that a request needs to take effect if its caller does not wait for it.
	lag = 40 * time.Millisecond
	// quiet is a time after which all that can be granted is granted.
	quiet = 300 * time.Millisecond
	// programRounds is the length of a program.
	programRounds = 40
	// programLimit is max_locks.
	programLimit = 400
)

// variant says which optimisations a program runs with.
type variant struct {
	name string
	// cache is that of two of the three nodes. It brings hand-off between local callers and delegation.
	cache *client.Cache
	// writesBack adds an OnGiveBack.
	writesBack bool
	// writeTime is how long OnGiveBack takes.
	writeTime time.Duration
	// silent: all locks have NoBlocking, so the master sends no early callbacks and delays no request for one.
	silent bool
}

var variants = []variant{
	{name: "plain", silent: true},
	{name: "early callbacks"},
	{name: "cache", cache: &client.Cache{}},
	{name: "write-back", cache: &client.Cache{}, writesBack: true, writeTime: 3 * time.Millisecond},
	{name: "slow write-back", cache: &client.Cache{Size: 1, Idle: 8 * time.Millisecond}, writesBack: true, writeTime: 12 * time.Millisecond},
	{name: "small cache that holds", cache: &client.Cache{Size: 1, Idle: time.Second, Hold: 20 * time.Millisecond}, writesBack: true, writeTime: 3 * time.Millisecond},
}

func TestInvisible(t *testing.T) {
	first, count := proctest.FirstSeed(t, 1), proctest.Size(3, 24)
	if *programs > 0 {
		count = *programs
	}
	options := gulmtest.ClusterOptions{Servers: 1, Settings: fmt.Sprint("max_locks = ", programLimit)}
	met := make([]gulmtest.Sometimes, len(variants))
	for i := range uint64(count) {
		seed := &gulmtest.Seed{N: first + i}
		for j, v := range variants {
			t.Run(fmt.Sprint(seed.N, " ", v.name), func(t *testing.T) {
				inClusterWith(t, options, func(t *testing.T, c *gulmtest.Cluster) { newProgram(t, c, seed, v, &met[j]).run() })
			})
		}
	}
}

// program is one run. Its mutex protects it and its callers.
type program struct {
	t *testing.T
	variant
	seed    *gulmtest.Seed
	began   time.Time
	spaces  []*client.Lockspace // by node; the last one has no cache
	running sync.WaitGroup
	cluster *gulmtest.Cluster
	met     *gulmtest.Sometimes // shared by the programs of a variant
	results sync.Map            // see resultsOf

	mu      sync.Mutex
	callers []*caller
	history []string
	failed  bool
	// lag is the constant of that name, except in rounds with broken connections.
	lag time.Duration
	lockModel
	rangeModel
}

// caller makes one call at a time. It has at most one lock, and is an owner of ranges.
type caller struct {
	*program
	name string
	node int
	ls   *client.Lockspace
	// files is the lockspace for ranges: ls, unless an OnGiveBack rules them out there.
	files *client.Lockspace
	// cancel ends the call that runs, nil if there is none.
	cancel context.CancelFunc
	lockCaller
	rangeCaller
	kernelCaller
}

func newProgram(t *testing.T, c *gulmtest.Cluster, seed *gulmtest.Seed, v variant, met *gulmtest.Sometimes) *program {
	p := &program{t: t, variant: v, seed: seed, cluster: c, met: met, lag: lag, lockModel: newLockModel()}
	p.bytes = map[fileByte]map[*caller]*heldByte{}
	for node, name := range []string{"n1", "n2", "n3"} {
		c.Net.SetDelay(name, c.Master(), time.Millisecond/2, time.Millisecond)
		c.Net.SetDelay(c.Master(), name, time.Millisecond/2, time.Millisecond)
		options := client.JoinOptions{KeepValues: true, ValueLen: 8, OnBlocking: p.onBlocking}
		options.OnResult = func(l *client.Lock, err error) { p.resultsOf(l) <- err }
		if v.cache != nil && node < 2 {
			cache := *v.cache
			if options.Cache = &cache; v.writesBack {
				cache.OnGiveBack = func(name string, _, left client.Mode) { p.onGiveBack(node, name, left) }
			}
		}
		u := boot(t, c, name)
		ls, err := u.node.Join(t.Context(), "program", options)
		u.must(err)
		p.spaces = append(p.spaces, ls)
		files := ls
		if v.writesBack {
			if options.Cache != nil {
				options.Cache = v.cache
			}
			files, err = u.node.Join(t.Context(), "files", options)
			u.must(err)
		}
		for i := range 3 - node {
			p.callers = append(p.callers, &caller{program: p, name: fmt.Sprint(name, "/", i), node: node, ls: ls, files: files})
			p.callers[len(p.callers)-1].owner = client.RangeOwner(i + 1)
		}
	}
	p.began = time.Now()
	return p
}

func (p *program) now() time.Duration { return time.Since(p.began) }

func (p *program) note(format string, args ...any) {
	p.history = append(p.history, fmt.Sprintf("%12v ", p.now())+fmt.Sprintf(format, args...))
}

// fail reports the first violation, with the calls before it.
func (p *program) fail(format string, args ...any) {
	if p.failed {
		return
	}
	p.failed = true
	for _, line := range p.history[max(0, len(p.history)-40):] {
		p.t.Log(line)
	}
	p.t.Errorf("violation at %v: %s\nto repeat: %s=%d go test -tags e2e -run TestInvisible -programs 1", p.now(), fmt.Sprintf(format, args...), gulmtest.SeedVariable, p.seed.N)
}

// outside runs f without the mutex.
func (p *program) outside(f func()) {
	p.mu.Unlock()
	defer p.mu.Lock()
	f()
}

func (p *program) sleep(d time.Duration) { p.outside(func() { time.Sleep(d) }) }

func pick[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

// run makes the rounds. Steps that are all random seldom meet the few milliseconds in which a lock or a file changes hands, so most
// rounds draw their callers, modes and order around such a moment.
func (p *program) run() {
	p.mu.Lock()
	defer p.mu.Unlock()
	rnd := p.seed.Rand("program")
	for i := 0; i < programRounds && !p.failed; i++ {
		round := pick(rnd, p.mix, p.mix, p.handOver, p.handOver, p.handOver, p.handOver, p.handOver, p.shareFile)
		round(p.seed.Rand(fmt.Sprint(i)), pick(rnd, "a", "a", "b"))
		p.sleep(quiet)
		p.checkQuiet()
		p.releaseAll()
	}
	p.runResumes()
	if !p.failed {
		p.checkLimit(rnd)
		p.leave(rnd)
	}
}

// fork returns a source for another goroutine.
func fork(rnd *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rnd.Uint64(), 0)) }

// mix makes random calls of some callers, and cancels a few.
func (p *program) mix(rnd *rand.Rand, name string) {
	callers, step := p.callers[:pick(rnd, 1, 2, 3, 4, 4, 6)], pick(rnd, (*caller).lockStep, (*caller).lockStep, (*caller).rangeStep)
	for range 8 + rnd.IntN(24) {
		c, own, timeout := pick(rnd, callers...), fork(rnd), time.Hour
		if rnd.IntN(3) == 0 {
			timeout = time.Duration(pick(rnd, 0, 1, 4, 30)) * time.Millisecond
		}
		if cancels := rnd.IntN(4) == 0; cancels && c.cancel != nil {
			c.cancel()
		}
		c.start(timeout, func(ctx context.Context) { step(c, ctx, own, name) })
		pause := time.Duration(pick(rnd, 0, 0, 0, 1, 1, 1, 3, 3, 3, 10, 10, 60, 300, 1200)) * time.Millisecond
		if p.sleep(pause); pause >= quiet {
			p.checkQuiet()
		}
	}
}

// handOver lets a holder unlock while a caller of its node and one of another node come for the lock.
func (p *program) handOver(rnd *rand.Rand, name string) {
	holder, local, remote := p.callers[0], p.callers[1], pick(rnd, p.callers[3:]...)
	takes := func(c *caller, flags client.Flag, modes ...client.Mode) func() {
		mode, try := pick(rnd, modes...), rnd.IntN(8) == 0
		return func() { c.start(time.Hour, func(ctx context.Context) { c.take(ctx, name, mode, flags, try) }) }
	}
	takes(holder, 0, client.EX, client.EX, client.EX, client.PW, client.PR)()
	p.sleep(lag)

	next := []client.Mode{client.PR, client.PR, client.PR, client.PR, client.CR, client.CW, client.EX}
	wait, to, flags := rnd.IntN(2) == 0, client.Mode(rnd.IntN(6)), pick(rnd, 0, client.Value, client.Value, client.SpoilValue)
	steps := []func(){takes(local, 0, next...), func() {
		if holder.lock != nil {
			holder.start(time.Hour, func(context.Context) { holder.unlock(0, wait) })
		}
	}, takes(remote, pick(rnd, 0, client.Value), next...)}
	rnd.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if rnd.IntN(2) == 0 {
		steps = slices.Insert(steps, 2+rnd.IntN(2), func() {
			if local.lock != nil {
				local.start(time.Hour, func(ctx context.Context) { local.convert(ctx, to, flags, false) })
			}
		})
	}
	for _, step := range steps {
		step()
		p.sleep(time.Duration(pick(rnd, 1, 2, 2, 3, 4, 10)) * time.Millisecond)
	}
}

// shareFile lets two nodes take ranges, and go on when they may ask for the file's delegation again.
func (p *program) shareFile(rnd *rand.Rand, name string) {
	callers := []*caller{p.callers[0], p.callers[1], p.callers[3]}
	for _, c := range callers {
		at := rnd.Uint64N(fileBytes)
		c.lockRange(p.t.Context(), name, client.Range{Owner: c.owner, Start: at, End: at, Kind: client.RangeRead + client.RangeKind(rnd.IntN(2))}, true)
	}
	p.sleep(4 * quiet)
	for _, c := range callers {
		own := fork(rnd)
		c.start(time.Hour, func(ctx context.Context) { c.rangeStep(ctx, own, name) })
		p.sleep(pick(rnd, 0, time.Millisecond))
	}
}

// start begins a call of a caller, unless one runs.
func (c *caller) start(timeout time.Duration, call func(context.Context)) {
	if c.cancel != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	c.cancel = cancel
	c.running.Go(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		call(ctx)
		cancel()
		c.cancel = nil
	})
}

func isCancelled(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

func (p *program) checkQuiet() {
	p.checkCallbacks()
	p.checkLocksProgress()
	p.checkRangesProgress()
}

// releaseAll ends all calls, and gives up all locks and ranges.
func (p *program) releaseAll() {
	for _, c := range p.callers {
		if c.cancel != nil {
			c.cancel()
		}
	}
	p.outside(p.running.Wait)
	for _, c := range p.callers {
		if c.checkUnchanged(); c.lock != nil {
			c.unlock(0, false)
		}
		c.closeRanges()
	}
	p.sleep(p.lag)
}

// checkLimit lets one node take ranges and locks until max_locks refuses them. What it only keeps must cost it nothing, and what it serves
// must count.
func (p *program) checkLimit(rnd *rand.Rand) {
	if p.seed.N%3 != 0 { // it takes as long as the rest
		return
	}
	ls, ctx, held := p.spaces[0], p.t.Context(), uint64(0)
	files := pick[uint64](rnd, 2, 20, 150)
	var err error
	p.outside(func() {
		for i := 0; i < programLimit/4 && err == nil; i++ {
			var l *client.Lock
			if l, err = ls.Lock(ctx, fmt.Sprint("unused ", i), client.EX); err == nil {
				err = l.Unlock()
			}
		}
		for ; err == nil && held <= programLimit; held++ {
			_, err = p.callers[0].files.TryRangeLock(ctx, fmt.Sprint(held%files), client.Range{Owner: 1, Start: 2 * held, End: 2 * held, Kind: client.RangeRead})
		}
	})
	// The reserve is for other nodes, and those may keep a few locks and files.
	if least := uint64(programLimit - programLimit/32 - 10); !errors.Is(err, client.ErrLimit) || held < least {
		p.fail("limit: range %d in %d files with max_locks = %d: %v", held, files, programLimit, err)
	}
	p.outside(func() { err = p.callers[0].files.RangeCloseAll(ctx, 1) })
	if err != nil {
		p.fail("close: %v", err)
	}
}

// leave ends the nodes with a cache just after they have written, and reads what they leave.
func (p *program) leave(rnd *rand.Rand) {
	ctx, reader := p.t.Context(), p.callers[len(p.callers)-1]
	for _, c := range []*caller{p.callers[0], p.callers[3]} {
		for _, flags := range []client.Flag{client.Value, 0} {
			if c.take(ctx, "a", client.EX, 0, false); c.lock != nil {
				c.unlock(flags, true)
			}
		}
		how := pick(rnd, "Leave", "Logout", "LeaveForce")
		if p.writesBack && how == "LeaveForce" { // which calls no OnGiveBack
			how = "Logout"
		}
		var err error
		p.note("%s %s", c.name, how)
		p.outside(func() {
			err = map[string]func(context.Context) error{"Leave": c.ls.Leave, "Logout": c.ls.Node().Logout, "LeaveForce": c.ls.LeaveForce}[how](ctx)
		})
		if err != nil {
			p.fail("%s: %v", how, err)
		}
		if reader.take(ctx, "a", client.EX, client.Value, false); reader.lock != nil {
			reader.unlock(0, true)
		}
	}
}
