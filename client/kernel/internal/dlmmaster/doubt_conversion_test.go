package dlmmaster

import (
	"bytes"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// withLostGrant runs tests in which the servers still have n1's conversion of "c" from NL to EX queued, behind n2's lock. They have lost
// n2's unlock, the grant, and what lost does. Either node's correction may come first.
func withLostGrant(t *testing.T, lost func(c *gulmtest.Cluster, x *lkb, b *kernel), check func(t *testing.T, x *lkb, b *kernel)) {
	for _, slow := range []string{"n1", "n2"} {
		t.Run(slow+" is slow", func(t *testing.T) {
			run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				x, y := a.holdIn("c", client.NL), b.hold("c")
				x.convert(client.EX, 0)
				time.Sleep(time.Second)
				c.LoseEntries(func() {
					y.release()
					x.want(granted, client.EX)
					lost(c, x, b)
					for _, server := range []string{"lk1", "lk2", "lk3"} {
						c.Net.SetDelay(slow, server, 100*time.Millisecond, 0)
					}
				})
				time.Sleep(30 * time.Second)
				check(t, x, b)
				wantFenced(t, c, false)
			})
		})
	}
}

func giveUp(_ *gulmtest.Cluster, x *lkb, _ *kernel) {
	x.convert(client.NL, 0)
	x.want(granted, client.NL)
	time.Sleep(100 * time.Millisecond)
}

func wantFree(t *testing.T, _ *lkb, b *kernel) {
	if !b.isGrantedWithin("c", time.Minute) {
		t.Error("the servers have a mode that the kernel has given up")
	}
}

func TestDoubt_GrantGivenUp(t *testing.T) { withLostGrant(t, giveUp, wantFree) }

func TestDoubt_GrantGivenUpWithoutAnswer(t *testing.T) {
	withLostGrant(t, func(c *gulmtest.Cluster, x *lkb, b *kernel) {
		c.Net.SetDelay("n1", c.Master(), time.Hour, 0)
		giveUp(c, x, b)
		c.Net.SetDelay("n1", c.Master(), 0, 0)
	}, wantFree)
}

// The second conversion starts from NL, so it reads the value block and does not write it.
func TestDoubt_GrantGivenUpAndRequestedAgain(t *testing.T) {
	stale := bytes.Repeat([]byte("x"), valueLen)
	withLostGrant(t, func(c *gulmtest.Cluster, x *lkb, b *kernel) {
		giveUp(c, x, b)
		z := b.hold("c")
		x.value = stale
		x.convert(client.EX, flagValue)
		time.Sleep(100 * time.Millisecond)
		c.Net.SetDelay(c.Master(), "n1", time.Hour, 0)
		z.release()
		c.Net.SetDelay(c.Master(), "n1", 0, 0)
	}, func(t *testing.T, x *lkb, b *kernel) {
		x.want(granted, client.EX)
		giveUp(nil, x, b)
		z := b.lock("c", client.PR, flagValue)
		if z.want(granted, client.PR); bytes.Equal(z.value, stale) {
			t.Errorf("the value block is %q", z.value)
		}
	})
}

// The servers have lost n1's return from EX, and what n2 wrote after it. What n1 starts during the outage must not write its old value.
func TestDoubt_RequestAfterLostWeakening(t *testing.T) {
	for name, mode := range map[string]client.Mode{"up": client.PR, "down": client.NL} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				x := a.hold("c")
				b.holdIn("c", client.NL)
				c.LoseEntries(func() {
					x.write("old", client.CR)
					y := b.holdIn("c", client.PW)
					y.write("new", client.NL)
					time.Sleep(100 * time.Millisecond)
					y.release()
				})
				x.convert(mode, flagValue)
				x.want(granted, mode)
				y := b.lock("c", client.PR, flagValue)
				if y.want(granted, client.PR); y.status&uint32(client.ValueNotValid) == 0 {
					t.Errorf("the value block %q is valid", y.value)
				}
				wantFenced(t, c, false)
			})
		})
	}
}
