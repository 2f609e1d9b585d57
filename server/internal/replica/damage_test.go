package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// What may come of a damaged folder.
const (
	harmless = "harmless" // nothing is lost
	doubtful = "doubtful" // the server starts, and must catch up before it counts
	refused  = "refused"  // it does not start, and says what to do
	marked   = "marked"   // doubtful, which only the mark outside the folder shows
)

// folderOf is the folder of a stopped server, as files by their path in it.
type folderOf map[string][]byte

func readFolder(t *testing.T, dir string) folderOf {
	t.Helper()
	out := folderOf{}
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		rel, _ := filepath.Rel(dir, path)
		out[rel], err = os.ReadFile(path)
		return err
	}))
	return out
}

// write replaces what is in dir.
func (f folderOf) write(t *testing.T, dir string) {
	t.Helper()
	must(t, os.RemoveAll(dir))
	must(t, os.MkdirAll(dir, 0o700))
	for path, b := range f {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, path), b, 0o600))
	}
}

// clone copies the folder; the contents of files may be changed in the copy.
func (f folderOf) clone() folderOf {
	out := folderOf{}
	for path, b := range f {
		out[path] = bytes.Clone(b)
	}
	return out
}

// remove deletes a file, or a folder with all that is in it.
func (f folderOf) remove(path string) {
	for p := range f {
		if p == path || strings.HasPrefix(p, path+"/") {
			delete(f, p)
		}
	}
}

// replace takes a file or folder from another folder.
func (f folderOf) replace(path string, other folderOf) {
	f.remove(path)
	for p, b := range other {
		if p == path || strings.HasPrefix(p, path+"/") {
			f[p] = bytes.Clone(b)
		}
	}
}

// names returns the files below path, sorted.
func (f folderOf) names(path string) []string {
	var out []string
	for p := range f {
		if strings.HasPrefix(p, path+"/") {
			out = append(out, p)
		}
	}
	slices.Sort(out)
	return out
}

// segment returns the only file of the log, and where its entries end.
func (f folderOf) segment(t *testing.T) (name string, end int) {
	t.Helper()
	for _, name := range f.names(disk.WALFolder) {
		if strings.HasSuffix(name, ".wal") {
			_, _, end := storage.ScanFrames(f[name], 1, 0)
			return name, int(end)
		}
	}
	t.Fatal("the log has no file")
	return "", 0
}

// flip changes one bit of the command in the log or elsewhere in the file.
func (f folderOf) flip(t *testing.T, name, command string) {
	t.Helper()
	i := bytes.Index(f[name], []byte(command))
	if i < 0 {
		t.Fatalf("%s does not contain %q", name, command)
	}
	f[name][i] ^= 1
}

// usedServer is a lone server that has been stopped after several starts: "a" and "b" are in
// a snapshot and in the log, "c" to "e" behind it.
type usedServer struct {
	t           *testing.T
	name, store string
	dir, marks  string
	now, old    folderOf // old is the folder before the last start
	mark        folderOf
}

func newUsedServer(t *testing.T, name string) *usedServer {
	t.Helper()
	return newUsedServerOn(t, name, LogStoreWAL)
}

func newUsedServerOn(t *testing.T, name, store string) *usedServer {
	t.Helper()
	s := &usedServer{t: t, name: name, store: store, dir: replicatest.MemoryDir(t), marks: replicatest.MemoryDir(t)}
	s.run(nil, "command a")
	s.run(func(r *Replica) {
		must(t, r.raft.Snapshot().Error())
		must(t, r.ledger.Save())
	}, "command b")
	s.run(nil, "command c")
	s.old = readFolder(t, s.dir)
	s.run(nil, "command d", "command e")
	s.now, s.mark = readFolder(t, s.dir), readFolder(t, s.marks)
	return s
}

func (s *usedServer) config(log *countingHandler) Config {
	cfg := realConfig(s.t, s.dir, s.store)
	cfg.Server, cfg.Servers, cfg.MarkDir = s.name, []Peer{{Name: s.name, RaftAddr: "lk1"}}, s.marks
	cfg.Log = log.logger()
	return cfg
}

// run starts the server, waits until it is trusted, proposes commands and stops it. It
// returns what the machine held and whether the server was doubtful.
func (s *usedServer) run(then func(*Replica), commands ...string) (held []string, doubted bool) {
	s.t.Helper()
	synctest.Test(s.t, func(t *testing.T) {
		inBubble := *s
		inBubble.t = t
		held, doubted = inBubble.runNow(then, commands...)
	})
	return held, doubted
}

