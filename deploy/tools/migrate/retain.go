package main

import (
	"slices"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// holding is what an old owner has in a lockspace. For an owner that stands for a node, origin is the session that left it.
type holding struct {
	lockspace uint32
	owner     oldOwner
	origin    uint64
}

// retain returns the retained entry for a holding. It waits for the events that would have released the holding in the release.
func (c *conversion) retain(h holding) retained.Entry {
	if number, ok := c.entryOf[h]; ok {
		return *c.entries.Get(number)
	}
	n, p := c.nodeOf(h.owner), c.journalsOf(h.lockspace)
	e := retained.Entry{
		Lockspace: h.lockspace, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Incarnation}, Session: h.origin, JID: retained.NoJournal,
	}
	switch kind := h.owner.kind(); {
	case kind == ofSession:
		e.Session, e.JID = uint64(h.owner), p.journalOf(e.NodeID)
	case kind == orphans && n.State == member.Expired:
		e.JID = p.journalOf(e.NodeID)
	case kind == orphans:
		e.Until = retained.Adoption
	default:
		if jid, left := p.remainsOf(n.Name, h.origin); left != nil {
			e.NodeID, e.JID, e.Until = left.Life, jid, left.until()
		} else if kind == remains || kind == awaitedRemains {
			e.Until = retained.Drop
		}
		if kind == awaited || kind == awaitedRemains {
			e.Until |= retained.Operator
		}
	}
	c.entryOf[h] = c.add(e)
	return *c.entries.Get(c.entryOf[h])
}

// add completes an entry with what follows from its journal and from the state of its node, and returns its number.
func (c *conversion) add(e retained.Entry) uint32 {
	n, _ := c.members.Node(e.Node)
	e.Policy = c.policies[e.Lockspace]
	if e.JID != retained.NoJournal {
		e.Until |= retained.Journal
	}
	if n.State == member.Expired {
		e.Until |= e.Policy.OnFailure()
	}
	if e.Until&retained.Blocked != 0 { // it is about a failure, even if the node has logged in again since
		e.Incarnation = min(e.Incarnation, n.Fence.Incarnation)
	}
	return c.entries.Add(e)
}

// convertJournals keeps dirty journals dirty, and makes the mounted ones so. Each has entries, whether or not locks are left.
func (c *conversion) convertJournals() {
	for _, p := range c.old.Image.Journals {
		space := journal.Space{Lockspace: p.Lockspace}
		for jid, j := range p.Journals {
			space.Journals = append(space.Journals, journal.Journal{Since: j.Since, Attempts: j.Begun, Error: j.Error})
			e := retained.Entry{Lockspace: p.Lockspace, JID: jid}
			for _, left := range j.Left {
				e.NodeID, e.Session, e.Until = left.Life, left.Sessions[0], left.until()
				c.add(e)
			}
			// A node that was replaying it may still write to it. The release did not record the session of Awaits.
			e.Replayer = true
			if n, ok := c.members.Node(j.Awaits); ok {
				e.NodeID, e.Until = member.NodeID{Node: n.Name, Incarnation: n.Incarnation}, retained.Operator
				c.add(e)
			}
			if s, ok := c.members.Session(j.Recoverer); ok {
				e.NodeID, e.Session, e.Until = member.NodeID{Node: s.Node, Incarnation: s.Incarnation}, s.Number, 0
				c.add(e)
			}
		}
		for _, m := range p.Mounts {
			if m.JID != retained.NoJournal {
				c.retain(holding{lockspace: p.Lockspace, owner: oldOwner(m.Session)})
			}
		}
		if c.entries.In(p.Lockspace) {
			c.image.Journals = append(c.image.Journals, space)
		}
	}
}

func (c *conversion) isDirty(lockspace uint32, jid int) bool {
	return slices.ContainsFunc(c.entries.All(), func(e retained.Entry) bool { return e.Lockspace == lockspace && e.JID == jid })
}

// journalsOf returns the journals of a lockspace, which may be none.
func (c *conversion) journalsOf(lockspace uint32) *oldJournals {
	all := c.old.Image.Journals
	if i := slices.IndexFunc(all, func(p oldJournals) bool { return p.Lockspace == lockspace }); i >= 0 {
		return &all[i]
	}
	return &oldJournals{}
}

// journalOf returns the journal that an incarnation has mounted, or else one that it has left dirty.
func (p *oldJournals) journalOf(id member.NodeID) int {
	for _, m := range p.Mounts {
		if m.Life == id && m.JID != retained.NoJournal {
			return m.JID
		}
	}
	for jid, j := range p.Journals {
		if slices.ContainsFunc(j.Left, func(r oldRemains) bool { return r.Life == id }) {
			return jid
		}
	}
	return retained.NoJournal
}

// remainsOf returns the record of what a session left, nil if there is none, and the journal that it waits for.
func (p *oldJournals) remainsOf(node string, session uint64) (jid int, left *oldRemains) {
	matches := func(r oldRemains) bool { return r.Life.Node == node && slices.Contains(r.Sessions, session) }
	for jid, j := range p.Journals {
		if i := slices.IndexFunc(j.Left, matches); i >= 0 {
			return jid, &j.Left[i]
		}
	}
	if i := slices.IndexFunc(p.Late, matches); i >= 0 {
		return retained.NoJournal, &p.Late[i]
	}
	return retained.NoJournal, nil
}
