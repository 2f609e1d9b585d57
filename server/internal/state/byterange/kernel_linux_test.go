package byterange

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/reason"
)

// openFiles opens a new file several times.
func openFiles(t *testing.T, n int) []*os.File {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	files := make([]*os.File, n)
	for i := range files {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		files[i] = f
	}
	t.Cleanup(func() {
		for _, f := range files {
			f.Close()
		}
	})
	return files
}

// flockOf returns the argument of fcntl for a span, or for its unlock.
func flockOf(s Span, unlock bool) *unix.Flock_t {
	l := &unix.Flock_t{Type: unix.F_RDLCK, Whence: unix.SEEK_SET, Start: int64(s.Start)}
	switch {
	case unlock:
		l.Type = unix.F_UNLCK
	case s.Kind == Write:
		l.Type = unix.F_WRLCK
	}
	if s.End < Max {
		l.Len = int64(s.End - s.Start + 1) // 0 means to infinity
	}
	return l
}

// heldInKernel reads what the kernel says an open file holds.
func heldInKernel(t *testing.T, f *os.File) []Span {
	t.Helper()
	info, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	var spans []Span
	for line := range strings.Lines(string(info)) {
		// lock:	1: OFDLCK  ADVISORY  WRITE -1 fe:00:1234 0 EOF
		words := strings.Fields(line)
		if len(words) < 9 || words[0] != "lock:" {
			continue
		}
		s := Span{End: Max}
		if words[4] == "WRITE" {
			s.Kind = Write
		}
		s.Start, _ = strconv.ParseUint(words[7], 10, 64)
		if words[8] != "EOF" {
			s.End, _ = strconv.ParseUint(words[8], 10, 64)
		}
		spans = append(spans, s)
	}
	slices.SortFunc(spans, func(a, b Span) int { return int(a.Start>>1) - int(b.Start>>1) })
	return spans
}

// TestKernel does random operations that do not wait on a table and on a real file: owner 0 is
// this process with F_SETLK, the others are open files with F_OFD_SETLK.
func TestKernel(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	const owners = 4
	for _, offsets := range []int{10, 60, 3000} {
		t.Run(fmt.Sprint(offsets, " offsets"), func(t *testing.T) {
			files, b, seen := openFiles(t, owners), newBench(t), map[string]int{}
			rng := rand.New(rand.NewPCG(uint64(offsets), seed))
			for step := range proctest.Size(2000, 8000) {
				owner, start := rng.IntN(owners), uint64(rng.IntN(offsets))
				s := Span{start, start + uint64(rng.IntN(12)), Kind(rng.IntN(2))}
				if rng.IntN(30) == 0 {
					s.End = Max
				}
				o := Owner{Session: 1, Number: uint64(owner)}
				set, get := unix.F_OFD_SETLK, unix.F_OFD_GETLK
				if owner == 0 {
					set, get = unix.F_SETLK, unix.F_GETLK
				}

				switch n := rng.IntN(10); {
				case n < 4:
					reply := b.Lock(&b.at, Request{Owner: o, File: benchFile, Span: s})
					err := unix.FcntlFlock(files[owner].Fd(), set, flockOf(s, false))
					if (err == nil) != (reply.Outcome == Granted) {
						t.Fatalf("owner %d asks for %+v: %+v, the kernel says %v", owner, s, reply, err)
					}
					seen[fmt.Sprint("lock ", reply.Outcome)]++
				case n < 7:
					if err := unix.FcntlFlock(files[owner].Fd(), set, flockOf(s, true)); err != nil {
						t.Fatal(err)
					}
					b.Unlock(&b.at, o, benchFile, s.Start, s.End)
				default:
					compareTest(t, b, files[owner], o, s, get)
				}

				for i := 0; i < owners && step%20 == 0; i++ {
					got, want := heldBy(b.Table, uint64(i)), heldInKernel(t, files[i])
					if !reflect.DeepEqual(got, want) {
						t.Fatalf("owner %d holds %+v, the kernel says %+v", i, got, want)
					}
				}
			}
			if proctest.FixedSeeds() && (seen["lock 0"] < 100 || seen["lock 1"] < 100) {
				t.Errorf("the run hardly touched anything: %v", seen)
			}
		})
	}
}

func heldBy(t *Table, number uint64) (spans []Span) {
	for f := range t.Walk() {
		for _, r := range f.Ranges {
			if r.Owner.Number == number {
				spans = append(spans, r.Span)
			}
		}
	}
	return spans
}

