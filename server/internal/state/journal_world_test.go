package state_test

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// The world of TestSearch_journals: machines that mount one file system with a journal for
// each, and write records under one exclusive lock. It knows what is so on the machines and on
// the disk: who may be writing into which journal, and which journals have records that were
// not replayed.
const (
	diskJournals = 3
	noJournal    = -1
)

// jids is a set of journals.
type jids uint8

func (s jids) has(jid int) bool { return s>>jid&1 != 0 }

// mounter is the truth about one node.
type mounter struct {
	session     uint64 // of the running incarnation, 0 for none
	incarnation uint64
	// expired: declared dead. It may go on writing until its fence succeeds.
	expired bool
	// asked: it has asked for a mount, and not ended that.
	asked, spectator bool
	first            bool
	own              int8 // journal, noJournal for none
	replays          jids
	// holds: it was granted the lock, which was neither given back nor released.
	holds bool
	// failed: it has once failed to replay a journal, which is enough for a search.
	failed bool
}

// writes reports whether the node may be writing into a journal.
func (m *mounter) writes(jid int) bool {
	return m.session != 0 && (int(m.own) == jid || m.first || m.replays.has(jid))
}

// stop ends the mount.
func (m *mounter) stop() {
	m.asked, m.spectator, m.first, m.own, m.replays = false, false, false, noJournal, 0
}

type journalWorld struct {
	*state.State
	apply    apply
	policy   retained.Policy
	mounters [machines]mounter
	// dirty are the journals with records that were not replayed, covers those of them with
	// records that were written under the lock.
	dirty, covers jids
}

// newJournalWorld has all nodes logged in. With mounted each has its journal as well, the first
// one holds the lock, and the second waits for it.
func newJournalWorld(ap apply, policy retained.Policy, mounted bool) *journalWorld {
	w := &journalWorld{State: state.New(), apply: realApply, policy: policy}
	w.apply(w.State, state.BeginTerm{Term: 1, Server: "s1"})
	// A session that stays keeps the lockspace, and its number.
	keeper := w.apply(w.State, login("keeper", "boot1", 1)).Login.Number
	w.apply(w.State, batch(group(keeper, 0, state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("gfs"), Policy: policy})))

	var errs []error
	for i := range w.mounters {
		w.mounters[i].own = noJournal
		errs = append(errs, w.logIn(i, false))
	}
	for i := range w.mounters {
		if mounted {
			errs = append(errs, w.mount(i, 0))
		}
		if w.mounters[i].first {
			errs = append(errs, w.allReplayed(i))
		}
	}
	if mounted {
		errs = append(errs, w.lock(0), w.lock(1))
	}
	for _, err := range errs {
		if err != nil {
			panic(err)
		}
	}
	w.apply = ap
	return w
}

func (w *journalWorld) core() *state.State { return w.State }

func (w *journalWorld) with(s *state.State) *journalWorld {
	c := *w
	c.State = s
	return &c
}

func (w *journalWorld) key() string {
	parts := []string{string([]byte{byte(w.dirty), byte(w.covers)})}
	sp, _ := w.Journals().Space(1)
	for i := range w.mounters {
		m, name := &w.mounters[i], machineNames[i]
		n, _ := w.Members().Node(name)
		b := []byte{
			byte(n.State), byte(m.incarnation), byte(m.own + 1), byte(m.replays), flags(i == machines-1), // may be a spectator
			flags(m.session != 0, m.expired, m.asked, m.spectator, m.first, m.holds, m.failed),
		}
		b = append(b, locksOf(w.State, name, m.session)...)
		b = append(b, retainedOf(w.State, name)...)
		for at := range sp.Mounts {
			if sp.Mounts[at].Session == m.session {
				b = append(b, byte(at), byte(sp.Mounts[at].State))
			}
		}
		for jid := range sp.Journals {
			j := &sp.Journals[jid]
			b = append(b, flags(j.Replayer == m.session && m.session != 0, slices.Contains(j.Failed, m.session)))
		}
		parts = append(parts, string(b))
	}
	slices.Sort(parts[1:])
	return strings.Join(parts, "\xfe")
}

