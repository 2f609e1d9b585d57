//go:build e2e

package central

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// runReleases calls f for each way in which Linux recovers a conversion between PR and CW.
func runReleases(t *testing.T, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) {
	for r, name := range []string{linux612: "6.12", linux613: "6.13", linux70: "7.0"} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				a.linux, b.linux = linux(r), linux(r)
				f(t, c, a, b)
			})
		})
	}
}

// withoutDaemon calls f between two processes of the node daemon. The second one gets what f sends.
func (k *kernel) withoutDaemon(f func()) {
	k.kill()
	f()
	k.kill = k.daemon()
	k.restart(2)
}

// losing is withoutDaemon, but what f sends is lost with the first process.
func (k *kernel) losing(f func()) {
	k.withoutDaemon(func() { f(); k.dropBacklog() })
}

func (l *lkb) want(result int32, mode client.Mode) {
	l.t.Helper()
	if r := l.result(); r != result || result != unlocked && l.mode() != mode {
		l.t.Errorf("member %d, %q: result %d in %v, want %d in %v", l.node, l.name, r, l.mode(), result, mode)
	}
}

func (l *lkb) wantNoResult() {
	l.t.Helper()
	if time.Sleep(5 * time.Second); len(l.results) > 0 {
		l.t.Errorf("member %d, %q: result %d in %v, want none yet", l.node, l.name, <-l.results, l.mode())
	}
}

func (k *kernel) holdIn(name string, mode client.Mode) *lkb {
	k.t.Helper()
	l := k.lock(name, mode, 0)
	l.want(granted, mode)
	return l
}

// TestRestart_TryBetweenModes: a try from PR to CW is refused if the next process gets it, and else waits. It is never granted beside PR.
func TestRestart_TryBetweenModes(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("c", client.PR), b.holdIn("c", client.PR)
		a.withoutDaemon(func() { x.convert(client.CW, flagNoQueue) })
		x.want(notGranted, client.PR)

		a.losing(func() { x.convert(client.CW, flagNoQueue) })
		if a.linux == linux70 {
			x.want(notGranted, client.PR)
			x.convert(client.CW, 0)
		}
		x.wantNoResult()
		y.release()
		x.want(granted, client.CW)
		b.holdIn("c", client.CW)
	})
}

// TestRestart_DeadlockBetweenModes: two nodes leave PR at the same time, as GFS2 does for O_DIRECT and for a write.
func TestRestart_DeadlockBetweenModes(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for _, other := range []client.Mode{client.CW, client.EX} {
			x, y := a.holdIn("d", client.PR), b.holdIn("d", client.PR)
			a.losing(func() {
				x.convert(client.CW, uint32(client.QueueBehind))
				y.convert(other, uint32(client.QueueBehind))
				time.Sleep(time.Second)
			})
			switch {
			case a.linux == linux70:
				x.want(deadlock, client.PR)
				x.release()
				y.want(granted, other)
				y.release()
				continue
			case other == client.EX: // it must not come between
				y.want(deadlock, client.PR)
				b.withoutDaemon(func() {}) // the servers repeat the denial
				x.wantNoResult()
				y.release()
				x.want(granted, client.CW)
			default:
				y.want(granted, client.CW)
				time.Sleep(time.Second)
				y.release()
				x.want(granted, client.CW)
			}
			x.release()
		}
	})
}

// TestRestart_DeadlockBesideAHolder: the conversion that waits in CR lets the other one go first, also if that has to wait for a third lock.
func TestRestart_DeadlockBesideAHolder(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y, third := a.holdIn("d", client.PR), b.holdIn("d", client.PR), b.holdIn("d", client.PR)
		y.convert(client.CW, 0)
		y.wantNoResult()
		a.losing(func() { x.convert(client.CW, 0) })
		x.wantNoResult()
		a.losing(func() {})
		x.cancel() // it has no mode to go back to
		x.wantNoResult()
		third.release()
		y.want(granted, client.CW)
		y.release()
		x.want(granted, client.CW)
	})
}

// TestRestart_CanceledAfterUntoldGrant: the servers grant a conversion to CW, and the recovery cancels it. The lock is still in PR.
func TestRestart_CanceledAfterUntoldGrant(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("c", client.PR), b.holdIn("c", client.PR)
		x.convert(client.CW, 0)
		x.wantNoResult()
		var z *lkb
		a.losing(func() {
			x.cancel()
			y.release()
			z = b.lock("c", client.CW, 0)
			time.Sleep(time.Second)
		})
		x.want(canceled, client.PR)
		z.wantNoResult()
		x.release()
		z.want(granted, client.CW)
	})
}