// compareTest compares Test with the one conflict that the kernel names.
func compareTest(t *testing.T, b *bench, f *os.File, o Owner, s Span, get int) {
	t.Helper()
	l := flockOf(s, false)
	if err := unix.FcntlFlock(f.Fd(), get, l); err != nil {
		t.Fatal(err)
	}
	found, _ := b.Test(o, benchFile, s, Page{})
	if l.Type == unix.F_UNLCK {
		if len(found) > 0 {
			t.Fatalf("%+v tests %+v: %+v, the kernel says none", o, s, found)
		}
		return
	}

	want := Span{Start: uint64(l.Start), End: Max}
	if l.Len > 0 {
		want.End = want.Start + uint64(l.Len) - 1
	}
	if l.Type == unix.F_WRLCK {
		want.Kind = Write
	}
	if !slices.ContainsFunc(found, func(c RangeState) bool { return c.Span == want }) {
		t.Fatalf("%+v tests %+v: %+v, the kernel says %+v", o, s, found, want)
	}
}

// TestKernel_flock does random flock calls that do not wait.
func TestKernel_flock(t *testing.T) {
	seed := proctest.FirstSeed(t, 3)
	t.Logf("seed %d", seed)
	const owners = 4
	files, b, seen := openFiles(t, owners), newBench(t), map[Outcome]int{}
	name := File{Lockspace: 1, Name: []byte("file"), Flock: true}
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 10_000 {
		owner := rng.IntN(owners)
		o, fd := Owner{Session: 1, Number: uint64(owner)}, int(files[owner].Fd())
		if rng.IntN(3) == 0 {
			if err := unix.Flock(fd, unix.LOCK_UN); err != nil {
				t.Fatal(err)
			}
			b.Unlock(&b.at, o, name, 0, 0)
			continue
		}
		kind := Kind(rng.IntN(2))
		reply := b.Lock(&b.at, Request{Owner: o, File: name, Span: Span{Kind: kind}})
		err := unix.Flock(fd, [...]int{unix.LOCK_SH, unix.LOCK_EX}[kind]|unix.LOCK_NB)
		if (err == nil) != (reply.Outcome == Granted) {
			t.Fatalf("owner %d asks for %d: %+v, the kernel says %v", owner, kind, reply, err)
		}
		seen[reply.Outcome]++
	}
	if proctest.FixedSeeds() && (seen[Granted] < 1000 || seen[Refused] < 1000) {
		t.Errorf("the run hardly touched anything: %v", seen)
	}
}

// kernelFileVariable names the file of a process that TestMain turns into a kernelProcess.
const kernelFileVariable = "BYTERANGE_KERNEL_FILE"

func TestMain(m *testing.M) {
	if path := os.Getenv(kernelFileVariable); path != "" {
		serveLocks(path)
		return
	}
	os.Exit(m.Run())
}

// serveLocks reads fcntl calls, which may wait, and writes what became of them.
func serveLocks(path string) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		panic(err)
	}
	for {
		var s Span
		var unlock bool
		if _, err := fmt.Scan(&s.Start, &s.End, &s.Kind, &unlock); err != nil {
			return
		}
		err := unix.FcntlFlock(f.Fd(), unix.F_SETLKW, flockOf(s, unlock))
		switch {
		case err == nil:
			fmt.Println("done")
		case errors.Is(err, unix.EDEADLK):
			fmt.Println("deadlock")
		default:
			fmt.Println(err)
		}
	}
}

// kernelProcess is a process that has locks of its own.
type kernelProcess struct {
	*exec.Cmd
	in      io.Writer
	answers chan string
}

func startProcess(t *testing.T, path string) *kernelProcess {
	t.Helper()
	p := &kernelProcess{Cmd: exec.Command(os.Args[0]), answers: make(chan string, 1)}
	p.Env = append(os.Environ(), kernelFileVariable+"="+path)
	in, err := p.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := p.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	p.in = in
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.answers <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = p.Process.Kill()
		_ = p.Wait()
	})
	return p
}

func (p *kernelProcess) expect(t *testing.T, want string) {
	t.Helper()
	select {
	case got := <-p.answers:
		if got != want {
			t.Fatalf("the kernel says %q, the table %q", got, want)
		}
	case <-time.After(20 * time.Second):
		t.Fatalf("the kernel lets the process wait, the table says %q", want)
	}
}

