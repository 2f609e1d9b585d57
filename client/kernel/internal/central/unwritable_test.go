//go:build e2e

package central

import (
	"log/slog"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// These tests are about a file of notes that cannot be written, as in a full file system.

// shortFile returns a file that rejects the notes from a number on.
func shortFile(t *testing.T, rejected uint32) *os.File {
	t.Helper()
	fd, err := unix.MemfdCreate("notes", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fd), "notes")
	t.Cleanup(func() { _ = file.Close() })
	if err := file.Truncate(int64(rejected)); err != nil {
		t.Fatal(err)
	}
	if _, err := unix.FcntlInt(file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_GROW); err != nil {
		t.Fatal(err)
	}
	return file
}

// useFile replaces the file of notes until restore is called. nil rejects all writes.
func (k *kernel) useFile(file *os.File) (restore func()) {
	var before *os.File
	k.inSpace(func(s *Space) { before, s.present.file = s.present.file, file })
	return func() { k.inSpace(func(s *Space) { s.present.file = before }) }
}

// onWrite is a writer that only calls itself.
type onWrite func()

func (f onWrite) Write(b []byte) (int, error) { f(); return len(b), nil }

// failNextNote rejects writes until one has been logged as failed. The caller holds mu.
func (s *Space) failNextNote() {
	file, log := s.present.file, s.log
	repair := onWrite(func() { s.present.file, s.log = file, log })
	s.present.file, s.log = nil, slog.New(slog.NewTextHandler(repair, nil))
}

// watchedServers calls functions, which may be nil, with the mu of the space.
type watchedServers struct {
	Locks
	onReport func(locks.InodeLock)
	// onTerm precedes the note of a lock in PW or EX.
	onTerm func()
}

func (w watchedServers) Report(x locks.InodeLock, done func(error)) *client.Lock {
	if w.onReport != nil {
		w.onReport(x)
	}
	return w.Locks.Report(x, done)
}

func (w watchedServers) Term() uint64 {
	if w.onTerm != nil {
		w.onTerm()
	}
	return w.Locks.Term()
}

// A process can be killed after either byte, and the next one must still find the delegation.
func TestStore_FailedWriteLeavesANote(t *testing.T) {
	held, returning := rangestate.Note{Held: rangestate.Exclusive}, rangestate.Note{Returning: rangestate.Exclusive}
	for name, c := range map[string]struct {
		number           uint32
		from, to, stored rangestate.Note
	}{
		"return begins": {0, held, returning, rangestate.Note{Held: rangestate.Exclusive, Returning: rangestate.Exclusive}},
		"change ends":   {0, returning, held, returning},
		// With this number the offsets wrap around, so that the file rejects the other byte.
		"return is not noted": {ranges.InodeRanges, held, returning, held},
	} {
		d, file := &delegation{number: c.number, noted: c.from}, present{file: shortFile(t, firstReturning+ranges.InodeRanges)}
		if err := d.store(file, c.to); err == nil || d.noted != c.stored {
			t.Errorf("%s: stored %+v, want %+v and an error: %v", name, d.noted, c.stored, err)
		}
	}
}

func TestUnwritable_NoDelegationWithoutItsNote(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		restore := a.useFile(shortFile(t, firstDelegation))
		a.hold(nameOfInode(1, 1))
		a.wantLocal(0)
		if counts, _ := tableOf(c); counts.Locks != 1 {
			t.Errorf("the servers have %d locks, want the inode's alone", counts.Locks)
		}
		restore()
		a.hold(nameOfInode(1, 2))
		a.wantLocal(1)
	})
}

func TestUnwritable_NoReportBeforeItsLockCanBeNoted(t *testing.T) {
	const number = firstDelegation + 1 // the file takes both notes of the delegation, but not that of this lock
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := &lkb{kernel: a, id: number, name: nameOfInode(1, 1), granted: none, held: none, requested: client.EX}
		a.inOneWrite(func() {
			a.locks[x.id] = x
			x.request(request)
		})
		a.wantCounts(1, 1)
		restore := a.useFile(shortFile(t, number))
		y := b.lock(nameOfInode(1, 2), client.EX, 0)
		y.wantNoResult()
		a.wantLocal(1)
		restore()
		y.want(granted, client.EX)
		a.wantLocal(0)
	})
}

// Without the delegation, the next process would reject the kernel's lock as one that it does not know.
func TestUnwritable_DelegationStaysForAnUnnotedReport(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.hold(nameOfInode(1, 1))
		a.inSpace(func(s *Space) { s.locks = watchedServers{Locks: s.locks, onTerm: s.failNextNote} })
		y := b.lock(nameOfInode(1, 2), client.EX, 0)
		y.wantNoResult()
		a.withoutDaemon(func() {})
		y.want(granted, client.EX)
		b.lock(x.name, client.PR, flagNoQueue).want(notGranted, none)
	})
}

// The next process would not treat a lock as local whose note has stayed.
func TestUnwritable_TakenLocksAreReportedAgain(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		read, _ := excludedInodes(a, b)
		delayRequests(c, commit)
		read.convert(client.EX, 0)
		a.awaitPhase(rangestate.Settling)
		reported := map[string]client.Mode{}
		a.inSpace(func(s *Space) {
			s.locks = watchedServers{Locks: s.locks, onReport: func(x locks.InodeLock) { reported[x.Name] = client.Mode(x.Mode) }}
			s.failNextNote()
		})
		read.want(granted, client.EX)
		a.wantLocal(0)
		a.inSpace(func(*Space) {
			if got := reported[read.name]; got != client.PR {
				t.Errorf("reported in %v, want the mode before the conversion", got)
			}
		})
	})
}

// If each of them started the others again, the time would double with each request.
func TestUnwritable_ManyRequestsWaitWhileLost(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		a.hold(nameOfInode(1, 0))
		var lost <-chan struct{}
		a.inSpace(func(s *Space) { lost = s.locks.(interface{ Node() *client.Node }).Node().Lost() })
		var idle []*lkb
		for inode := range uint64(40) {
			idle = append(idle, a.holdIn(nameOfInode(1, 1+inode), client.NL))
		}
		for _, server := range c.Config.Lock.Servers {
			c.KillServer(server)
		}
		<-lost
		defer a.useFile(nil)()
		for _, x := range idle {
			x.convert(client.EX, 0)
		}
		idle[0].wantNoResult()
		a.wantLocal(1 + len(idle))
	})
}
