package state_test

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// grant names a lock or a byte range that is held. Parts of a range that was split have the
// same token.
type grant struct{ token, start uint64 }

// holding is a lock or a byte range with who holds it.
type holding struct {
	lockspace uint32
	name      string
	mode      lock.Mode
	byteRange bool
	// persistent: it becomes an orphan when its session ends.
	persistent bool
	session    uint64
	entry      uint32
}

func holdings(s *state.State) map[grant]holding {
	held := map[grant]holding{}
	for r := range s.Locks().Walk {
		for _, l := range r.Locks {
			if l.Queue != lock.QueueWaiting {
				held[grant{l.Token, 0}] = holding{
					r.Lockspace, string(r.Name), l.Granted, false, l.Flags&lock.Persistent != 0, uint64(l.Session), l.Entry,
				}
			}
		}
	}
	for f := range s.Locks().Ranges().Walk() {
		for _, r := range f.Ranges {
			held[grant{r.Token, r.Start}] = holding{f.Lockspace, string(f.Name), lock.NL, true, false, r.Owner.Session, r.Owner.Entry}
		}
	}
	return held
}

// leftModel says for each lock and range whose session is gone what it waits for, as follows
// from the commands alone: a naive twin of the retained entries, kept lock by lock.
type leftModel struct {
	left map[grant]*leftLock
	// dirty are the journals that incarnations left, by lockspace.
	dirty map[mountOf]int
	// reached counts releases by the event that brought them.
	reached map[string]int
}

type leftLock struct {
	holding
	id    member.NodeID
	until retained.Condition
	jid   int
}

// mountOf names the mount that an incarnation has in a lockspace.
type mountOf struct {
	lockspace uint32
	member.NodeID
}

func newLeftModel() *leftModel {
	return &leftModel{map[grant]*leftLock{}, map[mountOf]int{}, map[string]int{}}
}

// step is one command with the state before it and after it.
type step struct {
	before, after *state.State
	command       state.Command
	result        state.Result
	held          map[grant]holding // before
}

// check follows a command, and returns what the state retains or releases against the model.
func (m *leftModel) check(x *step) error {
	m.follow(x)
	m.clear(retained.View, func(l *leftLock) bool {
		v := x.after.Views().View(l.lockspace)
		return v == nil || v.Member(l.session) == nil
	})
	now := holdings(x.after)
	for id, l := range m.left {
		if l.until == 0 {
			m.reached[fmt.Sprintf("released by %T", x.command)]++
			delete(m.left, id)
			continue
		}
		h, held := now[id]
		switch {
		case !held:
			return fmt.Errorf("%+v is released and waits for %#x", *l, l.until)
		case h.entry == 0:
			return fmt.Errorf("%+v has a new owner and waits for %#x", *l, l.until)
		}
		if e := x.after.Retained().Get(h.entry); e.Until != l.until || e.Until&retained.Journal != 0 && e.JID != l.jid {
			return fmt.Errorf("%+v waits for %#x of journal %d, want %#x of %d", *l, e.Until, e.JID, l.until, l.jid)
		}
	}
	for id, h := range now {
		if h.entry != 0 && m.left[id] == nil {
			return fmt.Errorf("%+v is retained and waits for nothing", h)
		}
	}
	return m.checkPassed(x, now)
}

// checkPassed checks that only a recovery was granted locks beside retained ones with which
// they are incompatible, and only if those wait for nothing but the recovery.
func (m *leftModel) checkPassed(x *step, now map[grant]holding) error {
	for id, h := range now {
		if _, old := x.held[id]; old || h.entry != 0 || h.byteRange {
			continue
		}
		for _, l := range m.left {
			if l.byteRange || l.lockspace != h.lockspace || l.name != h.name || compatible(l.mode, h.mode) {
				continue
			}
			if claimedBefore(x.held, &h, l.mode) {
				continue
			}
			m.reached["passed"]++
			if l.until&^(retained.Journal|retained.Drop) != 0 || !x.after.Journals().MayRecover(h.lockspace, h.session) {
				return fmt.Errorf("%+v was granted beside %+v", h, *l)
			}
		}
	}
	return nil
}

// claimedBefore reports whether the session held the resource in a mode that is incompatible with
// another one: then it converts now to a weaker mode.
func claimedBefore(held map[grant]holding, now *holding, mode lock.Mode) bool {
	for _, h := range held {
		if h.session == now.session && h.lockspace == now.lockspace && h.name == now.name && !compatible(h.mode, mode) {
			return true
		}
	}
	return false
}

