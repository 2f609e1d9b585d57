package heartbeat

import "time"

// A node whose stream a standby forwards is silent when the standby is. So the node gets a full expiry time from then to
// come by another way, but only once until it is heard of: it may have failed together with the standby.

// SetForwarder records that a session has a new stream, and which lock server forwards it, "" for none.
func (b *Beats) SetForwarder(session uint64, server string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.contact(session)
	c.forwardedBy, c.acknowledged = server, false
}

// SpareForwarded gives a full expiry time from now to the sessions whose streams are, or were, forwarded by servers that were
// silent for longer than limit. silences returns how long each server was silent.
func (b *Beats) SpareForwarded(silences func() map[string]time.Duration, limit time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var known map[string]time.Duration
	for _, c := range b.contacts {
		if c.forwardedBy == "" {
			continue
		}
		if known == nil {
			known = silences()
		}
		if silent, ok := known[c.forwardedBy]; !c.spared && (!ok || silent > limit) {
			c.timer, c.spared = time.Now(), true
		}
	}
}

// Forwarder returns the lock server that forwards the stream of a session, "" for none.
func (b *Beats) Forwarder(session uint64) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.contacts[session]; c != nil {
		return c.forwardedBy
	}
	return ""
}
