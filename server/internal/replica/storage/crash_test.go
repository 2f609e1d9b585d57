//go:build e2e

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
)

// crasher derives from a file system what crashes may leave of it.
type crasher struct {
	t    *testing.T
	seed uint64
	rnd  *rand.Rand
	// story has the crashes that have led to the file system that is being checked.
	story []string
}

func newCrasher(t *testing.T) *crasher {
	seed := proctest.FirstSeed(t, 1)
	return &crasher{t: t, seed: seed, rnd: rand.New(rand.NewPCG(seed, 1))}
}

func (c *crasher) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("seed %d, %q: %v", c.seed, c.story, err)
	}
}

func (c *crasher) maybe() bool { return c.rnd.IntN(2) == 0 }

// crash calls check with what each kind of crash leaves now. A crash that follows another is of fewer kinds.
func (c *crasher) crash(files *crashFS, when string, check func(*crashFS)) {
	try := func(kind string, left *crashFS) {
		c.story = append(c.story, kind+" "+when)
		check(left)
		c.story = c.story[:len(c.story)-1]
	}
	try("loss of all unsynced changes", files.afterPowerLoss(never, never))
	if len(files.names.pending) == 0 && !slices.ContainsFunc(files.files, func(f cached[[]byte]) bool { return len(f.pending) > 0 }) {
		return
	}
	try("loss of some unsynced changes", files.afterPowerLoss(c.maybe, c.maybe))
	if len(c.story) > 0 {
		return
	}
	try("kill", files.afterKill())
	try("loss of unsynced data", files.afterPowerLoss(always, never))
	for range proctest.Size(0, 10) {
		try("loss of other unsynced changes", files.afterPowerLoss(c.maybe, c.maybe))
	}
}

// during crashes before each operation of call.
func (c *crasher) during(files *crashFS, call func() error, check func(*crashFS)) {
	files.before = func(op string) error { c.crash(files, "before "+op, check); return nil }
	c.must(call())
	files.before = nil
}

// logStep appends entries, or else removes those from lo to hi.
type logStep struct {
	add    []*raft.Log
	lo, hi uint64
}

func appendStep(from, to, term uint64, size int) (s logStep) {
	for i := from; i <= to; i++ {
		s.add = append(s.add, &raft.Log{Index: i, Term: term, Data: bytes.Repeat([]byte{byte(i + term)}, size)})
	}
	return s
}

func (s logStep) apply(w *WAL) error {
	if s.add != nil {
		return w.StoreLogs(s.add)
	}
	return w.DeleteRange(s.lo, s.hi)
}

// logSteps fill a segment with five entries of 700 bytes.
var logSteps = []logStep{
	appendStep(1, 2, 1, 700),
	appendStep(3, 3, 1, 700),
	appendStep(4, 12, 1, 700), // across three segments
	{lo: 2, hi: 12},           // the tail: two segments, and parts of three writes
	appendStep(2, 11, 2, 700),
	appendStep(12, 12, 2, 2*smallSegment),
	{lo: 1, hi: 10},  // the head
	{lo: 12, hi: 12}, // exactly one segment
	appendStep(12, 16, 3, 700),
	{lo: 11, hi: 16}, // everything, as for a snapshot
	appendStep(40, 41, 4, 700),
}

// logPromise says what a log must contain, and what it may. Removed entries of the head may come back.
type logPromise struct{ must, may []*raft.Log }

// around returns what holds during a step, and what holds once it is acknowledged.
func (p logPromise) around(s logStep) (during, after logPromise) {
	if s.add != nil {
		may := slices.Concat(p.may, s.add)
		return logPromise{p.must, may}, logPromise{slices.Concat(p.must, s.add), may}
	}
	without := func(logs []*raft.Log) []*raft.Log {
		return slices.DeleteFunc(slices.Clone(logs), func(l *raft.Log) bool { return s.lo <= l.Index && l.Index <= s.hi })
	}
	switch during = (logPromise{without(p.must), p.may}); {
	case len(during.must) == 0:
		return during, logPromise{}
	case s.lo < during.must[0].Index:
		return during, during
	}
	return during, logPromise{during.must, without(p.may)}
}