// follow does what a command means for the locks that are left.
func (m *leftModel) follow(x *step) {
	switch c := x.command.(type) {
	case state.Login:
		m.reboot(x, c.LoginRequest)
		return
	case state.ServerEntered:
		if !m.serverReturned(x, c) {
			m.reboot(x, c.Login())
		}
	case *state.Batch:
		m.request(x, c.Groups[0].Session, &c.Groups[0].Requests[0])
		return
	}
	if x.result.Reason != reason.None {
		return
	}

	switch c := x.command.(type) {
	case state.Expire:
		m.fail(x, c.NodeID)
	case state.FenceSucceeded:
		m.clear(retained.Fence, func(l *leftLock) bool { return l.id.Node == c.Node })
	case state.FenceAcknowledged:
		m.acknowledge(x, c)
	case state.LeaseEnded:
		m.clear(^retained.Condition(0), func(l *leftLock) bool {
			lease := x.before.Locks().Space(l.lockspace).Lease
			return l.id.Node == c.Node && lease > 0 && int64(lease) <= c.Silent
		})
	case state.Logout, state.EndSession, state.ServerLeft, state.ServerEntered:
		for _, session := range x.result.Ended {
			m.end(x, session)
		}
	}
}

// acknowledge ends what a failure has left blocked. From level 4 on, the acknowledgement of an absent node whose failure needs none
// says that it is off for good, which also gives up its orphans and withdrawn locks.
func (m *leftModel) acknowledge(x *step, c state.FenceAcknowledged) {
	n, _ := x.before.Members().Node(c.Node)
	doubt := x.before.Doubt()
	forGood := x.before.Level() >= 4 && n.Incarnation == c.Incarnation && n.State != member.LoggedIn && n.State != member.Expired &&
		(doubt.Opened == 0 || slices.Contains(doubt.Settled, c.Node))
	for _, l := range m.left {
		forGood = forGood && (l.id.Node != c.Node || l.until&retained.Operator == 0)
	}
	cleared := retained.Blocked
	if forGood {
		cleared |= retained.Drop | retained.Adoption
	}
	m.clear(cleared, func(l *leftLock) bool { return l.id.Node == c.Node })
}

func (m *leftModel) clear(conditions retained.Condition, match func(*leftLock) bool) {
	for _, l := range m.left {
		if match(l) {
			l.until &^= conditions
		}
	}
}

// leave makes what a session holds, as far as it matches, wait for a condition.
func (m *leftModel) leave(x *step, session uint64, until retained.Condition, jid int, match func(*holding) bool) {
	s, _ := x.before.Members().Session(session)
	for id, h := range x.held {
		if h.entry == 0 && h.session == session && match(&h) && m.left[id] == nil {
			m.left[id] = &leftLock{h, member.NodeID{Node: s.Node, Incarnation: s.Incarnation}, until, jid}
		}
	}
}

// journalOf returns the journal that an incarnation has mounted or left.
func (m *leftModel) journalOf(x *step, lockspace uint32, id member.NodeID) (jid int, mounted bool) {
	sp, _ := x.before.Journals().Space(lockspace)
	for _, mount := range sp.Mounts {
		if mount.NodeID == id && mount.JID != journal.NoJID {
			return mount.JID, true
		}
	}
	if jid, ok := m.dirty[mountOf{lockspace, id}]; ok {
		return jid, false
	}
	return journal.NoJID, false
}

func (m *leftModel) fail(x *step, id member.NodeID) {
	jids := map[uint32]int{}
	for sp := range x.before.Locks().Spaces(0) {
		jid, mounted := m.journalOf(x, sp.Number, id)
		jids[sp.Number] = jid
		if mounted {
			m.dirty[mountOf{sp.Number, id}] = jid
		}
	}
	conditions := func(lockspace uint32) retained.Condition {
		until := x.before.Locks().Space(lockspace).Policy.OnFailure()
		if jids[lockspace] != journal.NoJID {
			until |= retained.Journal
		}
		return until
	}

	for _, l := range m.left {
		switch {
		case l.id.Node != id.Node:
		case l.until == retained.Adoption:
			l.until = conditions(l.lockspace)
			l.jid = jids[l.lockspace]
		default:
			l.until |= conditions(l.lockspace) &^ retained.Journal
		}
	}
	for _, s := range x.before.Members().Sessions() {
		if s.Node != id.Node {
			continue
		}
		for lockspace, jid := range jids {
			m.leave(x, s.Number, conditions(lockspace), jid, func(h *holding) bool { return h.lockspace == lockspace })
		}
	}
	for _, l := range m.left {
		if v := x.before.Views().View(l.lockspace); l.id == id && v != nil && v.Member(l.session) != nil {
			l.until |= retained.View
		}
	}
}

