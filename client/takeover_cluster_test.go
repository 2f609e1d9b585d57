//go:build e2e

package client_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// takeover kills the master once, when it denies a request.
type takeover struct {
	c *gulmtest.Cluster
	// at says when: "before" the master stores the denial, when it has "stored" it, or when a
	// standby has "copied" it. With "unheard" the denied node is cut off while the denial is
	// applied, and the master dies later.
	at  string
	why servertest.Reason
	// deaf is the node that is denied.
	deaf string

	mu     sync.Mutex
	over   bool
	victim string
}

func (k *takeover) onStore(server string, stored bool, c servertest.StateCommand) {
	deny, ok := c.(servertest.StateDeny)
	k.mu.Lock()
	defer k.mu.Unlock()
	if !ok || k.over || deny.Reason != k.why {
		return
	}
	master := k.c.Master()
	mine := server == master
	switch {
	case k.at == "unheard" && mine && !stored:
		k.over, k.victim = true, master
		k.c.Net.Partition([]string{k.deaf}, k.c.Config.Lock.Servers, gulmtest.Reset)
	case k.at == "before" && mine && !stored, k.at == "stored" && mine && stored, k.at == "copied" && !mine && stored:
		k.over, k.victim = true, master
		k.c.KillServer(master)
	}
}

// done waits until the master is dead and another one serves, and starts the dead one again.
func (k *takeover) done() {
	k.c.Await(time.Minute, "a denial", func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.over
	})
	if k.at == "unheard" {
		time.Sleep(time.Second) // it is carried out
		k.c.KillServer(k.victim)
		k.c.Net.HealAll()
	}
	k.c.Await(time.Minute, "a new master", func() bool { m := k.c.Master(); return m != "" && m != k.victim })
	k.c.StartServer(k.victim)
}

// takingOver runs a test for each moment at which the master can die.
func takingOver(t *testing.T, name string, why servertest.Reason, deaf string, test func(t *testing.T, c *gulmtest.Cluster, k *takeover)) {
	for _, at := range []string{"before", "stored", "copied", "unheard"} {
		if !proctest.Full() && at != "copied" {
			continue // the moment at which the new master tells what the old one decided
		}
		t.Run(name+"/"+at, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := &takeover{at: at, why: why, deaf: deaf}
				k.c = gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{OnStore: k.onStore})
				defer k.c.Close()
				k.c.StartAll()
				k.c.AwaitMaster(time.Minute)
				test(t, k.c, k)
			})
		})
	}
}

// timedRequest is a kind of request with a timeout.
type timedRequest struct {
	name string
	// ask requests what n1 holds, with a timeout, and returns what cleans up after it.
	ask func(t *testing.T, c *gulmtest.Cluster, n1, n2 *user, most client.Option) (<-chan error, func())
}

func timedRequests() []timedRequest {
	return []timedRequest{
		{"lock", func(_ *testing.T, _ *gulmtest.Cluster, n1, n2 *user, most client.Option) (<-chan error, func()) {
			held := n1.take("r", client.PR, client.PR, 0)
			return n2.asks("r", client.EX, most), func() { n1.must(held.Unlock()) }
		}},
		{"conversion", func(t *testing.T, _ *gulmtest.Cluster, n1, n2 *user, most client.Option) (<-chan error, func()) {
			held, mine := n1.take("r", client.PR, client.PR, 0), n2.take("r", client.PR, client.PR, 0)
			return n2.converts(mine, client.EX, most), func() {
				if mine.Mode() != client.PR || mine.Valid() != nil {
					t.Errorf("the lock is in %v: %v", mine.Mode(), mine.Valid())
				}
				n1.must(held.Unlock())
				n2.must(mine.Convert(t.Context(), client.EX)) // an ordinary lock
				n2.must(mine.Unlock())
			}
		}},
		{"range", func(t *testing.T, _ *gulmtest.Cluster, n1, n2 *user, most client.Option) (<-chan error, func()) {
			n1.lockRange("f", at(5, 9, client.RangeWrite))
			return n2.asksRange("f", at(0, 9, client.RangeRead), most), func() {
				n1.must(n1.ls.RangeUnlock(t.Context(), "f", at(5, 9, client.RangeWrite)))
			}
		}},
	}
}

