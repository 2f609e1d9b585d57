//go:build e2e

package fcntl

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

var operations = flag.Int("operations", 100, "random requests of TestServer_likeLinux")

// fileBytes is the length of the files of random tests.
const fileBytes = 12

// linux is what all processes hold, byte by byte.
type linux map[linuxByte]ranges.Mode

type linuxByte struct {
	process *process
	file    uint64
	at      uint64
}

// conflicts returns whether a process could not get a range.
func (l linux) conflicts(p *process, file uint64, want ranges.Span) bool {
	for b, held := range l {
		if b.process != p && b.file == file && b.at >= want.Start && b.at <= want.End && (held == ranges.Write || want.Mode == ranges.Write && held == ranges.Read) {
			return true
		}
	}
	return false
}

// weakens returns whether a process holds some of a range in a stronger mode.
func (l linux) weakens(p *process, file uint64, to ranges.Span) bool {
	for b, held := range l {
		if b.process == p && b.file == file && b.at >= to.Start && b.at <= to.End && held > to.Mode {
			return true
		}
	}
	return false
}

func (l linux) set(p *process, file uint64, to ranges.Span) {
	for at := to.Start; at <= min(to.End, fileBytes); at++ {
		l[linuxByte{p, file, at}] = to.Mode
	}
}

// randomSpan returns a range of one of the files, sometimes one that has no end.
func randomSpan(rnd *rand.Rand) (uint64, ranges.Span) {
	s := ranges.Span{Start: rnd.Uint64N(fileBytes), Mode: ranges.Mode(rnd.IntN(3))}
	s.End = s.Start + rnd.Uint64N(fileBytes-s.Start)
	if rnd.IntN(10) == 0 {
		s.End = ranges.Everything.End
	}
	return rnd.Uint64N(2), s
}

// TestServer_likeLinux sends random requests of several processes on two nodes, one after the other, and compares the
// results with those of Linux. The node daemons are killed all the time, at any step. A request follows a close on its own
// node at once; it waits for one on the other node, whose daemon may be down.
func TestServer_likeLinux(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(1, 2)) {
		inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
			calm := []func(){m[0].keepKilling(seed.Rand("n1"), 60), m[1].keepKilling(seed.Rand("n2"), 60)}
			compareWithLinux(t, m, seed.Rand("requests"), *operations, 10*time.Second)
			for _, f := range calm {
				f()
			}
			t.Logf("%d and %d kills", m[0].kills, m[1].kills)
		})
	}
}

// TestServer_likeLinuxAcrossNodes: while the daemons run, a request also follows a close on the other node at once, although
// it gets to the lock servers faster.
func TestServer_likeLinuxAcrossNodes(t *testing.T) {
	for seed := range gulmtest.Seeds(t, 1) {
		inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
			m[0].setDelay(3 * time.Millisecond)
			m[1].setDelay(2 * time.Millisecond)
			compareWithLinux(t, m, seed.Rand("requests"), 4**operations, 0)
		})
	}
}

// compareWithLinux sends n requests. After a close it pauses before the other node's next request.
func compareWithLinux(t *testing.T, m []*testMachine, rnd *rand.Rand, n int, pause time.Duration) {
	held := linux{}
	var processes [2][]*process
	for i := range 6 {
		processes[i%2] = append(processes[i%2], m[i%2].process(uint32(100+i/2)))
	}
	node, closed := 0, false
	for i := range n {
		if rnd.IntN(4) == 0 {
			if closed {
				time.Sleep(pause)
			}
			node, closed = 1-node, false
		}
		p := processes[node][rnd.IntN(3)]
		if rnd.IntN(4) == 0 {
			held.exit(p, rnd)
			closed = true
		} else if fault := held.request(t.Context(), p, rnd); fault != "" {
			t.Errorf("request %d of process %d of node %d: %s", i, p.pid, p.node, fault)
			return
		}
	}
}

// exit closes both files. Sometimes the process is killed while it waits for a lock.
func (l linux) exit(p *process, rnd *rand.Rand) {
	if file, s := randomSpan(rnd); s.Mode != ranges.Nothing && l.conflicts(p, file, s) {
		wait := p.beginWait(file, s)
		time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
		p.killWaiting(wait)
	}
	for file := range uint64(2) {
		if l.weakens(p, file, ranges.Everything) { // Linux reports no other close
			p.close(file)
			l.set(p, file, ranges.Everything)
		}
	}
}

// request sends a random request, and returns what is wrong with the answer.
func (l linux) request(ctx context.Context, p *process, rnd *rand.Rand) string {
	file, s := randomSpan(rnd)
	refused := s.Mode != ranges.Nothing && l.conflicts(p, file, s)
	want := granted
	switch kind := rnd.IntN(10); {
	case kind < 2 && s.Mode != ranges.Nothing:
		_, pid, err := p.test(file, s)
		if err != nil || (pid != 0) != refused {
			return fmt.Sprintf("F_GETLK of %v finds process %d, %v", s, pid, err)
		}
		return ""
	case kind < 4 && s.Mode != ranges.Nothing:
		if refused {
			want = aborted
		}
		limited, cancel := context.WithTimeout(ctx, time.Duration(1+rnd.IntN(3000))*time.Millisecond)
		defer cancel()
		got := p.lock(limited, file, s)
		if got == aborted && !refused {
			return "" // interrupted before the node daemon was back
		}
		if got != want {
			return fmt.Sprintf("F_SETLKW of %v: %d, want %d", s, got, want)
		}
		if got == granted && l.weakens(p, file, s) {
			p.try(file, s) // a new daemon delivers the answer of the one before at once, and tells the lock servers later
		}
	default:
		if refused {
			want = tryAgain
		}
		if got := p.try(file, s); got != want {
			return fmt.Sprintf("F_SETLK of %v: %d, want %d", s, got, want)
		}
	}
	if want == granted {
		l.set(p, file, s)
	}
	return ""
}