// check returns the entries of the log, and an error if it breaks the promise.
func (p logPromise) check(w *WAL) (found []*raft.Log, err error) {
	has := func(logs []*raft.Log, l *raft.Log) bool {
		return slices.ContainsFunc(logs, func(x *raft.Log) bool { return x.Index == l.Index && x.Term == l.Term && bytes.Equal(x.Data, l.Data) })
	}
	for i, last := w.bounds(); i > 0 && i <= last; i++ {
		l := new(raft.Log)
		if err := w.GetLog(i, l); err != nil {
			return nil, err
		}
		if found = append(found, l); !has(p.may, l) {
			return nil, fmt.Errorf("entry %d of term %d was removed or never written", i, l.Term)
		}
	}
	for _, l := range p.must {
		if !has(found, l) {
			return nil, fmt.Errorf("acknowledged entry %d of term %d is lost", l.Index, l.Term)
		}
	}
	if w.lost > 0 && len(p.must) == 0 {
		return nil, fmt.Errorf("entry %d counts as damaged", w.lost)
	}
	return found, nil
}

// holds returns a check that the log opens and keeps a promise. If no call was interrupted, it has no doubt either.
func (c *crasher) holds(p logPromise, interrupted bool) func(*crashFS) {
	return func(files *crashFS) {
		w, err := openWAL(files, crashDir, smallSegment)
		c.must(err)
		_, err = p.check(w)
		if c.must(err); w.doubt != "" && !interrupted {
			c.must(errors.New(w.doubt))
		}
	}
}

// recovers is holds for a log that continues, and loses power once more at any point of that.
func (c *crasher) recovers(p logPromise) func(*crashFS) {
	return func(files *crashFS) {
		var w *WAL
		c.during(files, func() (err error) { w, err = openWAL(files, crashDir, smallSegment); return err }, c.holds(p, true))
		found, err := p.check(w)
		c.must(err)

		// raft acknowledges an entry that it finds in the log without writing it again.
		shown := logPromise{found, found}
		c.crash(files, "after the start", c.holds(shown, true))
		_, last := w.bounds()
		step := appendStep(last+1, last+1, 99, 700)
		during, after := shown.around(step)
		c.during(files, func() error { return step.apply(w) }, c.holds(during, true))
		c.crash(files, "after the next entry", c.holds(after, false))
	}
}

func TestCrash_WAL(t *testing.T) {
	c, files := newCrasher(t), newCrashFS()
	var w *WAL
	var p logPromise
	c.during(files, func() (err error) { w, err = openWAL(files, crashDir, smallSegment); return err }, c.recovers(p))
	for i, step := range logSteps {
		during, after := p.around(step)
		c.during(files, func() error { return step.apply(w) }, c.recovers(during))
		c.crash(files, fmt.Sprint("after step ", i), c.holds(after, false))
		p = after
	}
}

// A new standby has a snapshot before it has entries. Without its keys the log is then rejected as that of another disk.
func TestCrash_KeysOfAnEmptyWAL(t *testing.T) {
	files := newCrashFS()
	w, err := openWAL(files, crashDir, smallSegment)
	must(t, err)
	must(t, w.SetUint64([]byte("key"), 7))
	w, err = openWAL(files.afterPowerLoss(never, never), crashDir, smallSegment)
	must(t, err)
	if got, err := w.GetUint64([]byte("key")); got != 7 {
		t.Errorf("the key is %d, %v", got, err)
	}
}

// A crash may leave an empty segment. If the next entry does not fit into it, a larger one takes its name.
func TestCrash_EmptySegmentIsTooSmall(t *testing.T) {
	c, files := newCrasher(t), newCrashFS()
	w, err := openWAL(files, crashDir, smallSegment)
	must(t, err)
	must(t, appendStep(1, 5, 1, 700).apply(w))
	_, err = createSegment(files, crashDir, 6, smallSegment)
	must(t, err)
	w, err = openWAL(files, crashDir, smallSegment)
	must(t, err)
	large := appendStep(6, 6, 2, 2*smallSegment)
	must(t, errors.Join(large.apply(w), w.DeleteRange(1, 5)))
	c.crash(files, "after the compaction", c.holds(logPromise{large.add, large.add}, false))
}

