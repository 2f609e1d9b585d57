//go:build e2e

package central

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/server/gulmtest"
)

func (k *kernel) inSpace(do func(s *Space)) {
	k.space.mu.Lock()
	defer k.space.mu.Unlock()
	do(k.space)
}

// wantNoted checks what the next process would find of a number.
func (k *kernel) wantNoted(number uint32, want presence) {
	k.t.Helper()
	k.inSpace(func(s *Space) {
		if noted, err := s.present.read(); noted[number]&(there|writes) != want {
			k.t.Errorf("lock %d is noted as %d, want %d: %v", number, noted[number], want, err)
		}
	})
}

func TestNote_PrecedesTheRequest(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		c.Net.SetDelay("n1", c.Master(), time.Second, 0)
		x := a.lock("x", client.PR, 0)
		a.lock(nameOfInode(1, 1), client.PR, 0)
		time.Sleep(100 * time.Millisecond)
		a.wantNoted(x.id, there)
		a.wantNoted(firstDelegation, there)
	})
}

func TestNote_OfAWriterStaysUntilTheServersHaveTheWrite(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		x := a.hold("x")
		c.Net.SetDelay("n1", c.Master(), time.Second, 0)
		x.write("new", client.NL)
		x.unlock(0)
		time.Sleep(100 * time.Millisecond)
		if a.wantNoted(x.id, writes); len(x.results) > 0 {
			t.Error("the kernel may already use the number again")
		}
		x.result()
		a.wantNoted(x.id, gone)
	})
}

// A request that was never sent ends at once when it is withdrawn, before the unlock of its number's previous owner.
func TestNote_StaysUntilTheServersHaveTheUnlock(t *testing.T) {
	for _, isKilled := range []bool{false, true} {
		run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			a.hold("first") // the model begins every second lock with a lookup
			b.holdIn(nameOfInode(1, 1), client.NL)
			old := a.hold(nameOfInode(1, 1))
			c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers, gulmtest.Reset)
			time.Sleep(time.Millisecond)
			old.release()
			a.lockFor(7, "withdrawn", client.EX, 0).forceUnlock()
			time.Sleep(time.Millisecond)
			a.restart(2)
			a.wantNoted(old.id, there)

			if isKilled {
				a.withoutDaemon(c.Net.HealAll)
			} else {
				c.Net.HealAll()
			}
			b.hold(old.name)
			time.Sleep(time.Second)
			a.wantNoted(old.id, gone)
			a.hold("same number")
		})
	}
}

// heldReports leaves the results of reports to the test.
type heldReports struct {
	Locks
	done chan func(error)
}

func (h heldReports) Report(x locks.InodeLock, done func(error)) *client.Lock {
	h.done <- done
	return h.Locks.Report(x, func(error) {})
}

func TestDelegation_StaysUntilItsReportsSucceed(t *testing.T) {
	for _, result := range []error{nil, client.ErrInvalid} {
		run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			a.hold(nameOfInode(1, 1))
			done := make(chan func(error), 1)
			a.inSpace(func(s *Space) { s.locks = heldReports{s.locks, done} })
			y := b.lock(nameOfInode(1, 2), client.EX, 0)
			y.wantNoResult()
			a.wantNoted(firstReturning, writes)
			(<-done)(result)
			if time.Sleep(time.Second); len(y.results) > 0 != (result == nil) {
				t.Errorf("%d results after a report with the error %v", len(y.results), result)
			}
		})
	}
}

func TestDelegation_NextProcessRepeatsLostReports(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.hold(nameOfInode(1, 1))
		c.Net.SetDelay("n1", c.Master(), time.Second, 0)
		y := b.lock(x.name, client.EX, 0)
		time.Sleep(100 * time.Millisecond)
		a.withoutDaemon(func() { c.Net.SetDelay("n1", c.Master(), 0, 0) })
		if y.wantNoResult(); t.Failed() {
			return
		}
		x.release()
		y.want(granted, client.EX)
	})
}

