//go:build e2e

package central

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// wantIdle checks that the kernel waits for no reply about a lock.
func (l *lkb) wantIdle() {
	l.t.Helper()
	time.Sleep(5 * time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.awaited != 0 || l.cancels || l.unlocks || !l.ended && l.queue != isGranted {
		l.t.Errorf("%q still waits: queue %d, reply to %d", l.name, l.queue, l.awaited)
	}
}

// A conversion ends when it is withdrawn, although the lock that blocks it stays.
func TestWithdrawal_EndsAConversionWhereverItWaits(t *testing.T) {
	for where, c := range map[string]struct {
		name       string
		isDeadlock bool
	}{
		"at the servers":   {name: "x"},
		"for a delegation": {name: nameOfInode(1, 1)},
		"for a demotion":   {name: "x", isDeadlock: true},
	} {
		for how, withdraw := range map[string]func(*lkb){"cancel": (*lkb).cancel, "exit": (*lkb).forceUnlock} {
			t.Run(where+", "+how, func(t *testing.T) {
				runLight(t, func(t *testing.T, cluster *gulmtest.Cluster, a, b *kernel) {
					x, y := a.holdIn(c.name, client.PR), b.holdIn(c.name, client.PR)
					if c.isDeadlock {
						y.convert(client.EX, 0)
						<-x.wanted
					}
					delayRequests(cluster, commit)
					x.convert(client.EX, uint32(client.DemoteOnDeadlock))
					time.Sleep(commit / 2)
					withdraw(x)
					if x.wantIdle(); x.mode() != client.PR {
						t.Errorf("it has changed to %v", x.mode())
					}
				})
			})
		}
	}
}

// The kernel gives the number of a canceled lookup to its next lock, which must not wait for the first one's resource.
func TestWithdrawal_OfALookupFreesItsNumber(t *testing.T) {
	for _, name := range []string{"x", nameOfInode(1, 1)} {
		runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			a.hold("first") // the model begins every second lock with a lookup
			b.hold(name)
			var x *lkb
			withSlowServers(c, func() { x = a.lock(name, client.EX, 0) })
			x.cancel()
			a.restart(2)
			x.want(canceled, none)
			a.hold("same number")
		})
	}
}

// The next process has to find the lock, since the servers still have it.
func TestUnlock_WithoutASessionIsNotAnswered(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		x := a.holdIn("x", client.PR)
		var node *client.Node
		a.inSpace(func(s *Space) { node = s.locks.(interface{ Node() *client.Node }).Node() })
		if err := node.Close(); err != nil {
			t.Error(err)
		}
		x.unlock(0)
		x.wantNoResult()
		a.wantNoted(x.id, there)
	})
}

func TestRestart_RepeatedWriteIsNoLongerNoted(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		x := a.hold("x")
		a.losing(func() { x.write("new", client.NL) })
		time.Sleep(time.Second)
		a.wantNoted(x.id, there)
	})
}

// A recovery would drop the cancel of such a conversion if the kernel had queued it.
func TestQueued_NotToldOfAForgottenMode(t *testing.T) {
	for held, want := range map[int32]int{int32(client.PR): 1, noMode: 0} {
		s := &Space{}
		s.noteQueued(&kernelLock{newest: asked{granted: held}, tasks: []task{{kind: convert, answer: convertReply}}})
		if len(s.unsent) != want {
			t.Errorf("granted mode %d: %d replies, want %d", held, len(s.unsent), want)
		}
	}
}

// Only the conversion that has closed a cycle gives up its mode. One that was already waiting keeps it.
func TestQueued_ConversionKeepsItsModeInADeadlock(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.holdIn("x", client.PR)
		b.holdIn("x", client.PR)
		x.convert(client.CW, 0)
		x.wantNoResult()
		a.inSpace(func(s *Space) {
			k := s.byNumber[x.id]
			if s.end(k, client.ErrDeadlock); k.marks&lowered != 0 {
				t.Error("it is lowered to CR")
			}
		})
	})
}

func TestOpenTry_OnlyTheFirstTryOfGFS2Waits(t *testing.T) {
	for name, change := range map[string]func(*kernelLock){
		"first try":      func(*kernelLock) {},
		"no request":     func(k *kernelLock) { k.tasks = nil },
		"new lock":       func(k *kernelLock) { k.tasks[0].kind = request },
		"silent try":     func(k *kernelLock) { k.tasks[0].flags = flagNoQueue },
		"second try":     func(k *kernelLock) { k.tasks[0].tries = 1 },
		"holds a mode":   func(k *kernelLock) { k.mode = client.PR },
		"another lock":   func(k *kernelLock) { k.name = nameOfInode(1, 1) },
		"of application": func(k *kernelLock) { k.newest.internal = isUserLock },
	} {
		k := &kernelLock{name: nameOfInode(0, 1), tasks: []task{{kind: convert, flags: notifyingTry}}}
		if change(k); k.waitsBeforeTry() != (name == "first try") {
			t.Errorf("%s: waits: %v", name, k.waitsBeforeTry())
		}
	}
}

func TestOpenTry_LimitCancelsNoLaterRequest(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		reader := b.holdIn(nameOfInode(0, ranges.InodeRanges*ranges.RangeInodes), client.PR) // beyond all delegations
		deleter, began := a.holdIn(reader.name, client.NL), time.Now()
		deleter.convert(client.EX, uint32(notifyingTry))
		<-reader.wanted
		time.Sleep(time.Millisecond)
		reader.change(client.NL, 0)
		deleter.want(granted, client.EX)
		deleter.change(client.PR, 0)
		reader.change(client.PR, 0)
		deleter.convert(client.EX, 0)
		if took := time.Since(began); took >= openTryWait {
			t.Errorf("the second request comes too late for this test, after %v", took)
		}
		deleter.wantNoResult()
		reader.release()
		deleter.want(granted, client.EX)
	})
}