// TestRestart_CallbackAfterCancel: a blocking callback is lost with the process, and the next one finds the lock converting. The
// callback is repeated when the conversion is canceled.
func TestRestart_CallbackAfterCancel(t *testing.T) {
	for name, x := range map[string]struct {
		held, other, requested client.Mode
		flags                  client.Flag
		inOutage               bool
	}{
		"sent again":             {held: client.PR, other: client.PR, requested: client.EX},
		"queued by the recovery": {held: client.PR, other: client.PR, requested: client.CW, inOutage: true},
		"queued by the master":   {held: client.PR, other: client.PR, requested: client.EX, flags: client.NoVictim},
		"writer":                 {held: client.PW, other: client.CR, requested: client.EX, flags: client.NoVictim | client.Value},
	} {
		t.Run(name, func(t *testing.T) {
			runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				holder, other := a.holdIn("c", x.held), b.holdIn("c", x.other)
				holder.fill("not written")
				if !x.inOutage {
					holder.convert(x.requested, uint32(x.flags))
					holder.wantNoResult()
				}
				var waiter *lkb
				a.losing(func() {
					if x.inOutage {
						holder.convert(x.requested, uint32(x.flags))
					} else { // only a try calls a converting lock back
						b.lock("c", client.EX, uint32(notifyingTry)).want(notGranted, none)
					}
					waiter = b.lock("c", client.EX, flagValue)
					waiter.wantNoResult()
				})
				holder.wantNoResult()
				holder.cancel()
				holder.want(canceled, x.held)
				other.release()
				if waiter.wantNoResult(); len(holder.wanted) != 1 {
					t.Errorf("the holder has got %d callbacks, want 1", len(holder.wanted))
				}
				holder.convert(client.NL, 0)
				if waiter.want(granted, client.EX); waiter.status != 0 || waiter.value[0] != 0 {
					t.Errorf("value block %q with status %#x, want it unchanged", waiter.value, waiter.status)
				}
			})
		})
	}
}

// TestRestart_Overlaps: a cancel or an exit follows a conversion that has no reply. The recovery sends neither again.
func TestRestart_Overlaps(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for _, mode := range []client.Mode{client.CW, client.EX} {
			name := fmt.Sprint(mode)
			x, y := a.holdIn(name, client.PR), b.holdIn(name, client.PR)
			a.losing(func() { x.convert(mode, 0); x.cancel() })
			x.want(canceled, client.PR)
			a.losing(func() {})
			b.holdIn(name, client.PR).release()
			y.convert(client.CW, flagNoQueue)
			y.want(notGranted, client.PR)
			x.convert(client.NL, 0)
			x.want(granted, client.NL)
			y.convert(client.EX, 0)
			y.want(granted, client.EX)
			y.release()

			for _, cancels := range []bool{false, true} {
				x = a.holdIn(name, client.PR)
				a.losing(func() {
					if x.convert(mode, 0); cancels {
						x.cancel()
					}
					x.forceUnlock()
				})
				b.hold(name).release()
			}
		}
	})
}

// TestRestart_ForgottenModeOfProgram: a program's conversion is canceled only if the kernel still knows the mode. Otherwise it goes on.
func TestRestart_ForgottenModeOfProgram(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for _, cancelIsLost := range []bool{false, true} {
			x := a.lockFor(7, "c", client.PR, 0)
			x.want(granted, client.PR)
			y := b.holdIn("c", client.PR)
			a.losing(func() {
				if x.convert(client.CW, 0); cancelIsLost {
					x.cancel()
				}
			})
			x.cancel()
			if a.linux == linux612 {
				x.wantNoResult()
				y.release()
				x.want(granted, client.CW)
			} else {
				x.want(canceled, client.PR)
				y.release()
			}
			x.release()
		}
	})
}

// TestRestart_CancelOfProgramBetweenDaemons: the cancel of such a conversion waits in the kernel for the next daemon. The recovery would
// complete it, and so take the lock from a program whose mode is forgotten.
func TestRestart_CancelOfProgramBetweenDaemons(t *testing.T) {
	runReleases(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.lockFor(7, "c", client.PR, 0)
		x.want(granted, client.PR)
		y := b.holdIn("c", client.PR)
		a.losing(func() { x.convert(client.CW, 0) })
		x.wantNoResult()
		a.withoutDaemon(x.cancel)
		if a.linux == linux612 {
			x.wantNoResult()
			y.release()
			x.want(granted, client.CW)
		} else {
			x.want(canceled, client.PR)
			y.release()
		}
		x.release()
		b.hold("c").release()
	})
}