// converts converts in the background.
func (u *user) converts(l *client.Lock, mode client.Mode, options ...client.Option) <-chan error {
	done := make(chan error, 1)
	go func() { done <- l.Convert(u.t.Context(), mode, options...) }()
	time.Sleep(30 * time.Millisecond) // of the bubble: the others come later, and in other log entries
	synctest.Wait()
	return done
}

// TestTakeover_Timeouts: the master dies while a request with a timeout waits. The request ends once, in
// time, although the new master starts to measure again. Nothing is granted later, and no event is left.
func TestTakeover_Timeouts(t *testing.T) {
	const most = 20 * time.Second
	for _, p := range timedRequests() {
		t.Run(p.name+"/waits", func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
				n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
				start := time.Now()
				done, after := p.ask(t, c, n1, n2, client.WithTimeout(most))
				time.Sleep(most * 3 / 4)
				c.KillServer(c.Master())
				timedOut(t, start, done, most, most+2*time.Second)
				leave(t, c, n1, n2, after)
			})
		})
	}
}

// TestTakeover_TimeoutDenied: the master dies when it has decided to end a request, and some
// servers know that.
func TestTakeover_TimeoutDenied(t *testing.T) {
	const most = 5 * time.Second
	for _, p := range timedRequests() {
		takingOver(t, p.name, servertest.ReasonTimedOut, "n2", func(t *testing.T, c *gulmtest.Cluster, k *takeover) {
			n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
			start := time.Now()
			done, after := p.ask(t, c, n1, n2, client.WithTimeout(most))
			k.done()
			timedOut(t, start, done, most, 2*most+15*time.Second)
			leave(t, c, n1, n2, after)
		})
	}
}

func timedOut(t *testing.T, start time.Time, done <-chan error, least, most time.Duration) {
	t.Helper()
	select {
	case err := <-done:
		if took := time.Since(start); !errors.Is(err, client.ErrTimedOut) || took < least {
			t.Fatalf("ended after %v with %v", took, err)
		}
	case <-time.After(most - time.Since(start)):
		t.Fatalf("still waits after %v", most)
	}
}

// leave checks that nothing is left of the requests of n2 and the locks of n1.
func leave(t *testing.T, c *gulmtest.Cluster, n1, n2 *user, after func()) {
	t.Helper()
	wait(t, 15*time.Second) // for events that may be repeated
	after()
	n1.must(n1.ls.Leave(t.Context()))
	n2.must(n2.ls.Leave(t.Context()))
	noLocksLeft(t, c)
}

// cycle is a deadlock.
type cycle struct {
	name string
	// victim is the node that sends the youngest request.
	victim string
	// create sends the requests, oldest first. It returns them, and what unlocks the victim's
	// locks.
	create func(u map[string]*user) (waits []<-chan error, free func())
}