// disk checks that no two processes believe to hold ranges that conflict.
type disk struct {
	mu   sync.Mutex
	t    *testing.T
	held linux
	// story has the newest events, for an error.
	story []string
}

// tell adds to the story. The caller holds mu.
func (d *disk) tell(p *process, file uint64, want ranges.Span, what string) {
	d.story = append(d.story, fmt.Sprintf("%s node %d process %d file %d: %v %s", time.Now().Format("04:05.000"), p.node, p.pid, file, want, what))
	d.story = d.story[max(0, len(d.story)-200):]
}

// begin records what a process holds for certain during a request, and returns what it held before.
func (d *disk) begin(p *process, file uint64, want ranges.Span) linux {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tell(p, file, want, "requested")
	before := linux{}
	for at := want.Start; at <= min(want.End, fileBytes); at++ {
		b := linuxByte{p, file, at}
		before[b] = d.held[b]
		d.held[b] = min(d.held[b], want.Mode)
	}
	return before
}

// finish records what a process holds after a request.
func (d *disk) finish(p *process, file uint64, want ranges.Span, before linux, result int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tell(p, file, want, fmt.Sprint("ends with ", result))
	for b, held := range before {
		if result == granted {
			held = want.Mode
		}
		d.held[b] = held
		if held != ranges.Nothing && d.held.conflicts(p, file, ranges.NewSpan(b.at, b.at, held)) {
			d.t.Fatalf("process %d of node %d holds byte %d of file %d with another process:\n%s", p.pid, p.node, b.at, file, strings.Join(d.story, "\n"))
		}
	}
}

// use sends random requests of one process until ctx ends, and then closes the files.
func (d *disk) use(ctx context.Context, p *process, rnd *rand.Rand, counts *results) {
	for ctx.Err() == nil {
		file, want := randomSpan(rnd)
		before := d.begin(p, file, want)
		result := int32(0)
		switch kind := rnd.IntN(20); {
		case kind == 0:
			d.finish(p, file, ranges.Everything, d.begin(p, file, ranges.Everything), granted)
			p.close(file)
			continue
		case kind < 10 && want.Mode != ranges.Nothing:
			limited, cancel := context.WithTimeout(context.Background(), time.Duration(rnd.IntN(2000))*time.Millisecond)
			result = p.lock(limited, file, want)
			cancel()
		default:
			result = p.try(file, want)
			if want.Mode == ranges.Nothing && result != granted {
				d.t.Errorf("an unlock fails: %d", result)
			}
		}
		d.finish(p, file, want, before, result)
		counts.add(result)
		time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
	}
	for file := range uint64(2) {
		d.begin(p, file, ranges.Everything)
		p.close(file)
	}
}

// results counts the results of requests.
type results struct {
	mu sync.Mutex
	n  map[int32]int
}

func (r *results) add(result int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.n[result]++
}

// TestServer_storm: processes of three nodes lock the same files at once, while node daemons are killed and the lock
// servers have no quorum for a while. No two processes may hold what conflicts, and in the end nothing may be left.
func TestServer_storm(t *testing.T) {
	for seed := range gulmtest.Seeds(t, 1) {
		inCluster(t, []string{"n1", "n2", "n3"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
			d := &disk{t: t, held: linux{}}
			counts := &results{n: map[int32]int{}}
			working, stop := context.WithCancel(t.Context())
			var processes sync.WaitGroup
			for i := range 9 {
				rnd := seed.Rand(fmt.Sprint(i))
				processes.Go(func() { d.use(working, m[i%3].process(uint32(100+i)), rnd, counts) })
			}
			var calm []func()
			for _, x := range m {
				calm = append(calm, x.keepKilling(seed.Rand(x.boot.Node().Name), 1000))
			}
			time.Sleep(20 * time.Second)
			servers := c.Config.Lock.Servers[:2]
			for _, s := range servers {
				c.KillServer(s)
			}
			time.Sleep(20 * time.Second)
			for _, s := range servers {
				c.StartServer(s)
			}
			time.Sleep(20 * time.Second)
			for _, f := range calm {
				f()
			}
			stop()
			processes.Wait()
			time.Sleep(20 * time.Second)
			for file := range uint64(2) {
				for _, x := range m {
					last := x.process(99)
					last.want(t, file, ranges.NewSpan(0, ranges.Everything.End, ranges.Write), granted)
					last.want(t, file, ranges.NewSpan(0, ranges.Everything.End, ranges.Nothing), granted)
				}
			}
			t.Logf("results %v, kills %d %d %d", counts.n, m[0].kills, m[1].kills, m[2].kills)
		})
	}
}
