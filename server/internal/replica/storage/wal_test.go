//go:build e2e

package storage

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/replicatest"
)

// smallSegment makes the log use many files.
const smallSegment = 4096

// walModel is a log and what it should hold.
type walModel struct {
	t    *testing.T
	dir  string
	w    *WAL
	rnd  *rand.Rand
	want map[uint64]raft.Log
	last uint64
	term uint64
}

func seeds(first uint64, n int) (all []uint64) {
	for i := range uint64(n) {
		all = append(all, first+i)
	}
	return all
}

func newWALModel(t *testing.T, seed uint64) *walModel {
	m := &walModel{t: t, dir: replicatest.MemoryDir(t), rnd: replicatest.Rand(t, seed, 1), want: map[uint64]raft.Log{}}
	m.open()
	return m
}

func (m *walModel) open() {
	m.t.Helper()
	w, err := OpenWAL(m.dir, smallSegment)
	must(m.t, err)
	if w.lost != 0 || w.doubt != "" {
		m.t.Fatalf("after a normal end: lost %d, doubt %q", w.lost, w.doubt)
	}
	m.w = w
}

// batch returns the next entries, some larger than a segment.
func (m *walModel) batch() []*raft.Log {
	m.term += m.rnd.Uint64N(2)
	next := m.last + 1
	if _, last := m.w.bounds(); last == 0 {
		next += m.rnd.Uint64N(100) // as after a snapshot from another server
	}
	var logs []*raft.Log
	for i := range 1 + m.rnd.Uint64N(8) {
		size := m.rnd.IntN(600)
		if m.rnd.IntN(20) == 0 {
			size = m.rnd.IntN(2 * smallSegment)
		}
		data := make([]byte, size)
		for k := range data {
			data[k] = byte(m.rnd.Uint32())
		}
		logs = append(logs, &raft.Log{Index: next + i, Term: m.term, Type: raft.LogType(m.rnd.IntN(2)), Data: data})
	}
	return logs
}

func (m *walModel) store(logs []*raft.Log) {
	m.t.Helper()
	must(m.t, m.w.StoreLogs(logs))
	for _, l := range logs {
		m.want[l.Index], m.last = *l, l.Index
	}
}

// deleteRange removes the beginning, the end or all of the log.
func (m *walModel) deleteRange() {
	m.t.Helper()
	first, last := m.w.bounds()
	if last == 0 {
		return
	}
	lo, hi := first, last
	at := first + m.rnd.Uint64N(hi-first+1)
	switch m.rnd.IntN(5) {
	case 0, 1:
		hi = at
	case 2, 3:
		lo = at
	}
	must(m.t, m.w.DeleteRange(lo, hi))
	maps.DeleteFunc(m.want, func(i uint64, _ raft.Log) bool { return lo <= i && i <= hi })
	if hi == last && lo > first {
		m.last = lo - 1
	}
}

// checkWAL compares the log with want, which may lack a beginning that the log still has.
func checkWAL(t *testing.T, w *WAL, want map[uint64]raft.Log) {
	t.Helper()
	for i, l := range want {
		var got raft.Log
		if err := w.GetLog(i, &got); err != nil || got.Index != i || got.Term != l.Term || got.Type != l.Type || !bytes.Equal(got.Data, l.Data) {
			t.Fatalf("entry %d reads %v, %v", i, got, err)
		}
	}
	_, last := w.bounds()
	if len(want) > 0 && last != slices.Max(slices.Collect(maps.Keys(want))) {
		t.Fatalf("the log ends at %d, want %d", last, slices.Max(slices.Collect(maps.Keys(want))))
	}
}

func TestWAL_HoldsWhatWasStored(t *testing.T) {
	for _, seed := range seeds(proctest.FirstSeed(t, 0), proctest.Size(5, 20)) {
		m := newWALModel(t, seed)
		for range 100 {
			switch m.rnd.IntN(6) {
			case 0:
				m.deleteRange()
			case 1:
				must(t, m.w.Close())
				m.open()
			default:
				m.store(m.batch())
			}
			checkWAL(t, m.w, m.want)
		}
		must(t, m.w.Close())
	}
}

// files returns the contents of all files in a folder.
func files(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		out[e.Name()], err = os.ReadFile(filepath.Join(dir, e.Name()))
		must(t, err)
	}
	return out
}

// torn returns what a power cut may leave of a file while new is written over old.
func (m *walModel) torn(old, new []byte) []byte {
	const sector = 512
	out := bytes.Clone(new)
	for i := 0; i < len(new); i += sector {
		if m.rnd.IntN(2) == 0 {
			clear(out[i:min(i+sector, len(out))])
			copy(out[i:min(i+sector, len(out))], old[min(i, len(old)):])
		}
	}
	return out
}

