package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// contractDisk is a server's stores of one kind, opened as Open does it.
type contractDisk struct {
	*disk.Disk
	t   *testing.T
	cfg Config
}

func newContractDisk(t *testing.T, store string) *contractDisk {
	t.Helper()
	cfg := Config{Memory: NewMemory()}
	if store != inMemory {
		cfg = Config{Dir: replicatest.MemoryDir(t), LogStore: store, MinFree: 1, hooks: hooks{segmentSize: 4 << 10}}
	}
	d := &contractDisk{t: t, cfg: cfg.withDefaults()}
	d.reopen()
	t.Cleanup(func() { must(t, d.Close()) })
	return d
}

func (d *contractDisk) reopen() {
	d.t.Helper()
	if d.Disk != nil {
		must(d.t, d.Close())
	}
	var err error
	d.Disk, err = disk.Open(d.cfg.forDisk(), link.NewRaftLogger(slog.New(slog.DiscardHandler)))
	must(d.t, err)
}

// holds checks that the log has exactly these entries.
func (d *contractDisk) holds(want []*raft.Log) {
	d.t.Helper()
	var wantFirst, wantLast uint64
	if len(want) > 0 {
		wantFirst, wantLast = want[0].Index, want[len(want)-1].Index
	}
	first, err1 := d.Log.FirstIndex()
	last, err2 := d.Log.LastIndex()
	if err := errors.Join(err1, err2); err != nil || first != wantFirst || last != wantLast {
		d.t.Fatalf("the log has entries %d to %d (%v), want %d to %d", first, last, err, wantFirst, wantLast)
	}
	for _, w := range want {
		var l raft.Log
		if err := d.Log.GetLog(w.Index, &l); err != nil || l.Index != w.Index || l.Term != w.Term || l.Type != w.Type || !bytes.Equal(l.Data, w.Data) {
			d.t.Fatalf("entry %d is %+v (%v), want %+v", w.Index, l, err, *w)
		}
	}
	// raft compares this error with ==.
	for _, absent := range []uint64{0, max(first, 1) - 1, last + 1} {
		if err := d.Log.GetLog(absent, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) || errors.Unwrap(err) != nil {
			d.t.Fatalf("entry %d, outside %d to %d: %v", absent, first, last, err)
		}
	}
}

// raft chooses its code paths by the optional interfaces of the store that it is handed.
func TestContract_OptionalInterfaces(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		marked := &election.MarkedLog{Log: &guard.Log{Inner: d.Log}}
		cached, err := raft.NewLogCache(logCache, marked)
		must(t, err)
		for _, log := range []raft.LogStore{d.Log, marked, cached} {
			if m, ok := log.(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
				t.Errorf("%T is not monotonic", log)
			}
		}
	})
}

func TestContract_Log(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		must(t, d.Stable.SetUint64([]byte(storage.TermKey), 1)) // a used disk without a term is doubtful
		d.holds(nil)
		must(t, d.Log.DeleteRange(0, 10))
		must(t, d.Log.StoreLogs(nil))
		want := replicatest.Entries(7, 3000, 1) // an empty log begins anywhere
		must(t, d.Log.StoreLog(want[0]))
		must(t, d.Log.StoreLogs(want[1:]))
		d.holds(want)

		for what, err := range map[string]error{
			"a gap":                 d.Log.StoreLogs(replicatest.Entries(3002, 3003, 1)),
			"a gap within a write":  d.Log.StoreLogs(slices.Delete(replicatest.Entries(3001, 3003, 1), 1, 2)),
			"an overwrite":          d.Log.StoreLog(replicatest.Entries(3000, 3000, 2)[0]),
			"an entry in front":     d.Log.StoreLog(replicatest.Entries(6, 6, 1)[0]),
			"extensions":            d.Log.StoreLog(&raft.Log{Index: 3001, Term: 1, Extensions: []byte("x")}),
			"removal in the middle": d.Log.DeleteRange(8, 2999),
		} {
			if err == nil {
				t.Errorf("accepted: %s", what)
			}
		}
		for _, nothing := range [][2]uint64{{0, 6}, {3001, 4000}, {20, 10}} {
			must(t, d.Log.DeleteRange(nothing[0], nothing[1]))
		}
		d.holds(want)

		// As after a snapshot from the leader, which may be of any index.
		for _, next := range []uint64{50_000, 20} {
			must(t, d.Log.DeleteRange(want[0].Index, want[len(want)-1].Index))
			d.holds(nil)
			d.reopen()
			d.holds(nil)
			want = replicatest.Entries(next, next+5, 2)
			must(t, d.Log.StoreLogs(want))
			d.reopen()
			d.holds(want)
		}
		if len(d.Doubts) > 0 || d.Lost > 0 {
			t.Errorf("doubts %q, entry %d lost", d.Doubts, d.Lost)
		}
	})
}