func (s *usedServer) runNow(then func(*Replica), commands ...string) (held []string, doubted bool) {
	s.t.Helper()
	m, log := &tape{}, &countingHandler{}
	r, err := Open(s.config(log), m)
	must(s.t, err)
	for l := range r.Leadership() {
		if l.Leading {
			break
		}
	}
	must(s.t, r.Barrier(context.Background()))
	for r.Status().Doubtful {
		time.Sleep(time.Millisecond)
	}
	for _, c := range commands {
		f, err := r.Propose([]byte(c))
		must(s.t, err)
		_, _, err = f.Wait(context.Background())
		must(s.t, err)
	}
	if then != nil {
		then(r)
	}
	must(s.t, r.Close(context.Background()))
	return m.got(), log.matching("trusted again") > 0
}

// Each kind of damage to the folder of a stopped server is harmless, leaves the server in
// doubt, or is refused with a remedy. None is answered with wrong data.
func TestDamagedFolder(t *testing.T) {
	server := newUsedServer(t, "lk1")
	good, old := server.now, server.old
	other := newUsedServer(t, "lk2").now
	segment, end := good.segment(t)
	snapshot := good.names(disk.SnapFolder)
	meta, state := snapshot[0], snapshot[1]
	all := []string{"command a", "command b", "command c", "command d", "command e"}

	for _, test := range []struct {
		what  string
		spoil func(f folderOf)
		want  string
		lost  int // commands that a lone server no longer has
	}{
		{"nothing", func(folderOf) {}, harmless, 0},
		{"identity.json gone", func(f folderOf) { f.remove(disk.IdentityFile) }, harmless, 0},
		{"identity.json empty", func(f folderOf) { f[disk.IdentityFile] = nil }, harmless, 0},
		{"identity.json cut", func(f folderOf) { f[disk.IdentityFile] = f[disk.IdentityFile][:50] }, harmless, 0},
		{"identity.json, a bit of the generation", func(f folderOf) {
			f[disk.IdentityFile][bytes.Index(f[disk.IdentityFile], []byte("generation"))+14] ^= 1
		}, harmless, 0},
		{"identity.json, old", func(f folderOf) { f.replace(disk.IdentityFile, old) }, harmless, 0},
		{"identity.json of another server", func(f folderOf) { f.replace(disk.IdentityFile, other) }, harmless, 0},
		{"peers.json gone", func(f folderOf) { f.remove(handshake.PeersFile) }, harmless, 0},
		{"peers.json empty", func(f folderOf) { f[handshake.PeersFile] = nil }, harmless, 0},
		{"peers.json full of zeros", func(f folderOf) { clear(f[handshake.PeersFile]) }, harmless, 0},
		{"lock gone", func(f folderOf) { f.remove(disk.LockFile) }, harmless, 0},
		{"lock with contents", func(f folderOf) { f[disk.LockFile] = []byte("4711") }, harmless, 0},
		{"vote gone", func(f folderOf) { f.remove(disk.VoteFile) }, doubtful, 0},
		{"vote empty", func(f folderOf) { f[disk.VoteFile] = nil }, doubtful, 0},
		{"vote full of zeros", func(f folderOf) { clear(f[disk.VoteFile]) }, doubtful, 0},
		{"vote cut in half", func(f folderOf) { f[disk.VoteFile] = f[disk.VoteFile][:len(f[disk.VoteFile])/2] }, doubtful, 0},
		{"vote, one bit", func(f folderOf) { f[disk.VoteFile][storage.RecordHeadLen+3] ^= 1 }, harmless, 0},
		{"vote, a bit of each copy", func(f folderOf) {
			for i := range storage.RecordSlots {
				f[disk.VoteFile][i*storage.RecordSlot+storage.RecordHeadLen+3] ^= 1
			}
		}, doubtful, 0},
		{"vote, old", func(f folderOf) { f.replace(disk.VoteFile, old) }, doubtful, 0},
		{"vote of another server", func(f folderOf) { f.replace(disk.VoteFile, other) }, doubtful, 0},
		{"vote and identity.json gone", func(f folderOf) { f.remove(disk.VoteFile); f.remove(disk.IdentityFile) }, refused, 0},
		{"vote and peers.json gone", func(f folderOf) { f.remove(disk.VoteFile); f.remove(handshake.PeersFile) }, doubtful, 0},
		{"log, the last 20 bytes zero", func(f folderOf) { clear(f[segment][end-20:]) }, doubtful, 1},
		{"log, the last 80 bytes zero", func(f folderOf) { clear(f[segment][end-80:]) }, doubtful, 2},
		{"log, the last entry zero", func(f folderOf) { clear(f[segment][end-int(storage.FrameSize(storage.EnvelopeLen+9)):]) }, marked, 1},
		{"log, a bit of the last entry", func(f folderOf) { f.flip(t, segment, "command e") }, doubtful, 1},
		{"log, a bit in the middle", func(f folderOf) { f.flip(t, segment, "command c") }, refused, 0},
		{"log, a bit covered by the snapshot", func(f folderOf) { f.flip(t, segment, "command a") }, harmless, 0},
		{"log, a bit behind the end", func(f folderOf) { f[segment][end+5000] ^= 1 }, doubtful, 0},
		{"log file cut", func(f folderOf) { f[segment] = f[segment][:end-20] }, doubtful, 1},
		{"log file full of zeros", func(f folderOf) { clear(f[segment]) }, doubtful, 3},
		{"log file gone", func(f folderOf) { f.remove(segment) }, doubtful, 3},
		{"log file renamed", func(f folderOf) {
			f[storage.SegmentPath(disk.WALFolder, 900)] = f[segment]
			f.remove(segment)
		}, doubtful, 3},
		{"log, keys gone", func(f folderOf) { f.remove(disk.WALFolder + "/" + storage.WalKeysFile) }, refused, 0},
		{"log, keys, one bit", func(f folderOf) { f[disk.WALFolder+"/"+storage.WalKeysFile][storage.RecordHeadLen+3] ^= 1 }, harmless, 0},
		{"log gone", func(f folderOf) { f.remove(disk.WALFolder) }, refused, 0},
		{"log, old", func(f folderOf) { f.replace(disk.WALFolder, old) }, marked, 2},
		{"log of another server", func(f folderOf) { f.replace(disk.WALFolder, other) }, refused, 0},
		{"log, a foreign file", func(f folderOf) { f[disk.WALFolder+"/1 copy.wal"] = f[segment] }, harmless, 0},
		{"snapshot, a bit of the state", func(f folderOf) { f[state][20] ^= 1 }, refused, 0},
		{"snapshot, a bit of meta.json", func(f folderOf) { f.flip(t, meta, `"Index"`) }, refused, 0},
		{"snapshot, state gone", func(f folderOf) { f.remove(state) }, refused, 0},
		{"snapshots gone, the log is whole", func(f folderOf) { f.remove(disk.SnapFolder) }, harmless, 0},
		{"snapshots and the log's beginning gone", func(f folderOf) { f.remove(disk.SnapFolder); f.flip(t, segment, "command a") }, refused, 0},
		{"snapshot that was not finished", func(f folderOf) { f[disk.SnapFolder+"/9-99-999.tmp/state.bin"] = []byte("half") }, harmless, 0},
		{"a file of the disk's own", func(f folderOf) { f["lost+found/x"] = nil }, harmless, 0},
		{"all old", func(f folderOf) { clear(f); f.replace(".", old) }, marked, 2},
	} {
		t.Run(test.what, func(t *testing.T) {
			f := good.clone()
			if test.what == "all old" {
				f = old.clone()
			} else {
				test.spoil(f)
			}
			server := *server
			server.t = t
			f.write(t, server.dir)
			server.mark.write(t, server.marks)

			if test.want == refused {
				_, err := Open(server.config(&countingHandler{}), &tape{})
				if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "move the directory away") {
					t.Fatalf("opened with %v", err)
				}
				return
			}
			held, doubted := server.run(nil)
			if want := all[:len(all)-test.lost]; !slices.Equal(held, want) {
				t.Errorf("the machine holds %q, want %q", held, want)
			}
			if doubted != (test.want != harmless) {
				t.Errorf("doubtful: %v, want %s", doubted, test.want)
			}

			// It was made good: the next start finds nothing.
			if _, doubted := server.run(nil); doubted {
				t.Error("the next start is doubtful too")
			}
		})
	}
}

