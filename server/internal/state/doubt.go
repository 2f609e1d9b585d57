package state

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// OpenDoubt says that committed entries may be missing before it: servers elected the master whose
// disks may have forgotten them, and others did not answer. It is the first entry of such a term.
// From then on nothing is granted, and no request of a session is carried out, until CloseDoubt.
type OpenDoubt struct {
	Term uint64
	// Absent are the servers that did not answer, by name.
	Absent []string
}

// Fields lists the command.
func (o *OpenDoubt) Fields(c *record.Coder) {
	record.Uint(c, 1, &o.Term)
	record.Strings(c, 2, &o.Absent)
}

// CloseDoubt says that nothing is missing, or that it cannot matter any more.
type CloseDoubt struct {
	Term uint64
	// Reason is for display.
	Reason string
	// MountsLost: entries may really be lost, so a machine that has failed since may have mounted a journal in them. It needs
	// level 4. From level 5 on it also makes the expiries of Doubt.Revocable final.
	MountsLost bool
}

// Fields lists the command.
func (d *CloseDoubt) Fields(c *record.Coder) {
	record.Uint(c, 1, &d.Term)
	record.String(c, 2, &d.Reason)
	c.Since(aheadLevel)
	record.Bool(c, 3, &d.MountsLost)
}

func (OpenDoubt) command()  {}
func (CloseDoubt) command() {}

// Doubt is what is known of entries that may have been lost.
type Doubt struct {
	// Opened is the term whose election opened the doubt which is open now, 0 if none did.
	Opened uint64
	// Term is the newest term that was won in doubt, 0 if none ever was.
	Term uint64
	// Index is the log index at which the newest doubt was opened, Since when.
	Index uint64
	Since int64
	// BeforeTerm and BeforeIndex are the term and the log index of the last command before it:
	// nothing up to there is missing.
	BeforeTerm, BeforeIndex uint64
	// Absent are the servers that the newest election in doubt went on without.
	Absent []string
	// Settled are the nodes that were fenced or acknowledged since, sorted: what they held, known
	// or not, is over. From level 4 on a reboot adds none, and the list lasts until the next OpenDoubt.
	Settled []string
	// FormerServers are those of an old cluster with whose state this one has begun; see Recover. Others of
	// them may still serve. That is over when the first fence begins, and the list is empty: no master does
	// that before a majority of them takes part here.
	FormerServers []string
	// Former: what may be lost are entries of the log of that old cluster only, none of this log.
	Former bool
	// Originals are the machines that the old cluster knew, if it has leases only. Never set below level 3.
	Originals []Machine
	// Ahead are the machines that have seen lost entries, sorted by node. None of them is in Settled, and a doubt is open
	// while there is one. Never set below level 4.
	Ahead []Machine
	// Late: the open doubt began with FoundAhead, and waits only for Ahead. Opened is 0 then. Never set below level 4.
	Late bool
	// Gaps are those of the newest doubts, oldest first. Never set below level 4.
	Gaps []Gap
	// Revocable are the expiries that were revocable when the open doubt began, or lost entries again. The lost entries may
	// have ended their leases, and granted their locks to others. Never set below level 5.
	Revocable []member.NodeID
	// Failed are the nodes that have failed or rebooted during the open doubt, without an acknowledgement. If entries may really
	// be lost, its end adds them to Unacknowledged; see manual.go. Both are sorted, and replaced, never changed. Never set below level 6.
	Failed, Unacknowledged []string
	// HasBarred: a lockspace has had to wait for Unacknowledged, which is not empty. That lockspace may have ended since.
	HasBarred bool
}