func TestContract_LogSharesNoMemory(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		written := replicatest.Entries(1, 1, 1)
		must(t, d.Log.StoreLogs(written))
		var read raft.Log
		must(t, d.Log.GetLog(1, &read))
		clear(written[0].Data)
		clear(read.Data)
		d.holds(replicatest.Entries(1, 1, 1))
	})
}

// All stores give the results of a slice, for the calls that raft makes.
func TestContract_LogRandom(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d, rnd := newContractDisk(t, store), replicatest.Rand(t, proctest.FirstSeed(t, 1), 1)
		var all []*raft.Log // with those that compaction has removed
		compacted := 0
		for term := uint64(1); term <= proctest.Size[uint64](80, 300); term++ {
			live := all[compacted:]
			switch op := rnd.IntN(8); {
			case len(live) == 0:
				from := 1 + rnd.Uint64N(1000)
				all, compacted = replicatest.Entries(from, from+rnd.Uint64N(50), term), 0
				must(t, d.Log.StoreLogs(all))
			case op < 4:
				from := live[len(live)-1].Index + 1
				more := replicatest.Entries(from, from+rnd.Uint64N(100), term)
				must(t, d.Log.StoreLogs(more))
				all = append(all, more...)
			case op < 5:
				n := rnd.IntN(len(live))
				must(t, d.Log.DeleteRange(live[n].Index, live[len(live)-1].Index))
				all = all[:compacted+n]
			case op < 7:
				n := rnd.IntN(len(live))
				must(t, d.Log.DeleteRange(live[0].Index, live[n].Index))
				compacted += n + 1
			default:
				// A store may bring compacted entries back, unchanged.
				d.reopen()
				first, err := d.Log.FirstIndex()
				must(t, err)
				compacted = min(compacted, int(first-all[0].Index))
			}
			d.holds(all[compacted:])
		}
	})
}

func TestContract_Stable(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		for name, keys := range map[string]func() raft.StableStore{
			"term and vote":   func() raft.StableStore { return d.Stable },
			"keys of the log": func() raft.StableStore { return d.Log },
		} {
			// raft compares the text of this error.
			_, err1 := keys().Get([]byte("text"))
			n, err2 := keys().GetUint64([]byte("number"))
			if fmt.Sprint(err1) != "not found" || fmt.Sprint(err2) != "not found" || n != 0 {
				t.Errorf("%s: keys that were never set: %v; %d, %v", name, err1, n, err2)
			}

			value := []byte(name)
			must(t, errors.Join(keys().Set([]byte("text"), []byte("old")), keys().Set([]byte("text"), value)))
			must(t, errors.Join(keys().SetUint64([]byte("number"), 1), keys().SetUint64([]byte("number"), 1<<63)))
			must(t, keys().SetUint64([]byte("zero"), 0))
			clear(value)
			must(t, errors.Join(d.Log.StoreLogs(replicatest.Entries(1, 3, 1)), d.Log.DeleteRange(1, 3)))
			for range 2 {
				text, err1 := keys().Get([]byte("text"))
				n, err2 := keys().GetUint64([]byte("number"))
				zero, err3 := keys().GetUint64([]byte("zero"))
				if err := errors.Join(err1, err2, err3); err != nil || string(text) != name || n != 1<<63 || zero != 0 {
					t.Errorf("%s: read %q, %d and %d: %v", name, text, n, zero, err)
				}
				clear(text)
				d.reopen()
			}
		}

		// Term and vote share one record with the copies of the small files.
		must(t, d.Stable.Set([]byte("file"), make([]byte, storage.RecordSlot/2)))
		if d.Stable.Set([]byte("file"), make([]byte, storage.RecordSlot)) == nil {
			t.Error("accepted more than a record holds")
		}
		if kept, err := d.Stable.Get([]byte("file")); err != nil || len(kept) != storage.RecordSlot/2 {
			t.Errorf("after a rejected write the value has %d bytes: %v", len(kept), err)
		}
	})
}

