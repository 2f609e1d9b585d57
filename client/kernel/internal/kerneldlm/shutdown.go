package kerneldlm

import (
	"time"

	"lock_gulmd/client"
)

// A kernel that releases its last lockspace waits until each former member has closed the connection, or its entry in comms is
// removed. That unmount and the next mount wait with it. No view tells this node of a failure any more, so it asks.

const (
	// shutdownTime is how long Linux 6.1 waits for one member.
	shutdownTime = 3 * time.Minute
	// shutdownPoll is how often the lock servers are asked meanwhile.
	shutdownPoll = 2 * time.Second
)

// watchShutdown sends the states of all nodes while the kernel may wait for one of them, until Close.
func (c *Controller) watchShutdown(states chan<- []client.NodeInfo) {
	for pause(c.ctx, shutdownPoll) {
		if !c.mayAwaitPeers() {
			continue
		}
		nodes, err := c.servers.Nodes(c.ctx)
		if err != nil {
			continue // the kernel's wait also ends by itself
		}
		select {
		case states <- nodes:
		case <-c.ctx.Done():
		}
	}
}

func (c *Controller) mayAwaitPeers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasOnlyFormerPeers() && len(c.notes.Peers) > 1 && time.Since(c.lastLeft) < shutdownTime
}

// hasOnlyFormerPeers reports whether the entries in comms are nodes that no lockspace needs. The caller holds mu.
func (c *Controller) hasOnlyFormerPeers() bool {
	return c.ready.Load() && c.failed == nil && c.notes.Own.DLM != client.DLMOfServers && len(c.notes.Lockspaces)+len(c.foreign) == 0
}

// removeFormerPeers removes the entries of incarnations that have ended. That blocks while the kernel waits for a further node, so
// it does not hold mu. The caller is the goroutine that handles uevents, so no lockspace adds an entry meanwhile.
func (c *Controller) removeFormerPeers(nodes []client.NodeInfo) {
	for _, n := range nodes {
		ended, err := c.forgetEnded(n)
		if ended && err == nil {
			err = c.rmdir(peerDir(n.Number))
		}
		if err != nil {
			c.Log.Warn("an unmount may wait for a node that has failed", "node", n.Name, "err", err)
		}
	}
}

// forgetEnded drops a former member from the notes if its incarnation has ended. addPeer replaces an entry that has no note.
func (c *Controller) forgetEnded(n client.NodeInfo) (ended bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.notes.Peers[n.Number]
	if p == nil || n.Number == c.notes.Own.Number || !c.hasOnlyFormerPeers() {
		return false, nil
	}
	if n.Incarnation < p.Incarnation || n.Incarnation == p.Incarnation && n.State != client.NodeFenced {
		return false, nil
	}
	delete(c.notes.Peers, n.Number)
	return true, c.save()
}
