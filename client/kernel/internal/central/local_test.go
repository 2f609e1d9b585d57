//go:build e2e

package central

import (
	"bytes"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

func TestLocal_OldModeStaysUntilTheKernelKnowsTheNewOne(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.holdIn(nameOfInode(1, 1), client.PR)
		x.convertUnheard(c, client.CW, 0)
		time.Sleep(time.Second)
		a.wantLocal(1)
		y := b.lock(x.name, client.CW, 0)
		y.wantNoResult()
		a.start()
		x.want(granted, client.CW)
		y.want(granted, client.CW)
	})
}

// The servers may cover an inode of OCFS2 that has a value block. Only OCFS2 itself can do without that block.
func TestLocal_ProgramReadsOCFS2InodeAtTheServers(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		a.holdIn(ocfs2Lock(2), client.PR)
		a.lockFor(7, ocfs2Lock(6), client.PR, flagValue).want(granted, client.PR)
		a.wantLocal(1)
	})
}

func TestLocal_ReaderCallsBackOnlyWriters(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)
		b.holdIn(nameOfInode(1, 2), client.PR)
		if len(x[0].wanted) != 0 || len(x[1].wanted) != 1 {
			t.Errorf("%d callbacks in PR, %d in EX", len(x[0].wanted), len(x[1].wanted))
		}
	})
}

func TestLocal_ToldLockStaysOnlyIfIdleAndAlone(t *testing.T) {
	const pr, free, taken = int8(client.PR), 2, 1
	for name, c := range map[string]struct {
		inode   uint64
		told    told
		isLocal bool
	}{
		"idle":              {free, told{queue: isGranted, granted: pr}, true},
		"converting":        {free, told{queue: isConverting, granted: pr, requested: int8(client.CW)}, false},
		"mode is forgotten": {free, told{queue: isGranted, granted: noMode}, false},
		"second on a name":  {taken, told{queue: isGranted, granted: pr}, false},
	} {
		t.Run(name, func(t *testing.T) {
			runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				a.holdIn(nameOfInode(1, taken), client.PR)
				c.told.internal = isUserLock // so its value block is not known
				k := &kernelLock{number: 9, name: nameOfInode(1, c.inode), mode: c.told.heldMode(gone)}
				a.inSpace(func(s *Space) {
					// Under a shared delegation it has had no stronger mode, and has written nothing.
					if isLocal := s.recallLocal(k, &c.told); isLocal != c.isLocal || k.held != client.PR || k.invalid {
						t.Errorf("local: %v, in %v, invalid value block: %v", isLocal, k.held, k.invalid)
					}
				})
				b.hold(nameOfInode(1, 3))
				b.lock(k.name, client.EX, flagNoQueue).want(notGranted, none)
			})
		})
	}
}

// The note describes a write that the servers may still lack.
func TestReport_KeepsTheNoteOfAToldLock(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		x := a.hold("x")
		a.inSpace(func(s *Space) { s.noteReport(&kernelLock{number: x.id, noted: writes | numbered}) })
		a.wantNoted(x.id, writes)
	})
}

func TestLocal_ValueOfAToldLock(t *testing.T) {
	written, blank := []byte("new"), make([]byte, valueLen)
	wrote, read := nextNumber(0, client.EX), nextNumber(0, client.PR)
	for name, c := range map[string]struct {
		number, internal uint32
		mode             client.Mode
		buffer, want     []byte
		isKnown          bool
	}{
		"written":                   {number: wrote, mode: client.PR, buffer: written, want: written, isKnown: true},
		"still in EX":               {number: wrote, mode: client.EX, buffer: written},
		"only read":                 {number: read, mode: client.NL, buffer: written},
		"zeros of a file system":    {number: wrote, mode: client.EX, buffer: blank, isKnown: true},
		"zeros in a program buffer": {number: wrote, mode: client.EX, buffer: blank, internal: isUserLock},
	} {
		k := &kernelLock{name: nameOfInode(1, 1), mode: c.mode}
		x := &told{flags: flagValue, internal: c.internal, valueNumber: c.number, granted: int8(c.mode), requested: noMode, value: c.buffer}
		if got, isKnown := k.toldValue(x); !bytes.Equal(got, c.want) || isKnown != c.isKnown {
			t.Errorf("%s: %q, known: %v", name, got, isKnown)
		}
	}
}

func TestTakeBack_OnlyLocksThatAreAsOffered(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		x := a.holdIn("x", client.PR)
		for name, c := range map[string]struct {
			change func(*kernelLock)
			want   bool
		}{
			"idle":             {func(*kernelLock) {}, true},
			"parked":           {func(k *kernelLock) { k.tasks, k.parked = []task{{kind: convert}}, true }, true},
			"converting":       {func(k *kernelLock) { k.tasks = []task{{kind: convert}} }, false},
			"canceled":         {func(k *kernelLock) { k.tasks, k.parked, k.canceling = []task{{kind: convert}}, true, true }, false},
			"marked":           {func(k *kernelLock) { k.marks = wasPR }, false},
			"weaker in kernel": {func(k *kernelLock) { k.mode = client.NL }, false},
		} {
			a.inSpace(func(s *Space) {
				k := *s.byNumber[x.id]
				if c.change(&k); k.isAsOffered() != c.want {
					t.Errorf("%s: as offered: %v", name, !c.want)
				}
			})
		}
		a.inSpace(func(s *Space) {
			k := s.byNumber[x.id]
			if s.lockAtServers(s.ofServers(x.id)) != k || s.lockAtServers(uint64(x.id)) != nil {
				t.Error("a lock is not found by its whole number alone")
			}
			if !k.canRecover(ranges.Offered{}) || k.canRecover(ranges.Offered{Invalid: true}) {
				t.Error("after a restart an invalid block of zeros would count as valid")
			}
		})
	})
}

// The offer names a lock that the kernel has unlocked since, and whose number may belong to a new one.
func TestTakeBack_SkipsUnlockedLocks(t *testing.T) {
	for _, isReused := range []bool{false, true} {
		runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			read, held := excludedInodes(a, b)
			delayRequests(c, commit)
			read.convert(client.EX, 0)
			a.awaitPhase(rangestate.Offering)
			if held.release(); isReused {
				a.holdIn(nameOfInode(1, 9), client.EX).release()
			}
			read.want(granted, client.EX)
			a.wantLocal(2)
			b.hold(held.name)
		})
	}
}

// A lock has written a value block while it was local. Another node replaces that with zeros, which an offer leaves out.
func TestTakeBack_RevivesNoValueFromBeforeTheShare(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)[1]
		x.write("old", client.NL)
		y := b.holdIn(x.name, client.PR)
		y.change(client.EX, 0)
		y.change(client.NL, flagValue)
		y.release()
		b.inSpace((*Space).shed)
		time.Sleep(5 * time.Second)
		x.change(client.PR, flagValue)
		x.change(client.EX, flagValue)
		a.wantLocal(2)
		x.wantValue("")
	})
}

// A conversion to EX waits for the servers' answer to a write, and there is none for a write that was made locally.
func TestTakeBack_WriteDuringTheChangeBlocksNoConversion(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		read, held := excludedInodes(a, b)
		delayRequests(c, commit)
		read.convert(client.EX, 0)
		a.awaitPhase(rangestate.Settling)
		held.write("new", client.NL)
		read.want(granted, client.EX)
		a.wantLocal(4)
		b.holdIn(held.name, client.NL)
		held.change(client.EX, flagValue)
		held.wantValue("new")
	})
}