// TestRestart_ExitOfProgramBetweenDaemons: the program exits after that cancel. Neither the kernel nor the servers keep its lock.
func TestRestart_ExitOfProgramBetweenDaemons(t *testing.T) {
	runReleases(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.lockFor(7, "c", client.PR, 0)
		x.want(granted, client.PR)
		y := b.holdIn("c", client.PR)
		a.losing(func() { x.convert(client.CW, 0) })
		x.wantNoResult()
		a.withoutDaemon(func() { x.cancel(); x.forceUnlock() })
		y.release()
		b.hold("c").release()
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.locks) > 0 {
			t.Errorf("the kernel keeps the lock in queue %d", x.queue)
		}
	})
}

// TestRestart_DeadlockOfProgramWithoutCancel: a program has asked to wait in a deadlock, which it would end with a cancel. The servers have
// queued its conversion, but their answer is lost. If the kernel has forgotten the mode, the cancel is refused, so the daemon has to end the deadlock.
func TestRestart_DeadlockOfProgramWithoutCancel(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.lockFor(7, "c", client.PR, 0)
		x.want(granted, client.PR)
		y := b.holdIn("c", client.PR)
		y.convert(client.CW, 0)
		y.wantNoResult()
		c.Net.SetDelay(c.Master(), "n1", 500*time.Millisecond, 0)
		x.convert(client.CW, uint32(client.NoVictim))
		time.Sleep(300 * time.Millisecond)
		a.withoutDaemon(func() { c.Net.SetDelay(c.Master(), "n1", 0, 0) })
		x.cancel()
		y.want(granted, client.CW)
		a.withoutDaemon(func() {}) // it goes on waiting in the weaker mode
		for _, mode := range []client.Mode{client.PR, client.CW} {
			x.wantNoResult()
			y.convert(mode, 0)
			y.want(granted, mode)
		}
		y.release()
		x.want(granted, client.CW)
		x.release()
	})
}

// TestRestart_ConversionOfProgramKeepsItsMode: the deadlock is that of a later conversion, whose user ends it. The program is not demoted.
func TestRestart_ConversionOfProgramKeepsItsMode(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.lockFor(7, "c", client.PR, 0)
		x.want(granted, client.PR)
		y := b.holdIn("c", client.PR)
		c.Net.SetDelay(c.Master(), "n1", 500*time.Millisecond, 0)
		x.convert(client.CW, 0)
		time.Sleep(150 * time.Millisecond)
		y.convert(client.CW, uint32(client.NoVictim))
		time.Sleep(150 * time.Millisecond)
		a.withoutDaemon(func() { c.Net.SetDelay(c.Master(), "n1", 0, 0) })
		y.wantNoResult()
		y.cancel()
		y.want(canceled, client.PR)
		y.release()
		x.want(granted, client.CW)
		x.release()
	})
}

// TestRestart_OtherCancelsBetweenDaemons: a new lock has no mode either, and the kernel's own locks need none. Their cancels succeed.
func TestRestart_OtherCancelsBetweenDaemons(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("c", client.PR), b.holdIn("c", client.PR)
		a.losing(func() { x.convert(client.CW, 0) })
		fresh := a.lockFor(7, "c", client.EX, 0)
		fresh.wantNoResult()
		a.withoutDaemon(func() { x.cancel(); fresh.cancel() })
		x.want(canceled, client.PR)
		fresh.want(canceled, none)
		x.release()
		y.release()
	})
}

// TestRestart_ForgottenMode: a lock whose mode the kernel has forgotten can be canceled across a restart, and is not demoted.
func TestRestart_ForgottenMode(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("f", client.PR), b.holdIn("f", client.PR)
		a.losing(func() { x.convert(client.CW, 0); x.cancel() })
		x.want(canceled, client.PR)
		x.convert(client.CW, 0)
		x.wantNoResult()
		a.losing(x.cancel)
		x.want(canceled, client.PR)
		y.convert(client.CW, 0)
		y.wantNoResult()
		x.convert(client.EX, uint32(client.DemoteOnDeadlock))
		x.want(deadlock, client.PR)
		x.release()
		y.want(granted, client.CW)
	})
}

// TestRestart_DuringRecovery: the next process does not take the end of its predecessor's recovery for the end of the list of locks.
func TestRestart_DuringRecovery(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.hold("x")
		a.kill()
		a.kill = a.daemon()
		a.mu.Lock()
		a.send(aboutRecovery, &recovery{step: askStatus, turn: a.turn})
		a.mu.Unlock()
		y := b.lock("x", client.EX, 0)
		y.wantNoResult()
		a.restart(2)
		x.release()
		y.want(granted, client.EX)
	})
}