func TestDelegation_NoGrantWhileLost(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		a.hold(nameOfInode(1, 1))
		a.wantLocal(1)
		var lost <-chan struct{}
		a.inSpace(func(s *Space) { lost = s.locks.(interface{ Node() *client.Node }).Node().Lost() })
		for _, server := range c.Config.Lock.Servers {
			c.KillServer(server)
		}
		<-lost
		a.lock(nameOfInode(1, 2), client.EX, 0).wantNoResult()
	})
}

func TestTakeover_ReleasesNothingBeforeAllLocksAreTold(t *testing.T) {
	for _, name := range []string{"x", nameOfInode(1, 1)} {
		run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			x := a.hold(name)
			a.kill()
			y := b.lock(name, client.EX, 0)
			a.kill = a.daemon()
			a.space.Stop()
			a.space.Prepare(2, nil)
			a.inSpace(func(s *Space) {
				own, unknown := (&settings{valueLen: valueLen}).append(nil), &lkb{id: 99, name: "unknown", queue: isGranted, granted: client.EX}
				err := errors.Join(
					s.answer(&recovery{id: s.first - 1, result: locksTold, extra: own}), // of an earlier recovery
					s.answer(&recovery{id: s.first, result: listed, extra: own}),
					s.compare(&link{answering: true}, &recovery{extra: unknown.told()}),
				)
				if err != nil || s.byNumber[unknown.id] != nil {
					t.Errorf("a lock that no process has granted is taken over, or: %v", err)
				}
			})
			if y.wantNoResult(); t.Failed() {
				return
			}
			a.restart(3)
			x.release()
			y.want(granted, client.EX)
		})
	}
}

// The kernel drops messages about locks during its recovery with a new master.
func TestTakeover_ResultsWaitForItsEnd(t *testing.T) {
	s := &Space{link: &link{answering: true}, log: slog.New(slog.DiscardHandler)}
	if s.send(&message{kind: grant}); len(s.link.out) > 0 {
		t.Fatal("sent during the recovery")
	}
	if s.resume(); len(s.link.out) == 0 {
		t.Error("not sent after the recovery")
	}
}

// convertUnheard requests a conversion on node n1, and stops the kernel before it can act on a reply.
func (l *lkb) convertUnheard(c *gulmtest.Cluster, mode client.Mode, flags client.Flag) {
	c.Net.SetDelay("n1", c.Master(), time.Millisecond, 0)
	l.convert(mode, uint32(flags))
	l.stop()
}

func TestConvert_OldModeStaysUntilTheKernelKnowsTheNewOne(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.holdIn("x", client.PR)
		x.convertUnheard(c, client.CW, 0)
		time.Sleep(time.Second)
		y := b.lock(x.name, client.CW, 0)
		y.wantNoResult()
		a.start()
		x.want(granted, client.CW)
		y.want(granted, client.CW)
	})
}

func TestConvert_KernelKnowsOfADemotionFirst(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("x", client.PR), b.holdIn("x", client.PR)
		y.convert(client.EX, 0)
		y.wantNoResult()
		x.convertUnheard(c, client.EX, client.DemoteOnDeadlock)
		y.wantNoResult()
		a.start()
		if y.want(granted, client.EX); x.mode() != client.NL {
			t.Errorf("%v beside EX", x.mode())
		}
	})
}

func TestConvert_AlternativeMustCoverTheMode(t *testing.T) {
	for mode, want := range map[client.Mode]client.Flag{client.CR: client.OrShared, client.CW: 0} {
		k := &kernelLock{mode: mode, newest: asked{flags: uint32(client.OrShared), requested: int32(client.EX)}}
		if got := k.waitTask(convert, convertReply, nil).flags; got != want {
			t.Errorf("from %v: flags %#x, want %#x", mode, got, want)
		}
	}
}
