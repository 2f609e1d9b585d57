//go:build e2e

package central

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

const flagSpoil = uint32(client.SpoilValue)

// valueStep is a conversion. Unless text is empty, the user puts it into its buffer before.
type valueStep struct {
	text  string
	mode  client.Mode
	flags uint32
}

// valueCase is what the holder of a lock does while its daemon is away. The block is "old" before, and "?" stands for an invalid one.
type valueCase struct {
	name  string
	grant valueStep
	away  []valueStep
	// exact is the block if the next master gets the messages, and told if it has only the kernel's list of locks.
	exact, told string
}

var (
	readEX, plainEX, readPW = valueStep{"", client.EX, flagValue}, valueStep{"", client.EX, 0}, valueStep{"", client.PW, flagValue}
	writeNL, writePR        = valueStep{"new", client.NL, flagValue}, valueStep{"new", client.PR, flagValue}
)

// valueCases hold for the model, and for real kernels in TestDevice_Values.
var valueCases = []valueCase{
	{"EX to NL", readEX, []valueStep{writeNL}, "new", "new"},
	{"EX to CW", readEX, []valueStep{{"new", client.CW, flagValue}}, "new", "new"},
	{"EX to PW", readEX, []valueStep{{"new", client.PW, flagValue}}, "new", "new"},
	{"PW to NL", readPW, []valueStep{writeNL}, "new", "new"},
	{"EX to EX", readEX, []valueStep{{"new", client.EX, flagValue}}, "new", "new"},
	{"PW to PW", readPW, []valueStep{{"new", client.PW, flagValue}}, "new", "new"},
	{"PW to EX", readPW, []valueStep{{"draft", client.EX, flagValue}}, "old", "old"},
	{"same bytes", readEX, []valueStep{{"old", client.NL, flagValue}}, "old", "old"},
	{"two writes", readEX, []valueStep{{"first", client.PW, flagValue}, writeNL}, "new", "new"},
	{"down twice", readEX, []valueStep{writePR, {"", client.NL, flagValue}}, "new", "new"},
	{"down and up", readEX, []valueStep{writeNL, readEX}, "new", "new"},
	{"down and across", readEX, []valueStep{writePR, {"", client.CW, flagValue}}, "new", "new"},
	{"down, and up without the flag", readEX, []valueStep{writeNL, plainEX}, "new", "?"},
	{"no write", readEX, []valueStep{{"draft", client.NL, 0}}, "old", "?"},
	{"invalidated", readEX, []valueStep{{"new", client.NL, flagValue | flagSpoil}}, "?", "?"},
	{"invalidated, and up", readEX, []valueStep{{"old", client.NL, flagSpoil}, readEX}, "?", "?"},
	{"unread", plainEX, []valueStep{writeNL}, "new", "new"},
	{"unread, down and up", plainEX, []valueStep{writeNL, readEX}, "new", "?"},
	{"unread, no write, and up", plainEX, []valueStep{{"stale", client.NL, 0}, readEX}, "old", "?"},
	{"held", readEX, nil, "old", "old"},
}

func (l *lkb) perform(s valueStep) {
	if s.text != "" {
		l.fill(s.text)
	}
	l.convert(s.mode, s.flags)
}

// change converts a lock, and waits for the grant.
func (l *lkb) change(mode client.Mode, flags uint32) {
	l.t.Helper()
	l.convert(mode, flags)
	l.want(granted, mode)
}

// withValue returns a lock in NL of each kernel, of which the second has written "old".
func withValue(a, b *kernel, name string) (x, y *lkb) {
	x, y = a.holdIn(name, client.NL), b.hold(name)
	y.write("old", client.NL)
	return x, y
}

// outages call f while the kernel has no master. Those whose names begin with "lost" lose what f sends.
var outages = map[string]func(k *kernel, f func()){
	"restart":           (*kernel).withoutDaemon,
	"lost in a restart": (*kernel).losing,
	"reset":             (*kernel).withoutConnection,
	"lost in a reset":   func(k *kernel, f func()) { k.withoutConnection(func() { f(); k.dropBacklog() }) },
	"lost in the second restart": func(k *kernel, f func()) {
		k.losing(func() {})
		k.losing(f)
	},
	"lost in the first restart": func(k *kernel, f func()) {
		k.losing(f)
		k.losing(func() {})
	},
}