// TestRestart_AfterLocalLocks: a lock of an inode takes the number of one whose unlock has no answer yet.
func TestRestart_AfterLocalLocks(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		var old []*lkb
		for i := range 11 {
			old = append(old, a.holdIn(fmt.Sprint(i), client.NL))
		}
		for _, l := range old[:10] {
			l.release()
		}
		time.Sleep(time.Second)
		for inode := range uint64(8) {
			a.holdIn(nameOfInode(0, 0x100+inode), client.PR)
			if inode == 3 {
				old[10].release()
			}
			a.hold(nameOfInode(1, 0x100+inode))
		}
		time.Sleep(time.Second)
		a.withoutDaemon(func() {})
		if a.conn != nil {
			a.hold("next")
		}
	})
}

// TestMaster_TryForLocalLock: a try waits to learn whether a lock in a delegated range is in use. Its refusal is no grant message.
func TestMaster_TryForLocalLock(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for inode := range uint64(8) {
			makeInode(a, 0x100+inode)
		}
		b.lock(nameOfInode(1, 0x107), client.EX, flagNoQueue).want(notGranted, none)
		b.lock(nameOfInode(1, 0x108), client.EX, flagNoQueue).want(granted, client.EX)
	})
}

// TestMaster_OtherModeForConversion: the kernel takes an alternative mode only from a grant message, and tells it to the next process.
func TestMaster_OtherModeForConversion(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn("m", client.NL), b.holdIn("m", client.CW)
		x.convert(client.PR, uint32(client.OrDeferred))
		x.want(granted, client.CW)
		y.release()
		a.withoutDaemon(func() {})
		b.lock("m", client.PR, flagNoQueue).want(notGranted, none)
	})
}

// TestMaster_TryFollowsRelease: a try on another node follows a down-conversion that has not reached the servers yet.
func TestMaster_TryFollowsRelease(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		delay := func(d time.Duration) { c.Net.SetDelay("n1", c.Master(), d, 0) }
		delay(time.Millisecond)
		x := a.hold("t")
		b.lock("t", client.EX, flagNoQueue).want(notGranted, none)
		x.convert(client.NL, 0)
		x.want(granted, client.NL)
		b.lock("t", client.EX, flagNoQueue).want(granted, client.EX)

		// GFS2 gives the lock of flock back only when it is asked to.
		delay(20 * time.Millisecond)
		const name, flags = typeOfFlock + "              17", flagNoQueue | uint32(client.NotifyHolders)
		x = a.hold(name)
		y := b.lock(name, client.EX, flags)
		<-x.wanted
		x.convert(client.NL, 0)
		y.want(granted, client.EX)
		a.lock(name, client.EX, flags).want(notGranted, none)
	})
}

// dropDirectory makes the lockspace one without a directory. It has no locks yet.
func (k *kernel) dropDirectory() {
	k.mu.Lock()
	k.spaceFlags = noDirectory
	k.mu.Unlock()
	k.restart(2)
}

// TestMaster_NoDirectory: each recovery of such a lockspace drops the master's messages, and rewrites requests as for a new master.
func TestMaster_NoDirectory(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		a.dropDirectory()
		x, y, kept := a.holdIn("n", client.PR), b.holdIn("n", client.PR), a.hold("kept")
		x.convert(client.EX, 0)
		x.wantNoResult()
		a.space.Stop()
		a.stop()
		y.release()
		time.Sleep(time.Second)
		a.space.Prepare(3, nil)
		a.start()
		x.want(granted, client.EX)
		b.lock("kept", client.PR, flagNoQueue).want(notGranted, none)
		for _, l := range []*lkb{x, kept} {
			l.release()
			b.hold(l.name)
		}
	})
}

// TestMaster_Orphan: the kernel cancels a granted lock whose process exits, and can unlock it only after the reply.
func TestMaster_Orphan(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		x := a.lockFor(7, "o", client.NL, flagPersistent)
		x.want(granted, client.NL)
		x.convert(client.EX, flagPersistent)
		x.want(granted, client.EX)
		a.mu.Lock()
		x.request(cancel)
		a.mu.Unlock()
		x.release()
	})
}

func TestMaster_EmptyName(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := a.hold("")
		a.withoutDaemon(func() {})
		y := b.lock("", client.EX, 0)
		y.wantNoResult()
		x.release()
		y.want(granted, client.EX)
	})
}