// send applies a command that must not be refused; the machines do what they are told.
func (w *journalWorld) send(c state.Command) (state.Result, error) {
	r := w.apply(w.State, c)
	if r.Reason != reason.None {
		return r, fmt.Errorf("%T is refused: %v", c, r.Reason)
	}
	for _, e := range r.Events {
		if e.Kind != lock.EventGranted {
			continue
		}
		if err := w.granted(w.of(uint64(e.Session)), "from the queue"); err != nil {
			return r, err
		}
	}
	for _, e := range r.Journals {
		i := w.of(e.Session)
		if i < 0 || w.mounters[i].expired {
			return r, fmt.Errorf("%+v is for a session that is over", e)
		}
		if m := &w.mounters[i]; e.Kind == journal.EventMounted {
			m.own = int8(e.JID)
			m.first = e.First
		} else {
			m.replays |= 1 << e.JID
		}
	}
	return r, nil
}

// of returns the node of a session, -1 for none.
func (w *journalWorld) of(session uint64) int {
	return slices.IndexFunc(w.mounters[:], func(m mounter) bool { return m.session == session && session != 0 })
}

// granted: a node has the lock from now on, and not as part of a recovery.
func (w *journalWorld) granted(i int, how string) error {
	if i < 0 {
		return fmt.Errorf("the lock was granted to a session that is over")
	}
	for k := range w.mounters {
		if k != i && w.mounters[k].holds {
			return fmt.Errorf("%s was granted the lock (%s) while %s, live or not fenced, has it", machineNames[i], how, machineNames[k])
		}
	}
	if w.covers != 0 {
		return fmt.Errorf("%s was granted the lock (%s) before journal %d is replayed", machineNames[i], how, bits.TrailingZeros8(uint8(w.covers)))
	}
	w.mounters[i].holds = true
	return nil
}

// ask sends a request of a node.
func (w *journalWorld) ask(i int, req state.Request) (lock.Reply, error) {
	session := w.mounters[i].session
	req.Seq = w.Applied(session) + 1
	req.Lockspace = 1
	r, err := w.send(batch(group(session, req.Seq-1, req)))
	if err != nil {
		return lock.Reply{}, err
	}
	return r.Replies[0].Reply, nil
}

// report sends a request that must be accepted exactly if it is due.
func (w *journalWorld) report(i int, req state.Request, due bool) error {
	r, err := w.ask(i, req)
	if err == nil && (r.Outcome == lock.Noted) != due {
		err = fmt.Errorf("due %v, answered %v", due, r.Reason)
	}
	return err
}

// abandon: a mount is over, or its node is declared dead, and its journal was not cleaned.
func (w *journalWorld) abandon(i int) {
	m := &w.mounters[i]
	if m.own != noJournal {
		w.dirty |= 1 << m.own
		if m.holds {
			w.covers |= 1 << m.own
		}
	}
}

// off: a node writes no more, and all that it held is gone or waits for a journal.
func (w *journalWorld) off(i int) {
	w.abandon(i)
	m := &w.mounters[i]
	m.stop()
	m.session, m.expired, m.holds = 0, false, false
}

// logIn begins an incarnation; rebooted says that the one before it is over.
func (w *journalWorld) logIn(i int, rebooted bool) error {
	m := &w.mounters[i]
	c := login(machineNames[i], fmt.Sprint("boot", m.incarnation+1), byte(m.incarnation+1))
	if rebooted {
		c.Replaces = m.incarnation
		w.off(i)
	}
	r, err := w.send(c)
	m.session = r.Login.Number
	m.failed = false
	m.incarnation++
	return err
}

func (w *journalWorld) mount(i int, flags lock.Flags) error {
	if _, err := w.ask(i, state.Request{Op: state.OpJoin, Name: []byte("gfs"), Policy: w.policy}); err != nil {
		return err
	}
	m := &w.mounters[i]
	m.asked = true
	m.spectator = flags&state.MountSpectator != 0
	r, err := w.ask(i, state.Request{Op: state.OpMount, Flags: flags, Journals: diskJournals})
	switch {
	case err != nil:
		return err
	case r.Outcome == lock.Mounted && !m.spectator:
		m.own = int8(r.Number)
		m.first = r.Status == lock.FirstMounter
	case r.Outcome != lock.Mounted && r.Outcome != lock.Queued:
		return fmt.Errorf("%s mounts: %v", machineNames[i], r.Reason)
	}
	return nil
}