// reopen writes a folder and opens the log in it.
func reopen(t *testing.T, contents map[string][]byte) *WAL {
	t.Helper()
	dir := replicatest.MemoryDir(t)
	for name, b := range contents {
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	w, err := OpenWAL(dir, smallSegment)
	must(t, err)
	return w
}

// A power cut while entries are written loses no older entry, and is not taken for damage
// to them.
func TestWAL_PowerCutWhileWriting(t *testing.T) {
	for _, seed := range seeds(proctest.FirstSeed(t, 0), proctest.Size(3, 30)) {
		m := newWALModel(t, seed)
		for range 30 {
			before, held := files(t, m.dir), maps.Clone(m.want)
			m.store(m.batch())
			after := files(t, m.dir)

			// The files are written one after the other. One of them is torn.
			var changed []string
			for name := range after {
				if !bytes.Equal(before[name], after[name]) {
					changed = append(changed, name)
				}
			}
			slices.Sort(changed)
			at := m.rnd.IntN(len(changed))
			cut := maps.Clone(before)
			for _, name := range changed[:at] {
				cut[name] = after[name]
			}
			empty := make([]byte, len(after[changed[at]]))
			copy(empty, before[changed[at]])
			cut[changed[at]] = m.torn(empty, after[changed[at]])

			w := reopen(t, cut)
			if w.lost != 0 {
				t.Fatalf("seed %d: entry %d counts as lost", seed, w.lost)
			}
			for i := range held {
				var l raft.Log
				must(t, w.GetLog(i, &l))
			}
			_, last := w.bounds()
			for i := range m.want {
				if i > last {
					continue
				}
				var l raft.Log
				if err := w.GetLog(i, &l); err != nil || !bytes.Equal(l.Data, m.want[i].Data) {
					t.Fatalf("seed %d: entry %d reads %v, %v", seed, i, l, err)
				}
			}

			// It goes on from there, and nothing of the torn write comes back.
			if last > 0 {
				must(t, w.StoreLog(&raft.Log{Index: last + 1, Term: 99}))
				must(t, w.Close())
				w, err := OpenWAL(w.dir, smallSegment)
				must(t, err)
				if _, end := w.bounds(); end != last+1 || w.lost != 0 || w.doubt != "" {
					t.Fatalf("seed %d: then the log ends at %d, lost %d, doubt %q; want %d", seed, end, w.lost, w.doubt, last+1)
				}
				must(t, w.Close())
				continue
			}
			must(t, w.Close())
		}
		must(t, m.w.Close())
	}
}

// A power cut while the end of the log is removed leaves the log without that end.
func TestWAL_PowerCutWhileCutting(t *testing.T) {
	for _, seed := range seeds(proctest.FirstSeed(t, 0), proctest.Size(8, 50)) {
		m := newWALModel(t, seed)
		for range 12 {
			m.store(m.batch())
		}
		before := files(t, m.dir)
		first, last := m.w.bounds()
		lo := first + 1 + m.rnd.Uint64N(last-first)
		must(t, m.w.SetCut(lo))
		marked := files(t, m.dir)
		must(t, m.w.DeleteRange(lo, last))
		after := files(t, m.dir)
		must(t, m.w.Close())
		maps.DeleteFunc(m.want, func(i uint64, _ raft.Log) bool { return i >= lo })

		for range 10 {
			cut := map[string][]byte{}
			for name, old := range before {
				switch now, ok := after[name]; {
				case name == WalKeysFile:
					cut[name] = marked[name]
				case ok:
					cut[name] = m.torn(old, now)
				case m.rnd.IntN(2) == 0:
					cut[name] = old
				}
			}
			w := reopen(t, cut)
			if w.lost != 0 || w.doubt != "" {
				t.Fatalf("seed %d: lost %d, doubt %q", seed, w.lost, w.doubt)
			}
			checkWAL(t, w, m.want)
			must(t, w.Close())
		}
	}
}

// Damage to an entry that was confirmed is found, wherever it is. Only at the very end it
// looks like an interrupted write, which is a doubt.
func TestWAL_DamageIsFound(t *testing.T) {
	m := newWALModel(t, proctest.FirstSeed(t, 1))
	for range 20 {
		m.store(m.batch())
	}
	must(t, m.w.Close())
	good := files(t, m.dir)

	for range proctest.Size(100, 300) {
		index := 1 + m.rnd.Uint64N(m.last)
		l, ok := m.want[index]
		if !ok {
			continue
		}
		name, at := "", -1
		for n, b := range good {
			if i := bytes.Index(b, appendFrame(nil, &l, 0)[FrameHead:]); n != WalKeysFile && i >= 0 && len(l.Data) > 16 {
				name, at = n, i
			}
		}
		if at < 0 {
			continue
		}
		bad := maps.Clone(good)
		bad[name] = bytes.Clone(good[name])
		bad[name][at-FrameHead+m.rnd.IntN(FrameHead+len(l.Data))] ^= 1 << m.rnd.IntN(8)
		w := reopen(t, bad)
		if _, last := w.bounds(); w.lost < index && w.doubt == "" || last >= index && w.lost < index {
			t.Errorf("entry %d of %d in %s damaged: lost %d, doubt %q", index, m.last, name, w.lost, w.doubt)
		}
		must(t, w.Close())
	}
}

// Where the disk is full the log stays as it was, and goes on when there is room.
func TestWAL_FullDisk(t *testing.T) {
	m := newWALModel(t, 3)
	for range 10 {
		m.store(m.batch())
	}
	next := filepath.Join(m.dir, "next.tmp")
	must(t, os.MkdirAll(filepath.Join(next, "in the way"), 0o700))
	logs := m.batch()
	for i := range uint64(20) {
		logs = append(logs, &raft.Log{Index: logs[len(logs)-1].Index + 1, Term: m.term, Data: make([]byte, 500+i)})
	}
	if err := m.w.StoreLogs(logs); err == nil {
		t.Fatal("stored without room")
	}
	checkWAL(t, m.w, m.want)
	must(t, m.w.DeleteRange(m.last, m.last)) // needs no room
	delete(m.want, m.last)
	m.last--
	checkWAL(t, m.w, m.want)
	must(t, os.RemoveAll(next))
	logs[0].Index = m.last + 1
	m.store(logs[:1])
	must(t, m.w.Close())
	m.open()
	checkWAL(t, m.w, m.want)
	must(t, m.w.Close())
}

// TestWAL_SizeWhileWriting: the replica asks for the size of the log while raft writes to it.
func TestWAL_SizeWhileWriting(t *testing.T) {
	m := newWALModel(t, 5)
	stop := make(chan struct{})
	var asking sync.WaitGroup
	asking.Go(func() {
		for size := int64(0); ; {
			now := m.w.SizeBehind(0)
			if now < size {
				t.Errorf("the log shrinks from %d to %d bytes", size, now)
			}
			size = now
			select {
			case <-stop:
				return
			default:
				runtime.Gosched()
			}
		}
	})
	for range 50 {
		m.store(m.batch())
		runtime.Gosched()
	}
	close(stop)
	asking.Wait()
	must(t, m.w.Close())
}

func FuzzSegment(f *testing.F) {
	var b []byte
	for i := range uint64(4) {
		b = appendFrame(b, &raft.Log{Index: 7 + i, Term: 3, Data: fmt.Append(nil, "entry ", i)}, int(i%2))
	}
	f.Add(b, uint64(7), uint64(0))
	f.Add(b[8:], uint64(7), uint64(9))
	f.Add(append(bytes.Repeat([]byte{0}, 64), b...), uint64(1), uint64(0))
	f.Fuzz(func(t *testing.T, b []byte, first, cut uint64) {
		proctest.Bound(t, len(b))
		start, places, end := ScanFrames(b, first, cut)
		if start < first || end > int64(len(b)) {
			t.Fatalf("start %d, end %d", start, end)
		}
		for i, p := range places {
			var l raft.Log
			if _, _, ok := decodeFrame(b[p.at:], &l); !ok || l.Index != start+uint64(i) {
				t.Fatalf("entry %d is not at its place", start+uint64(i))
			}
		}
	})
}

// Each election may remove the end of a server's log. That must not cost a file each time.
func TestElectionsDoNotFillTheDisk(t *testing.T) {
	dir := replicatest.MemoryDir(t)
	w, err := OpenWAL(dir, SegmentSize)
	must(t, err)
	last := uint64(0)
	for term := range uint64(100) {
		for range 3 {
			last++
			must(t, w.StoreLog(&raft.Log{Index: last, Term: term, Data: make([]byte, 200)}))
		}
		must(t, w.DeleteRange(last, last))
		last--
	}
	if n := replicatest.FolderSize(t, dir); n > SegmentSize+1<<20 {
		t.Errorf("after 100 elections the log takes %d MiB", n>>20)
	}
	must(t, w.Close())
}
