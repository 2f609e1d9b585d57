package dlm

import (
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// A kernel that releases its last lockspace waits until each former member has closed the connection, or its entry in comms is
// removed. That unmount and the next mount wait with it. No view tells this node of a failure any more, so it asks.

const (
	// shutdownTime is how long Linux 6.1 waits for one member.
	shutdownTime = 3 * time.Minute
	// shutdownPoll is how often the lock servers are asked meanwhile.
	shutdownPoll = 2 * time.Second
)

// nodeStates returns the states of all nodes, or none if the kernel has no connections to them. An error yields none too: the
// kernel's wait also ends by itself.
func (c *Controller) nodeStates() []client.NodeInfo {
	if c.dlm() == machine.DLMOfServers {
		return nil
	}
	nodes, err := c.servers.Nodes(c.ctx)
	if err != nil {
		return nil
	}
	return nodes
}

// markEnded marks the peers whose incarnation has ended as failed, and returns their numbers. The caller holds mu, and no lockspace
// will be started with its present members.
func (c *Controller) markEnded(nodes []client.NodeInfo) (ended []int) {
	if c.notes.Own.DLM == machine.DLMOfServers || len(c.foreign) > 0 {
		return nil
	}
	for _, n := range nodes {
		p := c.notes.Peers[n.Number]
		if p == nil || n.Number == c.notes.Own.Number {
			continue
		}
		if n.Incarnation > p.Incarnation || n.Incarnation == p.Incarnation && n.State == client.NodeFenced {
			p.Failed = true
			ended = append(ended, n.Number)
		}
	}
	return ended
}

// prepareShutdown removes the peers that have ended before the last lockspace is released. The caller holds mu.
func (c *Controller) prepareShutdown(nodes []client.NodeInfo) error {
	if len(c.notes.Lockspaces) > 1 || len(c.markEnded(nodes)) == 0 {
		return nil
	}
	if err := c.save(); err != nil {
		return err
	}
	return c.removePeers()
}

// watchShutdown sends the states of all nodes while the kernel may wait for one of them, until Close.
func (c *Controller) watchShutdown(states chan<- []client.NodeInfo) {
	for timing.Sleep(c.ctx, shutdownPoll) {
		c.mu.Lock()
		waits := c.mayAwaitPeers()
		c.mu.Unlock()
		if waits {
			select {
			case states <- c.nodeStates():
			case <-c.ctx.Done():
			}
		}
	}
}

// mayAwaitPeers reports whether the kernel may be releasing its last lockspace. The caller holds mu.
func (c *Controller) mayAwaitPeers() bool {
	return c.ready.Load() && c.failed == nil && len(c.notes.Lockspaces) == 0 && len(c.notes.Peers) > 1 && time.Since(c.lastLeft) < shutdownTime
}

// removeFormerPeers removes the peers that have ended since. That blocks while the kernel waits for a further node, so mu is
// released. The caller is the goroutine that handles uevents, so no lockspace adds an entry meanwhile.
func (c *Controller) removeFormerPeers(nodes []client.NodeInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mayAwaitPeers() {
		return
	}
	for _, number := range c.markEnded(nodes) {
		if c.ctx.Err() != nil {
			return
		}
		if err := c.removeFormerPeer(number); err != nil {
			c.Log.Warn("an unmount may wait for a node that has failed", "err", err)
		}
	}
}

// removeFormerPeer removes a peer that is marked as failed. The caller holds mu, which is released in between.
func (c *Controller) removeFormerPeer(number int) error {
	if err := c.save(); err != nil {
		return err
	}
	c.removing = true
	c.mu.Unlock()
	err := c.rmdir(peerDir(number))
	c.mu.Lock()
	c.removing = false
	if err != nil {
		return err
	}
	delete(c.notes.Peers, number)
	return c.save()
}