// allReplayed is the report of the first mounter.
func (w *journalWorld) allReplayed(i int) error {
	m := &w.mounters[i]
	due := m.first && !m.expired
	if due {
		w.dirty, w.covers, m.first = 0, 0, false // true before it is reported
	}
	return w.report(i, state.Request{Op: state.OpMounted}, due)
}

// replayed is the report of one that replays a journal, or of one that does not.
func (w *journalWorld) replayed(i, jid int, failure string) error {
	m := &w.mounters[i]
	due := m.replays.has(jid) && !m.expired
	if due {
		m.replays &^= 1 << jid
		m.failed = m.failed || failure != ""
		if failure == "" {
			w.dirty &^= 1 << jid
			w.covers &^= 1 << jid
		}
	}
	return w.report(i, state.Request{Op: state.OpRecovered, JID: uint32(jid), Value: []byte(failure)}, due)
}

func (w *journalWorld) unmount(i int) error {
	m := &w.mounters[i]
	due := m.asked && !m.expired
	if due {
		m.stop() // before it says so
	}
	return w.report(i, state.Request{Op: state.OpUnmount}, due)
}

func (w *journalWorld) withdraw(i int) error {
	w.abandon(i)
	w.mounters[i].stop()
	w.mounters[i].holds = false // without a journal the lock is released
	return w.report(i, state.Request{Op: state.OpWithdraw}, true)
}

func (w *journalWorld) logOut(i int) error {
	session := w.mounters[i].session
	w.off(i)
	_, err := w.send(state.Logout{Session: session})
	return err
}

func (w *journalWorld) lock(i int) error {
	r, err := w.ask(i, state.Request{Op: state.OpLock, Lock: 1, Name: []byte("r"), Mode: lock.EX})
	if err == nil && r.Outcome == lock.Granted {
		err = w.granted(i, "at once")
	}
	return err
}

// pass asks for the lock as part of a recovery, and gives it back: only a node that replays may
// pass what others left, and never what a node that is not fenced holds.
func (w *journalWorld) pass(i int) error {
	m := &w.mounters[i]
	due := m.first || m.replays != 0
	for k := range w.mounters {
		due = due && !w.mounters[k].holds
	}
	r, err := w.ask(i, state.Request{Op: state.OpLock, Lock: 2, Name: []byte("r"), Mode: lock.EX, Flags: lock.Recovery | lock.NoQueue})
	switch {
	case err != nil:
		return err
	case r.Outcome == lock.Granted && !due:
		return fmt.Errorf("%s passes what it may not", machineNames[i])
	case r.Outcome == lock.Granted:
		_, err = w.ask(i, state.Request{Op: state.OpUnlock, Lock: 2})
	}
	return err
}

func (w *journalWorld) unlock(i int) error {
	w.mounters[i].holds = false
	_, err := w.ask(i, state.Request{Op: state.OpUnlock, Lock: 1})
	return err
}

func (w *journalWorld) expire(i int) error {
	w.abandon(i)
	w.mounters[i].expired = true
	_, err := w.send(state.Expire{Term: 1, NodeID: nodeIDOf(w.State, machineNames[i]), Seen: ^uint64(0)})
	return err
}

func (w *journalWorld) fence(i int) error {
	w.off(i)
	_, err := w.send(state.FenceSucceeded{Term: 1, NodeID: nodeIDOf(w.State, machineNames[i]), By: "m/d"})
	return err
}

// acknowledge is for a node that was fenced under PolicyManual.
func (w *journalWorld) acknowledge(i int) error {
	n, _ := w.Members().Node(machineNames[i])
	_, err := w.send(state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Fence.Incarnation}, Operator: "root"})
	return err
}

// check returns which promise the world breaks.
func (w *journalWorld) check() error {
	sp, has := w.Journals().Space(1)
	dirty := w.Journals().Dirty(&sp)
	for jid := range diskJournals {
		var writers []string
		for i := range w.mounters {
			if w.mounters[i].writes(jid) {
				writers = append(writers, machineNames[i])
			}
		}
		if len(writers) > 1 {
			return fmt.Errorf("%v write into journal %d", writers, jid)
		}
		if is := has && dirty[jid].Is(); is != w.dirty.has(jid) {
			return fmt.Errorf("journal %d is dirty: %v, and taken for dirty: %v", jid, w.dirty.has(jid), is)
		}
	}

	r, _ := resourceOf(w.Locks(), []byte("r"))
	left := slices.ContainsFunc(r.Locks, func(l lock.LockState) bool { return l.Entry != 0 })
	failed := slices.ContainsFunc(machineNames[:], func(node string) bool { return w.RetainedBy(node, retained.Blocked) > 0 })
	if left && w.dirty == 0 && !failed {
		return fmt.Errorf("the lock is retained, and nothing is waited for")
	}
	return w.Check()
}