// serverReturned is for a node that was a lock server only and has booted: its earlier incarnation ends
// without a fence, and nothing waits for an operator because of that. It reports false for others.
func (m *leftModel) serverReturned(x *step, c state.ServerEntered) bool {
	n, _ := x.before.Members().Node(c.Server)
	if !c.Follows || c.BootID == "" || n.State != member.LoggedIn || n.BootID == c.BootID {
		return false
	}
	for _, s := range x.before.Members().Sessions() {
		if s.Node == c.Server && !s.Flags.Has(member.Server) {
			return false
		}
	}
	for _, l := range m.left {
		isOrphan := l.until&retained.Adoption != 0 && x.before.Level() >= 5
		if l.id.Node == c.Server && (l.until&retained.Blocked != 0 || isOrphan) {
			return false
		}
	}
	m.fail(x, member.NodeID{Node: n.Name, Incarnation: n.Incarnation})
	m.clear(retained.Blocked, func(l *leftLock) bool { return l.id.Node == c.Server })
	return true
}

// reboot is for a login that may say that the machine has booted since.
func (m *leftModel) reboot(x *step, req member.LoginRequest) {
	old, _ := x.before.Members().Node(req.Node)
	if x.result.Reason == reason.None && x.result.Login.Incarnation != old.Incarnation && old.HasRebooted(&req) {
		defer m.clear(retained.Adoption, func(l *leftLock) bool { return l.id.Node == req.Node })
	}
	id, gone := x.before.Members().Rebooted(req)
	if !gone {
		return
	}
	if n, _ := x.before.Members().Node(id.Node); n.State == member.LoggedIn {
		m.fail(x, id)
	}
	m.clear(retained.Fence, func(l *leftLock) bool { return l.id.Node == id.Node })
}

// end is for a session that ended without a failure of its node.
func (m *leftModel) end(x *step, session uint64) {
	for sp := range x.before.Locks().Spaces(lock.Session(session)) {
		m.abandon(x, session, sp.Number)
	}
	m.leave(x, session, retained.Adoption, journal.NoJID, func(h *holding) bool { return h.persistent })
}

// abandon is for a mount that ended without an unmount.
func (m *leftModel) abandon(x *step, session uint64, lockspace uint32) {
	sp, _ := x.before.Journals().Space(lockspace)
	if mount, ok := sp.Mount(session); ok && mount.JID != journal.NoJID {
		m.dirty[mountOf{lockspace, mount.NodeID}] = mount.JID
		m.leave(x, session, retained.Journal, mount.JID, func(h *holding) bool { return h.lockspace == lockspace })
	}
}

// replayed is for one journal of a lockspace, or for all with NoJID.
func (m *leftModel) replayed(lockspace uint32, jid int) {
	for mount, dirty := range m.dirty {
		if mount.lockspace == lockspace && (jid == journal.NoJID || jid == dirty) {
			delete(m.dirty, mount)
		}
	}
	m.clear(retained.Journal, func(l *leftLock) bool { return l.lockspace == lockspace && (jid == journal.NoJID || jid == l.jid) })
	if jid == journal.NoJID {
		m.clear(retained.Drop, func(l *leftLock) bool { return l.lockspace == lockspace })
	}
}

// request follows a request that was applied now.
func (m *leftModel) request(x *step, session uint64, req *state.Request) {
	if len(x.result.Replies) != 1 || x.result.Replies[0].Outcome == lock.Refused || req.Seq <= x.before.Applied(session) {
		return
	}
	who, _ := x.before.Members().Session(session)
	reply := &x.result.Replies[0]
	_, journals := x.before.Journals().Space(req.Lockspace)

	switch {
	case req.Op == state.OpWithdraw && journals:
		m.abandon(x, session, req.Lockspace)
	case req.Op == state.OpWithdraw:
		m.leave(x, session, retained.Drop, journal.NoJID, func(h *holding) bool {
			return h.lockspace == req.Lockspace && lock.Matches(req.Name, []byte(h.name))
		})
	case req.Op == state.OpMounted:
		m.replayed(req.Lockspace, journal.NoJID)
	case req.Op == state.OpRecovered && len(req.Value) == 0:
		m.replayed(req.Lockspace, int(req.JID))
	case req.Op == state.OpDrop:
		m.clear(retained.Drop, func(l *leftLock) bool {
			return l.until == retained.Drop && l.lockspace == req.Lockspace && (len(req.Node) == 0 || l.id.Node == string(req.Node)) &&
				lock.Matches(req.Name, []byte(l.name))
		})
	case req.Op == state.OpPurge:
		m.clear(retained.Adoption, func(l *leftLock) bool {
			return l.id.Node == who.Node && (req.Lock == 0 || l.session == uint64(req.Lock))
		})
	case req.Op == state.OpLock && req.Flags&lock.Orphan != 0:
		if l := m.left[grant{reply.Token, 0}]; l != nil && l.id.Node == who.Node {
			l.until &^= retained.Adoption
		}
	}
}