// Fields lists the fields for snapshots.
func (d *Doubt) Fields(c *record.Coder) {
	record.Uint(c, 1, &d.Opened)
	record.Uint(c, 2, &d.Term)
	record.Uint(c, 3, &d.Index)
	record.Int(c, 4, &d.Since)
	record.Uint(c, 5, &d.BeforeTerm)
	record.Uint(c, 6, &d.BeforeIndex)
	record.Strings(c, 7, &d.Absent)
	record.Strings(c, 8, &d.Settled)
	record.Strings(c, 9, &d.FormerServers)
	record.Bool(c, 10, &d.Former)
	c.Since(3)
	record.List(c, 11, &d.Originals)
	c.Since(aheadLevel)
	record.List(c, 12, &d.Ahead)
	record.Bool(c, 13, &d.Late)
	record.List(c, 14, &d.Gaps)
	c.Since(finalLevel)
	record.List(c, 15, &d.Revocable)
	c.Since(strictLossLevel)
	record.Strings(c, 16, &d.Failed)
	record.Strings(c, 17, &d.Unacknowledged)
	record.Bool(c, 18, &d.HasBarred)
}

// Open reports whether nothing may be granted because entries may be missing.
func (d *Doubt) Open() bool { return d.Opened != 0 || d.Late }

// SeenUpTo returns up to which log index a session has seen this log, if the master of a term told
// it of everything up to index. known is false if the session has seen entries that are not here.
func (d *Doubt) SeenUpTo(term, index uint64) (seen uint64, known bool) {
	if term >= d.Term || term < d.BeforeTerm || term == d.BeforeTerm && index <= d.BeforeIndex {
		return index, true
	}
	if term > d.BeforeTerm {
		return min(index, 1), false // that term may have replaced the end of this log, from any index
	}
	return d.BeforeIndex, false
}

// numbersPerTerm is more than the tokens, or sessions, that a cluster can give in a millisecond.
const numbersPerTerm = 1 << 12

// firstNumber returns a number above all tokens and sessions that may have been given in entries that
// are lost. It does not build on the numbers that are known, since the last doubt may be lost, too. A
// term won in doubt is at least the time in milliseconds, and 1,000 above all known terms.
func (d *Doubt) firstNumber() uint64 { return d.Term * numbersPerTerm }

// LostTokens returns a bound for the tokens that lost entries may have granted, 0 if none are lost. All later grants have greater ones.
func (s *State) LostTokens() uint64 {
	return min(s.doubt.Term, s.locks.Counters().ValuesLost) * numbersPerTerm
}

// Predates reports whether a session logged in before the newest doubt was opened.
func (d *Doubt) Predates(session uint64) bool { return session <= d.firstNumber() }

// Doubt returns what is known of entries that may have been lost, for reading only.
func (s *State) Doubt() *Doubt { return &s.doubt }

// openDoubt freezes the state. If a doubt is open already, what was known before that one counts.
func (s *State) openDoubt(c OpenDoubt, index uint64, stamp int64) Result {
	d := &s.doubt
	if d.Opened == 0 {
		d.Opened = max(c.Term, 1)
		d.BeforeTerm = s.term
		d.BeforeIndex = s.index
	}
	d.Term = max(c.Term, d.Term, 1)
	if s.Level() >= aheadLevel {
		d.addGap(Gap{s.term, s.index, d.Term})
	}
	d.Index = index
	d.Since = stamp
	d.Absent = slices.Clone(c.Absent)
	if len(c.Absent) == 0 { // a single lock server may have lost any entry
		s.distrustPins()
	}
	d.Settled = nil
	d.Former, d.Late = false, false
	s.retained.Frozen, s.views.Frozen = true, true
	s.members.SkipSessions(d.firstNumber())
	for _, id := range s.members.Pending() {
		if n, _ := s.members.Node(id.Node); n.Fence.Revocable { // it may have returned, and renewed its leases, in the lost entries
			s.members.NoteSilence(id, s.clock)
		}
	}
	s.noteRevocable()
	return Result{}
}

// finalLevel is the level from which the state has Doubt.Revocable.
const finalLevel = 5

// noteRevocable sets Doubt.Revocable, if a doubt is open.
func (s *State) noteRevocable() {
	s.doubt.Revocable = nil
	if s.Level() < finalLevel || !s.doubt.Open() {
		return
	}
	for _, id := range s.members.Pending() {
		if node, _ := s.members.Node(id.Node); node.Fence.Revocable {
			s.doubt.Revocable = append(s.doubt.Revocable, id)
		}
	}
}

// strictLossLevel is the level from which a reboot counts as a failure after a loss, since the machine has forgotten its log position.
const strictLossLevel = 6