func cycles() []cycle {
	owner, file := client.WithOwner(7), at(0, 99, client.RangeWrite)
	return []cycle{
		{"modes", "n2", func(u map[string]*user) ([]<-chan error, func()) {
			u["n1"].take("a", client.EX, client.EX, 0, owner)
			b := u["n2"].take("b", client.EX, client.EX, 0, owner)
			return []<-chan error{u["n1"].asks("b", client.PR, owner), u["n2"].asks("a", client.PR, owner)}, func() { u["n2"].must(b.Unlock()) }
		}},
		{"conversion", "n1", func(u map[string]*user) ([]<-chan error, func()) {
			a := u["n1"].take("a", client.PR, client.PR, 0, owner)
			b := u["n1"].take("b", client.EX, client.EX, 0, owner)
			u["n2"].take("a", client.PR, client.PR, 0, owner)
			return []<-chan error{u["n2"].asks("b", client.PR, owner), u["n1"].converts(a, client.EX, owner)}, func() {
				if a.Mode() != client.PR || a.Valid() != nil {
					u["n1"].t.Errorf("the lock is in %v: %v", a.Mode(), a.Valid())
				}
				u["n1"].must(b.Unlock())
			}
		}},
		{"range", "n1", func(u map[string]*user) ([]<-chan error, func()) {
			a := u["n1"].take("a", client.EX, client.EX, 0, client.WithOwner(1))
			u["n2"].lockRange("f", file)
			return []<-chan error{u["n2"].asks("a", client.PR, client.WithOwner(1)), u["n1"].asksRange("f", file)}, func() { u["n1"].must(a.Unlock()) }
		}},
		{"ring", "n3", func(u map[string]*user) ([]<-chan error, func()) {
			u["n1"].take("x", client.EX, client.EX, 0, owner)
			y := u["n2"].take("y", client.EX, client.EX, 0, owner)
			z := u["n3"].take("z", client.EX, client.EX, 0, owner)
			first := u["n1"].asks("y", client.CR, owner)
			second := u["n2"].asks("z", client.CR, owner)
			return []<-chan error{first, second, u["n3"].asks("x", client.CR, owner)}, func() {
				u["n3"].must(z.Unlock())
				u["n2"].must(<-second)
				u["n2"].must(y.Unlock())
			}
		}},
	}
}

// TestTakeover_Deadlocks: the master dies when it has decided which request ends a deadlock. Only
// the youngest one is denied, also by a new master. The others wait on and are granted.
func TestTakeover_Deadlocks(t *testing.T) {
	for _, x := range cycles() {
		takingOver(t, x.name, servertest.ReasonDeadlock, x.victim, func(t *testing.T, c *gulmtest.Cluster, k *takeover) {
			u := map[string]*user{}
			for _, name := range c.NodeNames() {
				u[name] = boot(t, c, name)
			}
			waits, free := x.create(u)
			k.done()
			youngest := len(waits) - 1
			select {
			case err := <-waits[youngest]:
				wantIs(t, err, client.ErrDeadlock)
			case <-time.After(time.Minute):
				t.Fatal("the deadlock stays")
			}
			wait(t, 15*time.Second)
			for i, w := range waits[:youngest] {
				select {
				case err := <-w:
					t.Fatalf("request %d ended, too: %v", i, err)
				default:
				}
			}
			free()
			u["n1"].must(<-waits[0])
			for _, name := range c.NodeNames() {
				u[name].must(u[name].ls.LeaveForce(t.Context()))
			}
			noLocksLeft(t, c)
		})
	}
}

// TestTakeover_StoppedMaster: a node that waits for an answer finds the next master long before its own
// deadlines, whether the master's process was killed, or is stopped, or is cut off.
func TestTakeover_StoppedMaster(t *testing.T) {
	for _, x := range []struct {
		what string
		most time.Duration
		fail func(c *gulmtest.Cluster, master string)
	}{
		{"killed", 50 * time.Millisecond, (*gulmtest.Cluster).KillServer},
		{"stopped", 1200 * time.Millisecond, func(c *gulmtest.Cluster, master string) { c.Net.Host(master).Pause() }},
		{"without power", 1200 * time.Millisecond, (*gulmtest.Cluster).PowerOffServer},
		{"cut off", 1200 * time.Millisecond, func(c *gulmtest.Cluster, master string) {
			c.Net.Partition([]string{master}, append(c.NodeNames(), c.Config.Lock.Servers...))
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{})
			defer c.Close()
			c.StartAll()
			master := c.AwaitMaster(time.Minute)
			n1 := boot(t, c, "n1")
			n1.must(n1.take("r", client.EX, client.EX, 0).Unlock())
			time.Sleep(20 * time.Second)

			failed := time.Now()
			x.fail(c, master)
			n1.must(n1.take("r", client.EX, client.EX, 0).Unlock())
			if took := time.Since(failed); took > x.most {
				t.Errorf("the master is %s: the next lock after %v", x.what, took)
			}
			c.Net.Host(master).Resume()
		})
	}
}
