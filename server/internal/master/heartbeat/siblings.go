package heartbeat

import "time"

// siblings are the sessions of one machine, as of the last look at the state. Heartbeats do not wait for the state,
// which may be busy. Beats.mu guards them.
type siblings struct {
	contacts []*contact
	// server is the one of contacts that belongs to the machine's lock server, nil if none does.
	server *contact
	// heard: a message of the machine has arrived in this term.
	heard bool
}

// machine returns the sessions of a node. The caller holds mu.
func (b *Beats) machine(node string) *siblings {
	m := b.machines[node]
	if m == nil {
		m = &siblings{}
		b.machines[node] = m
	}
	return m
}

// noteArrival gives all sessions a full expiry time from the machine's first message. They reconnect one by one, and
// after a long outage the others would be late the moment that the first one ends the wait for the machine.
func (m *siblings) noteArrival(at time.Time) {
	if m.heard {
		return
	}
	m.heard = true
	for _, c := range m.contacts {
		c.restartTimer(at)
	}
}

// excuseServer keeps the lock server from being late before another session of its machine is. It holds no locks, so
// only the silence of the whole machine is a reason for a fence.
func (m *siblings) excuseServer(sibling *contact, now time.Time) {
	if m.server != nil {
		m.server.restartTimer(sibling.timerAt(now))
	}
}

// mayFail reports whether the node is being expired, or has a session that would fail it and whose timer was started
// before the given time.
func (m *siblings) mayFail(before, now time.Time) bool {
	for _, c := range m.contacts {
		if c.failsNode && (c.expiring || c.timerAt(now).Before(before)) {
			return true
		}
	}
	return false
}

// AskSiblings calls ask, once, for the sessions whose silence delays the first heartbeat of a stream; see AcknowledgeSafe. A login
// would otherwise take up to a heartbeat period.
func (b *Beats) AskSiblings(slack time.Duration, ask func(session uint64)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for session, p := range b.pending {
		if b.contact(session).acknowledged {
			continue
		}
		for _, c := range b.machine(p.Node).contacts {
			if c.failsNode && !c.asked && p.At.Sub(c.timer) > slack {
				c.asked = true
				ask(c.session)
			}
		}
	}
}
