package gulmtest

import (
	"errors"
	"slices"
	"time"

	"lock_gulmd/client"
)

// LoseEntries makes a cluster of one or three servers lose the log entries that f causes, by a single bad disk. Of three,
// one standby is cut off meanwhile, the other one forgets, and the master loses power. It returns at once, and that
// server starts again when the others have elected a master without it.
func (c *Cluster) LoseEntries(f func()) {
	c.t.Helper()
	time.Sleep(2 * time.Second) // until the standbys have everything
	master := c.AwaitMaster(time.Minute)
	standbys := slices.DeleteFunc(slices.Clone(c.Config.Lock.Servers), func(s string) bool { return s == master })
	if len(standbys) == 0 {
		disk := c.CopyDisk(master)
		f()
		c.ForgetSince(master, disk)
		return
	}

	forgetful, apart := standbys[0], standbys[1:]
	disk := c.CopyDisk(forgetful)
	c.Net.Partition(apart, []string{master, forgetful})
	f()
	c.PowerOffServer(master)
	c.ForgetSince(forgetful, disk)
	c.Net.HealAll()
	c.startAfterElection(master)
}

func (c *Cluster) startAfterElection(name string) {
	if c.Master() != "" {
		c.StartServer(name)
		return
	}
	time.AfterFunc(100*time.Millisecond, func() { c.startAfterElection(name) })
}

// Blackout cuts the power of all lock servers, whose disks lose nothing. After the outage they start one after the
// other, gap apart. It returns when the last one has started.
func (c *Cluster) Blackout(outage, gap time.Duration) {
	c.t.Helper()
	for _, name := range c.Config.Lock.Servers {
		c.PowerOffServer(name)
	}
	for _, name := range c.Config.Lock.Servers {
		time.Sleep(outage)
		c.StartServer(name)
		outage = gap
	}
}

// IsFencedForLoss reports whether a call has failed because this boot was expired or switched off after the servers lost
// entries. That may happen to a healthy node.
func (l *Boot) IsFencedForLoss(err error) bool {
	return err != nil && l.node.c.Disk.haveServersForgotten() && (errors.Is(err, client.ErrNodeExpired) || l.ctx.Err() != nil)
}