func TestContract_Snapshots(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		servers := raft.Configuration{Servers: []raft.Server{voter("lk1"), voter("lk2")}}
		_, transport := raft.NewInmemTransport("lk1")
		begin := func(term, index uint64) raft.SnapshotSink {
			time.Sleep(time.Millisecond) // names contain the time
			sink, err := d.Snaps.Create(raft.SnapshotVersionMax, index, term, servers, 3, transport)
			must(t, err)
			_, err = fmt.Fprint(sink, "state ", term, index)
			must(t, err)
			return sink
		}
		holds := func(want ...storage.Position) {
			t.Helper()
			list, err1 := d.Snaps.List()
			names, err2 := d.Names()
			if err := errors.Join(err1, err2); err != nil || len(list) != len(want) || len(names) != len(want) {
				t.Fatalf("%d snapshots listed, names %q (%v), want %v", len(list), names, err, want)
			}
			for i, w := range want {
				meta, file, err := d.Snaps.Open(list[i].ID)
				must(t, err)
				data, err := io.ReadAll(file)
				must(t, errors.Join(err, file.Close()))
				term, index, _, err := storage.ParseSnapshotName(meta.ID)
				must(t, err)
				if (storage.Position{Term: meta.Term, Index: meta.Index}) != w || (storage.Position{Term: term, Index: index}) != w || string(data) != fmt.Sprint("state ", w.Term, w.Index) ||
					meta.Size != int64(len(data)) || meta.ConfigurationIndex != 3 || !slices.Equal(meta.Configuration.Servers, servers.Servers) {
					t.Errorf("snapshot %d is %+v with %q, want %v", i, *meta, data, w)
				}
			}
		}

		holds()
		if _, _, err := d.Snaps.Open("1-1-1"); err == nil {
			t.Error("opened a snapshot that does not exist")
		}
		if _, err := d.Snaps.Create(0, 1, 1, servers, 1, transport); err == nil {
			t.Error("accepted version 0")
		}
		canceled, first := begin(1, 5), begin(1, 900)
		holds()
		must(t, errors.Join(canceled.Cancel(), first.Close()))
		holds(storage.Position{Term: 1, Index: 900})

		// The term comes before the index, and the two newest ones are kept.
		must(t, begin(2, 10).Close())
		holds(storage.Position{Term: 2, Index: 10}, storage.Position{Term: 1, Index: 900})
		newest := begin(2, 100)
		must(t, newest.Close())
		d.reopen()
		holds(storage.Position{Term: 2, Index: 100}, storage.Position{Term: 2, Index: 10})

		must(t, d.Drop(newest.ID()))
		if d.Drop(newest.ID()) == nil {
			t.Error("dropped a snapshot twice")
		}
		d.reopen()
		holds(storage.Position{Term: 2, Index: 10})
	})
}

func TestContract_OneProcessAtATime(t *testing.T) {
	onEachStore(t, func(t *testing.T, store string) {
		d := newContractDisk(t, store)
		if _, err := disk.Open(d.cfg.forDisk(), link.NewRaftLogger(slog.New(slog.DiscardHandler))); !errors.Is(err, ErrLocked) {
			t.Errorf("opened twice: %v", err)
		}
		d.reopen()
	})
}