// A process that ends while it takes over a snapshot from another server leaves a log that
// ends before it. The server goes on from the snapshot.
func TestOldLogBehindSnapshotIsDropped(t *testing.T) {
	s := newUsedServer(t, "lk1")
	s.run(func(r *Replica) { must(t, r.raft.Snapshot().Error()) })
	f := readFolder(t, s.dir)
	f.replace(disk.WALFolder, s.old)
	f.write(t, s.dir)
	held, doubted := s.run(nil, "command f")
	if got := fmt.Sprint(held); got != "[command a command b command c command d command e command f]" || !doubted {
		t.Errorf("the machine holds %s, doubtful: %v", got, doubted)
	}
}

// A damaged bolt file is refused with a remedy. bbolt itself ends the process when it opens one.
func TestDamagedFolder_bolt(t *testing.T) {
	dir := replicatest.MemoryDir(t)
	var commands []string
	for i := range 100 {
		commands = append(commands, fmt.Sprint("command ", i))
	}
	write(t, realConfig(t, dir, LogStoreBolt), commands...)
	good := readFolder(t, dir)

	for what, spoil := range map[string]func(b []byte) []byte{
		"empty":             func([]byte) []byte { return nil },
		"full of zeros":     func(b []byte) []byte { clear(b); return b },
		"cut in half":       func(b []byte) []byte { return b[:len(b)/2] },
		"cut to two pages":  func(b []byte) []byte { return b[:2*os.Getpagesize()] },
		"all pages damaged": func(b []byte) []byte { damagePages(b[2*os.Getpagesize():]); return b },
	} {
		t.Run(what, func(t *testing.T) {
			f := good.clone()
			f[storage.BoltLogFile] = spoil(f[storage.BoltLogFile])
			f.write(t, dir)
			if _, err := Open(realConfig(t, dir, LogStoreBolt), &tape{}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "move the directory away") {
				t.Errorf("opened with %v", err)
			}
		})
	}
}