// TestRestart_Values: a request that waits on another node reads what the kernel has written without a master.
func TestRestart_Values(t *testing.T) {
	for how, outage := range outages {
		t.Run(how, func(t *testing.T) {
			runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				for _, c := range valueCases {
					x, y := withValue(a, b, c.name)
					x.change(c.grant.mode, c.grant.flags)
					y = b.lock(y.name, client.CW, flagValue)
					time.Sleep(time.Second)
					outage(a, func() {
						for _, s := range c.away {
							x.perform(s)
						}
					})
					var holder sync.WaitGroup
					holder.Go(func() {
						for range c.away {
							x.result()
						}
						x.change(client.NL, 0)
					})
					if y.want(granted, client.CW); strings.HasPrefix(how, "lost") {
						y.wantValue(c.told)
					} else {
						y.wantValue(c.exact)
					}
					y.release()
					holder.Wait()
				}
			})
		})
	}
}

// TestRestart_ValueOfLostGrant: the kernel's buffer is older than the block, since a grant of EX has not reached it.
func TestRestart_ValueOfLostGrant(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := withValue(a, b, "v")
		x.change(client.EX, flagValue)
		x.write("stale", client.NL)
		for i, request := range []func(){func() { x.convert(client.EX, flagValue) }, func() { x = a.lock("v", client.EX, flagValue) }} {
			y.change(client.EX, flagValue)
			request()
			x.wantNoResult()
			a.cutAt(1)
			y.write(fmt.Sprint("new", i), client.NL)
			x.wantNoResult()
			a.losing(func() {})
			x.want(granted, client.EX)
			x.wantValue(fmt.Sprint("new", i))
			x.change(client.NL, 0)
		}

		// Without a wait the grant is in the reply, and the kernel tells the lock as granted in NL.
		y.change(client.EX, flagValue)
		y.write("newest", client.NL)
		time.Sleep(time.Second)
		a.cutAt(2)
		x.convert(client.EX, flagValue)
		x.wantNoResult()
		a.losing(func() {})
		x.want(granted, client.EX)
		x.wantValue("newest")
	})
}

// cutAt ends the connection at a packet, which is lost.
func (k *kernel) cutAt(packet int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.onPacket = func() {
		if packet--; packet == 0 {
			k.cut()
		}
	}
}

// TestRestart_ValueOverwritten: a write has arrived and was overwritten, but the daemon has no reply, and the kernel wants EX again.
func TestRestart_ValueOverwritten(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x, y := withValue(a, b, "v")
		x.change(client.EX, flagValue)
		y.convert(client.EX, flagValue)
		y.wantNoResult()
		c.Net.SetDelay(c.Master(), "n1", time.Second, 0)
		x.write("stale", client.NL)
		x.convert(client.EX, flagValue)
		y.want(granted, client.EX)
		y.write("new", client.NL)
		time.Sleep(100 * time.Millisecond)
		a.losing(func() { c.Net.SetDelay(c.Master(), "n1", 0, 0) })
		x.want(granted, client.EX)
		x.wantValue("new")
	})
}

// TestRestart_ValueAfterLogLoss: the daemon's last write and a later one of another node are lost with log entries, so the servers have EX
// again. The first must not become valid. Writes after the loss are recovered as usual.
func TestRestart_ValueAfterLogLoss(t *testing.T) {
	t.Run("one restart", func(t *testing.T) { valueAfterLogLoss(t, func(a *kernel) { a.restart(2) }) })
	t.Run("killed before the takeover", func(t *testing.T) {
		valueAfterLogLoss(t, func(a *kernel) {
			time.Sleep(time.Second)
			a.losing(func() {})
		})
	})
}

func valueAfterLogLoss(t *testing.T, takeOver func(*kernel)) {
	t.Helper()
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x, y := withValue(a, b, "v")
		x.change(client.EX, flagValue)
		master := c.Master()
		c.LoseEntries(func() {
			c.Net.SetDelay(master, "n1", time.Second, 0)
			x.write("stale", client.NL)
			y.change(client.EX, flagValue)
			y.write("new", client.NL)
			time.Sleep(100 * time.Millisecond)
			a.kill()
		})
		c.Net.SetDelay(master, "n1", 0, 0)
		a.kill = a.daemon()
		takeOver(a)
		x.change(client.EX, flagValue)
		x.wantValue("?")
		for _, how := range []string{"lost in a reset", "lost in a restart"} {
			outages[how](a, func() { x.write(how, client.NL) })
			x.change(client.EX, flagValue)
			x.wantValue(how)
		}
	})
}

