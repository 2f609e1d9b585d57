package lock

import (
	"iter"
	"slices"

	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// MaxLease bounds the time-to-live of a lockspace under PolicyLease, milliseconds: a day.
// What has to wait longer than that needs a fence.
const MaxLease = 24 * 60 * 60 * 1000

// SpaceState is one lockspace. It exists while it has members, locks, byte ranges,
// retained entries, kept value blocks or LostNames.
type SpaceState struct {
	Number uint32
	Name   string
	Policy retained.Policy
	// Lease is the time-to-live under PolicyLease, milliseconds; else 0.
	Lease uint32
	// ValueLen is the length of value blocks, 0 for DefaultValueLen.
	ValueLen uint8
	// KeepValues keeps value blocks of resources without locks.
	KeepValues bool
	// FairRanges grants byte ranges first come, first served.
	FairRanges bool
	// Generation grows with every change of the members.
	Generation uint64
	// Members are the sessions that have joined, ascending.
	Members []Session
	// LostNames is a Bloom filter of the forgotten resources whose first write may be lost. It is empty until there is one, which
	// needs KeepValues, and then has a fixed length. No bit is ever cleared: a written block takes precedence, and stays.
	LostNames []byte
	// AfterDrop: the values of an earlier lockspace of this name may have been dropped, so no block is valid before its first write.
	// It is never set without KeepValues.
	AfterDrop bool
}

// Fields lists the fields for snapshots.
func (s *SpaceState) Fields(c *record.Coder) {
	record.Uint(c, 1, &s.Number)
	name := []byte(s.Name) // a name is bytes, not text
	record.Bytes(c, 2, &name)
	s.Name = string(name)
	record.Uint(c, 3, &s.Policy)
	record.Uint(c, 4, &s.Lease)
	record.Uint(c, 5, &s.ValueLen)
	record.Bool(c, 6, &s.KeepValues)
	record.Bool(c, 7, &s.FairRanges)
	record.Uint(c, 8, &s.Generation)
	record.Uints(c, 9, &s.Members)
	c.Since(lostWriteLevel)
	record.Bytes(c, 10, &s.LostNames)
	c.Since(dropLevel)
	record.Bool(c, 11, &s.AfterDrop)
}

// Joined reports whether a session is a member.
func (s SpaceState) Joined(by Session) bool { return isMember(s.Members, by) }

func isMember(members []Session, s Session) bool {
	_, ok := slices.BinarySearch(members, s)
	return ok
}

// valueBytes returns the length of the value blocks.
func (s *SpaceState) valueBytes() int {
	if s.ValueLen == 0 {
		return DefaultValueLen
	}
	return int(s.ValueLen)
}

// space is a lockspace with what the table counts there.
type space struct {
	SpaceState
	resources int
}

// JoinRequest joins a lockspace.
type JoinRequest struct {
	// Name has 1 to MaxLockspaceName bytes; not kept.
	Name   []byte
	Policy retained.Policy
	// Lease is the time-to-live under PolicyLease, 1 to MaxLease milliseconds; 0 means
	// that of a lockspace that exists. MinLease is the least that the session may
	// have: it is told that its locks are lost before that has passed.
	Lease, MinLease uint32
	// Exclusive refuses a lockspace that exists, Existing one that does not.
	Exclusive, Existing bool
	// ValueLen is the length of value blocks, 1 to MaxValueLen; 0 means that of
	// the lockspace, or DefaultValueLen for a new one.
	ValueLen uint8
	// KeepValues and FairRanges are as in SpaceState. The session that creates the
	// lockspace decides them, and from optionLevel on a later one cannot ask for more.
	KeepValues, FairRanges bool
	// Share, if not 0, is the number of lockspaces from which on a user has much. Below UserLevel it refuses a new lockspace
	// if the session's node has as many for itself.
	Share uint64
}

// ownSpaces counts the lockspaces in which only sessions of the node of s are members.
func (t *Table) ownSpaces(s Session) uint64 {
	node := t.session(s).id.Node
	elsewhere := func(m Session) bool { return t.session(m) == nil || t.session(m).id.Node != node }
	n := uint64(0)
	for i := range t.spaces {
		if members := t.spaces[i].Members; len(members) > 0 && !slices.ContainsFunc(members, elsewhere) {
			n++
		}
	}
	return n
}

// Join makes a session a member of the lockspace of that name, which is made if
// it does not exist: Joined with its number. Joining twice gives the same
// answer. Refused with Invalid, NoSession, Policy (another policy, time-to-live or
// length of value blocks, or a missing option), Lease, Exists, NoLockspace, MaxLockspaces or NodeShare.
func (t *Table) Join(s Session, req JoinRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	if checkName(req.Name, MaxLockspaceName) != reason.None || req.Policy >= retained.Policies || req.Exclusive && req.Existing {
		return refuse(reason.Invalid)
	}
	if t.session(s) == nil {
		return refuse(reason.NoSession)
	}

	i := slices.IndexFunc(t.spaces, func(sp space) bool { return sp.Name == string(req.Name) })
	switch {
	case i >= 0 && req.Exclusive:
		return refuse(reason.Exists)
	case i < 0 && req.Existing:
		return refuse(reason.NoLockspace)
	case i < 0 && overLimit(len(t.spaces), t.limits.Lockspaces) && t.spareSpace() == nil:
		return refuse(reason.MaxLockspaces)
	case i < 0 && req.Share > 0 && t.exceedsShare(s, &req):
		return refuse(reason.NodeShare)
	}
	if why := t.checkLease(i, &req); why != reason.None {
		return refuse(why)
	}

	if i < 0 {
		if name := t.spareSpace(); name != nil {
			t.DropValues(name)
		}
		t.lastSpace++
		i = len(t.spaces)
		t.spaces = append(t.spaces, space{SpaceState: SpaceState{
			Number: t.lastSpace, Name: string(req.Name), Policy: req.Policy, Lease: req.Lease, ValueLen: req.ValueLen,
			KeepValues: req.KeepValues, FairRanges: req.FairRanges, AfterDrop: req.KeepValues && t.mayHaveDropped(req.Name),
		}})
	}
	sp := &t.spaces[i]
	if sp.Policy != req.Policy || req.ValueLen != 0 && int(req.ValueLen) != sp.valueBytes() || t.level >= optionLevel && sp.lacks(&req) {
		return refuse(reason.Policy)
	}
	if at, ok := slices.BinarySearch(sp.Members, s); !ok {
		if len(sp.Members) == 0 {
			t.accounts.spaces++
		}
		sp.Members = slices.Insert(sp.Members, at, s)
		t.session(s).countMember(sp.Number, 1)
		sp.Generation++
	}
	return Reply{Outcome: Joined, Number: sp.Number}
}

// optionLevel is the level from which a join is refused that relies on an option which its lockspace lacks.
const optionLevel = 7

func (s *SpaceState) lacks(req *JoinRequest) bool {
	return req.KeepValues && !s.KeepValues || req.FairRanges && !s.FairRanges
}

// checkLease refuses a join of the lockspace at place i, or with -1 of a new one, whose
// policy or time-to-live does not fit.
func (t *Table) checkLease(i int, req *JoinRequest) reason.Reason {
	if req.Lease > MaxLease || req.Lease > 0 && req.Policy != retained.PolicyLease {
		return reason.Lease
	}
	lease := req.Lease
	if i >= 0 {
		sp := &t.spaces[i]
		if sp.Policy != req.Policy || lease > 0 && lease != sp.Lease {
			return reason.Policy
		}
		lease = sp.Lease
	}
	if req.Policy == retained.PolicyLease && lease < max(req.MinLease, 1) {
		return reason.Lease
	}
	return reason.None
}

// Leave ends the membership: Left, or Refused with NoLockspace, or with InUse
// while the session has locks or ranges there, unless force, which releases them.
func (t *Table) Leave(s Session, number uint32, force bool) Reply {
	if invariants {
		defer t.mustHold()
	}
	if !t.joined(number, s) {
		return refuse(reason.NoLockspace)
	}
	if !force && t.HeldIn(s, number) > 0 {
		return refuse(reason.InUse)
	}

	if force && t.HeldIn(s, number) > 0 {
		t.grantTouched(t.endLocks(t.session(s), func(l *lockRecord) fate {
			if t.resources.Get(l.resource).lockspace == number {
				return released
			}
			return kept
		}, nil))
		t.closeRanges(s, inLockspace(number))
	}
	t.removeMember(t.space(number), s)
	return Reply{Outcome: Left}
}

func (t *Table) removeMember(sp *space, s Session) {
	if at, ok := slices.BinarySearch(sp.Members, s); ok {
		sp.Members = slices.Delete(sp.Members, at, at+1)
		t.session(s).countMember(sp.Number, -1)
		if len(sp.Members) == 0 {
			t.accounts.spaces--
		}
		sp.Generation++
		t.sweepSpace(sp.Number)
	}
}

// joined reports whether a session is a member of a lockspace.
func (t *Table) joined(number uint32, s Session) bool {
	sp := t.space(number)
	return sp != nil && isMember(sp.Members, s)
}

func (t *Table) findSpace(number uint32) (int, bool) {
	low, high := 0, len(t.spaces)
	for low < high { // by hand for the reason given in findSession
		if mid := (low + high) / 2; t.spaces[mid].Number < number {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < len(t.spaces) && t.spaces[low].Number == number
}

// space returns a lockspace by number, nil if there is none.
func (t *Table) space(number uint32) *space {
	if i, ok := t.findSpace(number); ok {
		return &t.spaces[i]
	}
	return nil
}

// Space returns a lockspace for reading only, until the next change; the zero value if
// there is none of that number.
func (t *Table) Space(number uint32) SpaceState {
	if sp := t.space(number); sp != nil {
		return sp.SpaceState
	}
	return SpaceState{}
}

// Spaces returns the lockspaces that a session has joined, or all with 0, by number, for
// reading only, until the next change. It looks at no lock: the master asks at every beat.
func (t *Table) Spaces(s Session) iter.Seq[*SpaceState] {
	return func(yield func(*SpaceState) bool) {
		for i := range t.spaces {
			if sp := &t.spaces[i].SpaceState; (s == 0 || sp.Joined(s)) && !yield(sp) {
				return
			}
		}
	}
}

// HeldIn returns how many locks, in all queues, a session has in a lockspace, and one more if
// it has byte ranges there.
func (t *Table) HeldIn(s Session, number uint32) int {
	o := t.session(s)
	if o == nil {
		return 0
	}
	n := 0
	if at := o.findSpace(number); at >= 0 {
		n = int(o.bySpace[at].locks)
	}
	if t.ranges.Files(number) > 0 && t.ranges.Has(uint64(s), inLockspace(number)) {
		n++
	}
	return n
}

// SpaceOf returns the lockspace of a session's lock, 0 if there is no such lock.
func (t *Table) SpaceOf(s Session, id ID) uint32 {
	slot := t.findLock(s, id)
	if slot == 0 {
		return 0
	}
	return t.resources.Get(t.locks.Get(slot).resource).lockspace
}

// isEmpty reports whether a lockspace is not needed any more. Its byte ranges belong to
// members or to retained entries.
func (t *Table) isEmpty(sp *space) bool {
	return len(sp.Members) == 0 && sp.resources == 0 && len(sp.LostNames) == 0 && !t.retained.In(sp.Number)
}

// sweepSpace forgets a lockspace that is empty. It may be called twice.
func (t *Table) sweepSpace(number uint32) {
	if i, ok := t.findSpace(number); ok && t.isEmpty(&t.spaces[i]) {
		t.spaces = slices.Delete(t.spaces, i, i+1)
	}
}
