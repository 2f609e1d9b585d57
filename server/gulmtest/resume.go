package gulmtest

import (
	"slices"
	"time"

	"lock_gulmd/client"
)

const (
	// resumePoll is how often BreakResume looks at a node's stream.
	resumePoll = 250 * time.Microsecond
	// resumeLimit is how long it waits for the stream to end, or to be attached.
	resumeLimit = time.Second
)

// BreakResume loses the master's replies to a node for the time first, and resets their connections. As soon as the node has attached
// its next stream, it does the same for the time second. It reports whether it got that far; other faults can prevent it.
//
// The node must have one session, and a round trip to the master must take at least 1 ms. Then no repeated request is answered
// between the two resets.
func (c *Cluster) BreakResume(node string, first, second time.Duration) bool {
	master := c.Master()
	if master == "" || !c.awaitStream(node, true) {
		return false
	}
	c.loseReplies(master, node, first)
	if !c.awaitStream(node, false) || !c.awaitStream(node, true) {
		return false
	}
	c.loseReplies(master, node, second)
	return c.awaitStream(node, false)
}

func (c *Cluster) loseReplies(server, node string, d time.Duration) {
	c.Net.CutOneWay(server, node)
	time.Sleep(d)
	c.Net.Break(server, node)
	c.Net.HealOneWay(server, node)
}

// awaitStream waits until the node has a stream, or has none. It returns false after resumeLimit.
func (c *Cluster) awaitStream(node string, attached bool) bool {
	for began := time.Now(); time.Since(began) < resumeLimit; time.Sleep(resumePoll) {
		if slices.ContainsFunc(c.Node(node).clients(), func(n *client.Node) bool { return n.Master() != "" }) == attached {
			return true
		}
	}
	return false
}