// damagePages changes the type of each page.
func damagePages(b []byte) {
	for i := 8; i < len(b); i += os.Getpagesize() {
		b[i] ^= 0xff
	}
}

// The counterpart of TestDamagedFolder for the log itself.
func TestDamagedFolder_boltEntries(t *testing.T) {
	server := newUsedServerOn(t, "lk1", LogStoreBolt)
	other := newUsedServerOn(t, "lk2", LogStoreBolt).now
	flip := func(text string) func(f folderOf) { // old pages have copies
		return func(f folderOf) {
			f[storage.BoltLogFile] = bytes.ReplaceAll(f[storage.BoltLogFile], []byte(text), append([]byte{text[0] ^ 1}, text[1:]...))
		}
	}
	all := []string{"command a", "command b", "command c", "command d", "command e"}
	for what, test := range map[string]struct {
		spoil func(f folderOf)
		want  string
		lost  int
	}{
		"nothing":                       {func(folderOf) {}, harmless, 0},
		"a bit covered by the snapshot": {flip("command a"), harmless, 0},
		"a bit in the middle":           {flip("command c"), refused, 0},
		"a bit of the last entry":       {flip("command e"), refused, 0},
		"a bit of the list of servers":  {flip("Suffrage"), harmless, 0},
		"the name of the bucket":        {flip(storage.BoltEntries), refused, 0},
		"the newest meta page":          {func(f folderOf) { spoilNewestMeta(t, f[storage.BoltLogFile]) }, doubtful, 1},
		"gone":                          {func(f folderOf) { f.remove(storage.BoltLogFile) }, refused, 0},
		"old":                           {func(f folderOf) { f.replace(storage.BoltLogFile, server.old) }, marked, 2},
		"of another server":             {func(f folderOf) { f.replace(storage.BoltLogFile, other) }, refused, 0},
	} {
		t.Run(what, func(t *testing.T) {
			f, server := server.now.clone(), *server
			server.t = t
			test.spoil(f)
			f.write(t, server.dir)
			server.mark.write(t, server.marks)
			if test.want == refused {
				if _, err := Open(server.config(&countingHandler{}), &tape{}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "move the directory away") {
					t.Fatalf("opened with %v", err)
				}
				return
			}
			if held, doubted := server.run(nil); !slices.Equal(held, all[:len(all)-test.lost]) || doubted != (test.want != harmless) {
				t.Errorf("the machine holds %q, doubtful: %v", held, doubted)
			}
			server.run(func(r *Replica) {
				// Any entry may be sent to a standby.
				first, err := r.disk.Log.FirstIndex()
				for i := first; i <= r.raft.LastIndex() && err == nil; i++ {
					var l raft.Log
					err = errors.Join(r.disk.Log.GetLog(i, &l), storage.CheckEntry(&l))
				}
				if err != nil || len(r.disk.Doubts) > 0 {
					t.Errorf("at the next start: %v, doubts %q", err, r.disk.Doubts)
				}
			})
		})
	}
}

func spoilNewestMeta(t *testing.T, file []byte) {
	t.Helper()
	transaction := func(page int) []byte { return file[page*os.Getpagesize()+storage.BoltPageHead+48:] }
	newest := transaction(0)
	if other := transaction(1); binary.NativeEndian.Uint64(other) > binary.NativeEndian.Uint64(newest) {
		newest = other
	}
	newest[8] ^= 1 // the checksum
}
