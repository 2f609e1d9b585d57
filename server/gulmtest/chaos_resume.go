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

// resumeFaults are added for a workload with a KernelPace.
var resumeFaults = []fault{{6, "resume broken", func(x *Chaos) bool { return x.breakResume(x.anyNode()) }}}

func (x *Chaos) breakResume(node string) bool {
	if !x.needUp(node) {
		return false
	}
	pace, rnd := x.Workload.KernelPace, (&Seed{N: x.choices}).Rand("losses")
	for _, server := range x.servers() {
		x.Cluster.Net.SetDelay(node, server, time.Millisecond, time.Millisecond)
	}
	began := time.Now()
	first := upTo(rnd, 4*pace)
	second := upTo(rnd, pace)
	if !x.Cluster.BreakResume(node, first, second) {
		// During a long loss, a standby may begin to forward the stream. The reset then misses it.
		began, first = time.Now(), first/4
		if !x.Cluster.BreakResume(node, first, second) {
			return false
		}
	}
	for _, call := range x.Workload.kernel.openSince(began.Add(first)) {
		if call.by.holder.Node == node {
			x.Workload.hit(call.name + " across a broken resume")
		}
	}
	return true
}

// checkCallsEnd demands a result for each call that the kernel workers have started so far.
func (x *Chaos) checkCallsEnd() {
	began, ledger := time.Now(), &x.Workload.kernel
	for len(ledger.openSince(began)) > 0 && time.Since(began) < mendLimit {
		time.Sleep(100 * time.Millisecond)
	}
	for _, call := range ledger.openSince(began) {
		call.by.fail("%s has no result after %v", call.name, time.Since(call.began))
	}
}
