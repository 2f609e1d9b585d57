package locks

import (
	"slices"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/ranges"
)

// DelegateInodes, with StartLock, StartConvert and Recall, is for the node daemon. It requests the resource ranges.InodeDelegation in PR or
// EX, whose holder grants the locks of those inodes by itself. The request never waits: it fails with ErrTryFailed.
// After a blocking callback the holder calls Report for its locks there, and then unlocks the delegation.
const DelegateInodes = Flag(gulmv1.Flag_FLAG_DELEGATION)

// AwaitReports is for the node daemon, too. With it a request that does not wait is decided only when the delegations of its inode have
// ended, and may have ErrWaits before. Without it that request fails.
const AwaitReports = Flag(gulmv1.Flag_FLAG_AWAIT_REPORTS)

// reported is the flag of Report.
const reported = Flag(gulmv1.Flag_FLAG_REPORT)

// InodeTerms are the conditions of a delegation of inodes.
type InodeTerms struct {
	// Excluded are the inodes whose locks only the servers grant.
	Excluded ranges.InodeSet
	// Room is how many locks the session may grant by itself in the whole lockspace. It may grant more, and
	// reports those after Admit.
	Room int
	of   *Claim
	// offer is as the servers have sent it. A string keeps the type comparable.
	offer string
}

// Offer answers a conversion with ranges.FlagsTakeBack: the locks that the session may unlock at the servers and keep under the delegation.
func (it *InodeTerms) Offer() []ranges.Offered { return ranges.ParseOffer([]byte(it.offer)) }

// Admit asks the servers to reserve room for reports under the delegation, in place of an earlier reservation. flags are those of OP_ADMIT. It
// does not wait: the goroutine of OnResult calls done with the new Room, or with ErrLimit or ErrTryFailed.
func (it *InodeTerms) Admit(reports int, flags Flag, done func(room int, err error)) {
	l := it.of
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	answer := func(reply *gulmv1.Reply, err error) {
		room, err := int(reply.GetNumber()), core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_NOTED)
		t.callbacks.push(callback{kind: doneCallback, lock: l.user(), done: func() { done(room, err) }})
	}
	if err := l.space.core.CheckJoined(); err != nil {
		answer(nil, err)
		return
	}
	t.core.Pipe.Push(&stream.Request{Done: answer, Msg: &gulmv1.Request{Op: gulmv1.Op_OP_ADMIT, Lock: l.number, Owner: uint64(reports), Flags: uint32(flags)}})
}

// InodeTerms returns the conditions of the newest grant with DelegateInodes, for reading only. They are nil before the first one.
func (l *Lock) InodeTerms() *InodeTerms {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	return l.inodes
}

// readInodeTerms takes the reply that grants a delegation.
func (l *Claim) readInodeTerms(reply *gulmv1.Reply) {
	if value, set := reply.GetValue(), len(ranges.InodeSet{}); len(value) >= set {
		l.ownExtras().inodes = &InodeTerms{
			Excluded: ranges.InodeSet(value), Room: int(reply.GetNumber()), of: l,
			offer: string(value[set:]),
		}
	}
}

// InodeLock is a lock that the holder of a delegation has granted.
type InodeLock struct {
	// Number is as in Terms.
	Number uint64
	Name   string
	Mode   Mode
	// Value is the value block, nil if it was never written.
	Value        []byte
	ValueInvalid bool
}

// Report tells the servers of a lock that was granted under a delegation, and returns it as an ordinary held lock. It does not wait; all
// later requests reach the servers after it. It changes nothing there if the session has that lock already. The goroutine of OnResult
// calls done with the result. After an error the delegation is the lock's only protection.
func (sp *Space) Report(x InodeLock, done func(error)) *Lock {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	l := sp.newClaim(x.Name)
	if err := sp.core.CheckJoined(); err != nil {
		l.state.End()
		t.callbacks.push(callback{kind: doneCallback, lock: l, done: func() { done(err) }})
		return l
	}
	sp.forget(x.Number)
	l.number = x.Number
	value := slices.Clone(x.Value)
	l.state.Adopt(x.Mode, value)
	l.publish()
	l.add()

	flags := reported
	if x.Value != nil {
		flags |= Value
	}
	if x.ValueInvalid {
		flags |= SpoilValue
	}
	r := &stream.Request{Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_LOCK, Lock: x.Number, Lockspace: sp.core.Number(), Name: []byte(x.Name), Mode: gulmv1.Mode(x.Mode), Flags: uint32(flags), Value: value,
	}}
	r.Done = func(reply *gulmv1.Reply, err error) {
		if err != nil || reply.GetOutcome() != gulmv1.Outcome_OUTCOME_NOTED {
			err = core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED)
		}
		l.state.Confirm(reply.GetToken())
		t.callbacks.push(callback{kind: doneCallback, lock: l, done: func() { done(err) }})
	}
	t.core.Pipe.Push(r)
	return l
}
