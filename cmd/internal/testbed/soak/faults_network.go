package soak

import (
	"fmt"
	"slices"
	"time"
)

// This file has the faults of the network.

// beyondHandover is long enough for a master to hand over, and for the next one to fence.
const beyondHandover = 14 * time.Second

// endureDrops requires that all nodes get locks while packets are dropped.
func (f *fault) endureDrops(length time.Duration, matches ...string) error {
	return withDrops(matches, func() error { return f.endure(length) })
}

func noCause() error { return nil }

func (f *fault) isolate(m *machine) error {
	return withDrops(traffic(m, ""), func() error { return f.silence(m, noCause) })
}

// isolateServer cuts only Raft on a machine that is a node too.
func (f *fault) isolateServer(m *machine) error {
	if !m.isNode() {
		return f.isolate(m)
	}
	f.say("the Raft connections of %s", m.Name)
	return f.endureDrops(beyondFence, slices.Concat(traffic(m, "tcp dport "+raftPort), traffic(m, "tcp sport "+raftPort))...)
}

// partitionLink gives no excuse: a standby forwards the node's stream.
func (f *fault) partitionLink(master *machine) error {
	m := f.anyNode(master)
	f.say("%s and the master %s", m.Name, master.Name)
	return f.endureDrops(beyondFence, from(m)+to(master), from(master)+to(m))
}

func (f *fault) oneWayLink(master *machine) error {
	sender, receiver := f.anyNode(master), master
	if f.coin() {
		sender, receiver = receiver, sender
	}
	f.say("from %s to %s; the master is %s", sender.Name, receiver.Name, master.Name)
	return f.endureDrops(beyondFence, from(sender)+to(receiver))
}

// oneWay leaves a machine without a working connection, although its requests or those of others still arrive.
func (f *fault) oneWay(m *machine) error {
	match, verb := from(m), "send"
	if f.coin() {
		match, verb = to(m), "receive"
	}
	f.say("%s cannot %s until it is fenced", m.Name, verb)
	return withDrops([]string{match}, func() error { return f.untilFenced(m, noCause) })
}

// deaf is a firewall that drops what arrives for the lock server's ports. The machine's own connections work.
func deaf(length time.Duration) func(*fault, *machine) error {
	return func(f *fault, m *machine) error {
		f.say("%s for %v", m.Name, length)
		m.excuseServer()
		return f.endureDrops(length, to(m)+"tcp dport { "+corePort+", "+raftPort+" }")
	}
}

func (f *fault) losePackets(m *machine, percent int, length time.Duration) error {
	f.say("%d%% from and to %s for %v", percent, m.Name, length)
	return withDrops(traffic(m, fmt.Sprint("numgen random mod 100 < ", percent)), func() error { return sleep(f.ctx, length) })
}

func (f *fault) packetLoss(m *machine) error { return f.losePackets(m, 10, beyondFence) }

// heavyLoss excuses the machine with the bad link, and no other: at this rate TCP's backoff can exceed the expiry time.
func (f *fault) heavyLoss(m *machine) error {
	m.excuse(true)
	return f.losePackets(m, 25, beyondHandover)
}

// forgetConnections gives no excuse, not even to a dedicated lock server: new connections work at all times.
func (f *fault) forgetConnections(m *machine) error {
	matches, err := m.connections()
	if err != nil {
		return err
	}
	f.say("%d of %s", len(matches)/2, m.Name)
	return f.endureDrops(beyondFence, matches...)
}

// switchReboot lasts so long that the cluster starts anew. The late machine is not the master's, which gets no time to return.
func (f *fault) switchReboot(master *machine) error {
	late := f.pick(f.nodedNames, master)
	lateBy := beyondFence + brief + below(f.rand, brief)
	f.say("no network for %v, and for %s %.1fs longer; the master is %s", beyondFence, late.Name, lateBy.Seconds(), master.Name)
	return f.whileAwaited(late, func() error {
		return withDrops([]string{""}, func() error {
			return inOrder(f.wait(beyondFence), func() error { return drop(traffic(late, "")...) }, f.wait(lateBy))
		})
	})
}