// closeDoubt thaws the state and grants what has become possible meanwhile.
func (s *State) closeDoubt(c CloseDoubt) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case !s.doubt.Open():
		return Result{Reason: reason.NotPending}
	case len(s.doubt.Ahead) > 0:
		return Result{Reason: reason.InUse}
	}
	if c.MountsLost {
		hasFailed := s.Level() >= strictLossLevel || s.doubt.Late || len(s.doubt.Settled) > 0
		s.journals.SuspectFree(hasFailed, func(lockspace uint32) retained.Policy { return s.locks.Space(lockspace).Policy })
		for _, id := range s.doubt.Revocable {
			s.finalizeExpiry(id)
		}
		s.awaitAcknowledgements()
	}
	s.doubt.Revocable, s.doubt.Failed = nil, nil
	s.doubt.Opened, s.doubt.Late = 0, false
	s.doubt.Absent = nil
	if s.Level() < aheadLevel {
		s.doubt.Settled = nil
	}
	s.doubt.FormerServers, s.doubt.Former = nil, false
	s.doubt.Originals = nil
	s.journals.Distrust()
	s.retained.Thaw(max(s.doubt.firstNumber(), 1))
	s.views.Thaw()
	s.releaseRetained()
	return Result{}
}

// settleDoubt notes that nothing that a node held before is held any more.
func (s *State) settleDoubt(node string) {
	if i, known := slices.BinarySearch(s.doubt.Settled, node); s.doubt.Open() && !known {
		s.doubt.Settled = slices.Insert(s.doubt.Settled, i, node)
	}
	s.doubt.removeAhead(node)
}

// forgottenLogin returns the login ID of the session that stands for all that a node may have
// started.
func forgottenLogin() member.LoginID { return member.LoginID([]byte("forgotten client")) }

// LoginPresumed reports whether a node's present incarnation only stands for a login that may be lost.
func (s *State) LoginPresumed(node string) bool {
	return s.members.FirstSession(node, func(x *member.Session) bool { return x.LoginID == forgottenLogin() }) != nil
}

// enterForgotten logs in a node that may have done so before, in entries that are lost, so that it
// can be expired and fenced. It returns the new incarnation. Refused with NotPending if no doubt is
// open, and as a login is.
func (s *State) enterForgotten(node string, number member.Numbering, index uint64, stamp int64) (member.NodeID, reason.Reason) {
	n, known := s.members.Node(node)
	if !s.doubt.Open() {
		return member.NodeID{}, reason.NotPending
	}
	if n.State == member.LoggedIn {
		return member.NodeID{}, reason.WrongState
	}

	req := member.LoginRequest{Node: node, BootID: n.BootID, LoginID: forgottenLogin(), Process: "unknown", Number: number}
	if !known || n.State == member.Fenced {
		req.BootID = fmt.Sprintf("unknown, at entry %d", index) // it has booted since
	}
	session, why := s.members.Login(req, index, stamp, 0)
	if why != reason.None {
		return member.NodeID{}, why
	}
	s.openSession(&session, index)
	return member.NodeID{Node: node, Incarnation: session.Incarnation}, reason.None
}

// openSession makes a new session known to the lock table, and begins its request numbers.
func (s *State) openSession(x *member.Session, index uint64) {
	openLocks(s.locks, x)
	s.openNumbers(x.Number)
	s.findNumbers(x.Number).seen = index
}

// checkDoubt returns what is impossible about the doubt.
func (s *State) checkDoubt() error {
	d := &s.doubt
	ordered := d.Opened <= d.Term && d.Index <= s.index && d.BeforeIndex <= d.Index
	waits := len(d.Absent)+len(d.FormerServers)+len(d.Originals)+len(d.Ahead)+len(d.Revocable)+len(d.Failed) > 0 || d.Former
	waits = waits || len(d.Settled) > 0 && s.Level() < aheadLevel
	if !ordered || d.Open() != s.retained.Frozen || waits && !d.Open() || d.Late && d.Opened != 0 {
		return fmt.Errorf("doubt %+v cannot be at log index %d", *d, s.index)
	}
	return nil
}