// recovers checks that the world can be mended: once all fences have succeeded and all
// journals are replayed nothing is left, and a node gets the lock.
func (w *journalWorld) recovers() error {
	var errs []error
	for i := range w.mounters {
		if w.mounters[i].expired {
			errs = append(errs, w.fence(i))
		} else if w.mounters[i].session != 0 {
			errs = append(errs, w.logOut(i))
		}
		if w.NeedsOperator(machineNames[i]) {
			errs = append(errs, w.acknowledge(i))
		}
	}
	errs = append(errs, w.logIn(0, false), w.mount(0, 0))
	if !w.mounters[0].first {
		errs = append(errs, fmt.Errorf("a is alone and not the first mounter"))
	}
	errs = append(errs, w.allReplayed(0), w.lock(0))
	if !w.mounters[0].holds {
		errs = append(errs, fmt.Errorf("a waits for the lock although all is recovered"))
	}
	for _, err := range append(errs, w.check()) {
		if err != nil {
			return err
		}
	}
	return nil
}

// moves lists what can happen. Reports of an expired node must be refused.
func (w *journalWorld) moves() []move[*journalWorld] {
	var all []move[*journalWorld]
	for i := range w.mounters {
		m := &w.mounters[i]
		add := func(may bool, what string, do func(w *journalWorld) error) {
			if may {
				all = append(all, move[*journalWorld]{machineNames[i] + what, do})
			}
		}
		up, returns := m.session != 0 && !m.expired, m.incarnation < maxLives
		r, _ := resourceOf(w.Locks(), []byte("r"))
		asked := slices.ContainsFunc(r.Locks, func(l lock.LockState) bool { return l.Entry == 0 && l.Session == lock.Session(m.session) })

		n, _ := w.Members().Node(machineNames[i])
		add(m.session == 0 && returns && n.State != member.Expired, " logs in", func(w *journalWorld) error { return w.logIn(i, false) })
		add(m.session != 0 && returns, " has rebooted", func(w *journalWorld) error { return w.logIn(i, true) })
		add(up && !m.asked, " mounts", func(w *journalWorld) error { return w.mount(i, 0) })
		add(up && !m.asked && i == machines-1, " mounts as a spectator", func(w *journalWorld) error { return w.mount(i, state.MountSpectator) })
		add(m.asked, " reports that all is replayed", func(w *journalWorld) error { return w.allReplayed(i) })
		for jid := range diskJournals {
			add(m.replays.has(jid) || m.asked && w.dirty.has(jid), fmt.Sprintf(" reports that journal %d is replayed", jid), func(w *journalWorld) error {
				return w.replayed(i, jid, "")
			})
			add(up && m.replays.has(jid) && !m.failed, fmt.Sprintf(" fails to replay journal %d", jid), func(w *journalWorld) error {
				return w.replayed(i, jid, "i/o error")
			})
		}
		add(m.asked, " unmounts", func(w *journalWorld) error { return w.unmount(i) })
		add(up && m.asked, " withdraws", func(w *journalWorld) error { return w.withdraw(i) })
		add(up, " logs out", func(w *journalWorld) error { return w.logOut(i) })
		add(up && m.own != noJournal && !asked, " asks for the lock", func(w *journalWorld) error { return w.lock(i) })
		add(up && asked, " unlocks", func(w *journalWorld) error { return w.unlock(i) })
		add(up && m.asked && w.covers != 0, " asks in recovery", func(w *journalWorld) error { return w.pass(i) })
		add(up, " is expired", func(w *journalWorld) error { return w.expire(i) })
		add(m.expired, "'s fence succeeds", func(w *journalWorld) error { return w.fence(i) })
		add(!m.expired && w.NeedsOperator(machineNames[i]), " is acknowledged", func(w *journalWorld) error { return w.acknowledge(i) })
	}
	return all
}