// TestRestart_ValueOfUnlock: the kernel does not tell a lock that it has unlocked, so its write is lost.
func TestRestart_ValueOfUnlock(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for mode, want := range map[client.Mode]string{client.EX: "?", client.PR: "old"} {
			for _, convertsFirst := range []bool{false, true} {
				x, y := withValue(a, b, fmt.Sprint(mode, convertsFirst))
				x.change(mode, 0)
				a.losing(func() {
					if x.fill("new"); convertsFirst {
						x.change(client.NL, flagValue)
					}
					x.unlock(flagValue)
				})
				y.change(client.EX, flagValue)
				y.wantValue(want)
			}
		}
	})
}

// TestRestart_ValueOfOlderRelease: release 0.2.0 numbers no grants, and notes only those with flagValue as writers.
func TestRestart_ValueOfOlderRelease(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for i, c := range []struct {
			grant valueStep
			noted byte
			want  string
		}{{readEX, 2, "?"}, {plainEX, 1, "?"}, {valueStep{"", client.PR, flagValue}, 1, "old"}} {
			x, y := withValue(a, b, fmt.Sprint(i))
			x.change(c.grant.mode, c.grant.flags)
			a.losing(func() {
				x.valueNumber = 0
				x.write("new", client.NL)
				if _, err := a.space.present.file.WriteAt([]byte{c.noted}, int64(x.id)); err != nil {
					t.Error(err)
				}
				_ = os.Remove(a.space.present.file.Name() + ".grants")
			})
			y.change(client.PR, flagValue)
			y.wantValue(c.want)
		}
	})
}

// TestRestart_ValueOfLocalLock: the block of a delegated inode is only in the daemon's memory, and in the kernel's buffer.
func TestRestart_ValueOfLocalLock(t *testing.T) {
	for how, outage := range outages {
		t.Run(how, func(t *testing.T) {
			run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				var x [4]*lkb
				for i := range x {
					x[i] = a.lock(nameOfInode(1, uint64(i)), client.EX, flagValue)
					x[i].want(granted, client.EX)
				}
				x[0].write("before", client.PR)
				outage(a, func() {
					x[1].write("away", client.NL)
					x[2].change(client.NL, flagValue|flagSpoil)
				})
				a.wantLocal(len(x))
				b.holdIn(x[3].name, client.NL)
				a.wantLocal(0)
				outage(a, func() { x[3].write("reported", client.NL) })
				for i, want := range []string{"before", "away", "?", "reported"} {
					y := b.lock(x[i].name, client.PR, flagValue)
					y.want(granted, client.PR)
					y.wantValue(want)
				}
			})
		})
	}
}

// TestRestart_valuesRandom: two nodes count in a value block while their masters fail at any message, also during a takeover. Every grant
// reads the newest number, as GFS2's control lock and Cluster MD need.
func TestRestart_valuesRandom(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(2, 40)) {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			x, y := withValue(a, b, "counter")
			// That write follows no read, so a fault could leave it uncertain (see valueCases). This read waits for it.
			x.change(client.PR, flagValue)
			x.wantValue("old")
			x.change(client.NL, flagValue)
			y.change(client.CR, flagValue)
			y.change(client.NL, flagValue)
			newest, count := "old", 0 // the lock guards them
			var users, faults sync.WaitGroup
			over := make(chan struct{})
			for i, l := range []*lkb{x, y} {
				rnd, own := seed.Rand(fmt.Sprint("user", i)), seed.Rand(fmt.Sprint("faults", i))
				users.Go(func() {
					for round := 0; round < 60 && !t.Failed(); round++ {
						l.change(client.PW+client.Mode(rnd.IntN(2)), flagValue)
						for l.wantValue(newest); l.mode() >= client.PW; {
							count++
							newest = fmt.Sprint(count)
							l.write(newest, weakerOrSame(l.mode(), rnd))
						}
						if l.mode() != client.NL {
							l.change(client.NL, flagValue)
						}
					}
				})
				faults.Go(func() { l.keepFailing(over, own) })
			}
			users.Wait()
			close(over)
			faults.Wait()
		})
	}
}

func weakerOrSame(mode client.Mode, rnd *rand.Rand) client.Mode {
	return client.Mode(rnd.IntN(int(mode) + 1))
}

// TestRestart_InvalidValueStaysInvalid: the buffer of a pending conversion is no write if it has what the grant has read.
func TestRestart_InvalidValueStaysInvalid(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for want, down := range map[string]valueStep{"?": {"", client.NL, 0}, "new": writeNL} {
			x, y := withValue(a, b, want)
			y.change(client.EX, flagValue)
			y.change(client.NL, flagSpoil)
			x.change(client.EX, flagValue)
			a.losing(func() {
				x.perform(down)
				x.want(granted, client.NL)
				x.convert(client.EX, flagValue)
			})
			x.want(granted, client.EX)
			x.wantValue(want)
		}
	})
}