func TestCrash_TermAndVote(t *testing.T) {
	c, files := newCrasher(t), newCrashFS()
	read := func(files *crashFS) (state, doubt string) {
		s, err := openRecord(files, crashDir+"/vote")
		c.must(err)
		term, _ := s.GetUint64([]byte(TermKey)) // zero if it is missing
		voted, _ := s.GetUint64([]byte(VoteTermKey))
		candidate, _ := s.Get([]byte(VoteKey))
		return fmt.Sprintf("term %d, vote %d %.1s", term, voted, candidate), s.Doubt
	}
	// A single allowed state means that no write was interrupted.
	holds := func(allowed ...string) func(*crashFS) {
		return func(files *crashFS) {
			got, doubt := read(files)
			// raft repeats a vote that it finds without writing it again.
			again, _ := read(files.afterPowerLoss(never, never))
			if !slices.Contains(allowed, got) || again != got || len(allowed) == 1 && doubt != "" {
				c.must(fmt.Errorf("found %q with doubt %q, and %q after another power loss; want one of %q", got, doubt, again, allowed))
			}
		}
	}
	s, err := openRecord(files, crashDir+"/vote")
	must(t, errors.Join(err, files.SyncDir(crashDir)))
	votes, previous := &OrderedVotes{StableStore: s}, ""
	for i, candidate := range []string{"a", "b", "c", "d"} {
		term := uint64(i + 1)
		state := func(term, voted uint64, candidate string) string {
			return fmt.Sprintf("term %d, vote %d %s", term, voted, candidate)
		}
		entered, voted := state(term, term-1, previous), state(term, term, candidate)
		c.during(files, func() error { return votes.SetUint64([]byte(TermKey), term) }, holds(state(term-1, term-1, previous), entered))
		c.crash(files, "after the term", holds(entered))
		c.during(files, func() error {
			long := strings.Repeat(candidate, 4*sector) // so that a slot can be torn
			return errors.Join(votes.SetUint64([]byte(VoteTermKey), term), votes.Set([]byte(VoteKey), []byte(long)))
		}, holds(entered, state(term, term-1, candidate), voted))
		c.crash(files, "after the vote", holds(voted))
		previous = candidate
	}
}

func TestCrash_SmallFiles(t *testing.T) {
	c, files := newCrasher(t), newCrashFS()
	holds := func(allowed ...[]byte) func(*crashFS) {
		return func(files *crashFS) {
			f := Folder{files, crashDir}
			got, err := f.Load("m.mark")
			c.must(errors.Join(err, f.Save("m.mark", []byte("next"))))
			next, err := f.Load("m.mark")
			c.must(err)
			if !slices.ContainsFunc(allowed, func(b []byte) bool { return bytes.Equal(b, got) && (b == nil) == (got == nil) }) || string(next) != "next" {
				c.must(fmt.Errorf("found %.10q (%d bytes), and %.10q after the next write", got, len(got), next))
			}
		}
	}
	m := &Membership{Files: Folder{files, crashDir}, Name: "m"}
	var old []byte
	for _, content := range [][]byte{bytes.Repeat([]byte("long"), sector), []byte("short")} {
		c.during(files, func() error { return m.SaveMark(content) }, holds(old, content))
		c.crash(files, "after the write", holds(content))
		old = content
	}
	c.during(files, func() error { _, err := m.TakeMark(); return err }, holds(old, nil))
	c.crash(files, "after the removal", holds(nil))
}

// Whichever operation fails, the call that needs it is not acknowledged.
func TestFailedOperation_IsReported(t *testing.T) {
	for n := 0; ; n++ {
		files, left, failed := newCrashFS(), n, ""
		files.before = func(op string) error {
			if left--; left != -1 {
				return nil
			}
			failed = op
			return syscall.ENOSPC
		}
		w, err := openWAL(files, crashDir, smallSegment)
		for i := 0; i < len(logSteps) && err == nil; i++ {
			err = logSteps[i].apply(w)
		}
		if f := (Folder{files, crashDir}); err == nil {
			err = errors.Join(f.Save("small", []byte("content")), f.Remove("small"))
		}
		switch {
		case (err == nil) != (failed == ""):
			t.Fatalf("operation %d (%s) failed, and the result is %v", n, failed, err)
		case failed == "":
			return
		case IsFull(err) && failed == "sync next.tmp": // an open segment keeps its first name
			t.Fatalf("operation %d: a failed sync of the log would be retried: %v", n, err)
		}
	}
}