// expectBlocked waits until the kernel lists the process among those that wait.
func (p *kernelProcess) expectBlocked(t *testing.T) {
	t.Helper()
	pid := strconv.Itoa(p.Process.Pid)
	for range 10_000 {
		locks, err := os.ReadFile("/proc/locks")
		if err != nil {
			proctest.Missing(t, "%v", err)
		}
		for line := range strings.Lines(string(locks)) {
			// 1: -> POSIX  ADVISORY  WRITE 4711 fe:00:1234 0 EOF
			if words := strings.Fields(line); len(words) > 5 && words[1] == "->" && words[5] == pid {
				return
			}
		}
		select {
		case got := <-p.answers:
			t.Fatalf("the kernel says %q, the table lets the process wait", got)
		case <-time.After(time.Millisecond):
		}
	}
	t.Fatal("the kernel does not list the process as waiting")
}

// processes does the same with a table and with processes that wait in the kernel.
type processes struct {
	*bench
	t    *testing.T
	all  []*kernelProcess
	seen map[string]int
}

func newProcesses(t *testing.T, n int) *processes {
	p := &processes{bench: newBench(t), t: t, seen: map[string]int{}}
	path := openFiles(t, 1)[0].Name()
	for range n {
		p.all = append(p.all, startProcess(t, path))
	}
	return p
}

// call asks for a range or unlocks it, and compares all that comes of it.
func (p *processes) call(process int, s Span, unlock bool) {
	p.t.Helper()
	p.at.Grants = nil
	o := Owner{Session: 1, Number: uint64(process)}
	fmt.Fprintln(p.all[process].in, s.Start, s.End, s.Kind, unlock)
	if unlock {
		p.Unlock(&p.at, o, benchFile, s.Start, s.End)
		p.all[process].expect(p.t, "done")
	} else {
		p.at.Index++
		reply := p.Lock(&p.at, Request{Owner: o, File: benchFile, Span: s, Wait: true, ID: p.at.Index})
		switch {
		case reply.Outcome == Granted:
			p.all[process].expect(p.t, "done")
		case reply.Reason == reason.Deadlock:
			p.all[process].expect(p.t, "deadlock")
		default:
			p.all[process].expectBlocked(p.t)
		}
		p.seen[fmt.Sprint(reply.Outcome, reply.Reason)]++
	}
	for _, g := range p.at.Grants {
		p.all[g.Owner.Number].expect(p.t, "done")
		p.seen["grants"]++
	}
}

// TestKernel_freeRange: a range that is free is granted, even if requests wait for it, and no deadlock
// is reported where there is none.
func TestKernel_freeRange(t *testing.T) {
	p := newProcesses(t, 3)
	p.call(0, Span{0, 9, Write}, false)
	p.call(1, Span{0, 19, Write}, false)  // waits for process 0
	p.call(2, Span{10, 29, Write}, false) // free
	p.call(0, Span{20, 29, Write}, false) // waits for process 2
	p.call(2, Span{20, 29, Write}, true)
	p.call(0, Span{0, 29, Write}, true)
	if p.call(2, Span{0, Max, Write}, true); p.Counts().Waiting > 0 {
		t.Errorf("%+v", p.Counts())
	}
}

// TestKernel_deadlock does random calls that may wait. It keeps away from what the kernel does
// not decide: it follows only one of several ranges that block a request, it wakes all that wait
// for a range at once, and it does so also when the range only changes, so that a deadlock
// can be missed meanwhile. So each call is for one offset to write, none touch, and no two wait
// for the same.
func TestKernel_deadlock(t *testing.T) {
	seed := proctest.FirstSeed(t, 7)
	t.Logf("seed %d", seed)
	const count, offsets = 5, 6
	p := newProcesses(t, count)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 1500 {
		process, at := rng.IntN(count), 2*uint64(rng.IntN(offsets))
		waits, wanted := false, false
		for w := range p.Waits() {
			waits = waits || p.Request(w).Owner.Number == uint64(process)
			wanted = wanted || p.Request(w).Start == at
		}
		if unlock := rng.IntN(5) < 2; !waits && (unlock || !wanted) {
			p.call(process, Span{at, at, Write}, unlock)
		}
		if p.Counts().Waiting == count {
			t.Fatal("all processes wait")
		}
	}
	t.Log(p.seen)
	if proctest.FixedSeeds() && (p.seen[fmt.Sprint(Refused, reason.Deadlock)] < 10 || p.seen["grants"] < 10) {
		t.Errorf("the run hardly touched anything: %v", p.seen)
	}
}
