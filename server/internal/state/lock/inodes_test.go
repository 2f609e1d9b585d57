package lock

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// delegationID is the ID of each session's delegation of range 0.
const delegationID = 1000

func inodeName(kind, inode int) []byte { return fmt.Appendf(nil, "%8x%16x", kind, inode) }

// inodeTable is a table at level 2 that is checked after each call.
type inodeTable struct {
	*Table
	t *testing.T
}

func newInodeTable(t *testing.T) inodeTable {
	table := opened(t, 3)
	table.SetLevel(inodeLevel)
	return inodeTable{table, t}
}

func (x inodeTable) want(r Reply, outcome Outcome, why reason.Reason) Reply {
	x.t.Helper()
	if err := deepCheck(x.Table); err != nil || r.Outcome != outcome || r.Reason != why {
		x.t.Fatalf("%+v, want outcome %d, %v; %v", r, outcome, why, err)
	}
	return r
}

func (x inodeTable) wantEvents(want ...string) {
	x.t.Helper()
	var got []string
	for _, e := range x.TakeEvents() {
		got = append(got, fmt.Sprintf("%d/%d %s %d", e.Session, e.Lock, []string{"", "granted", "blocking", "denied"}[e.Kind], e.Status))
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("events %q, want %q", got, want)
	}
}

func (x inodeTable) delegate(s Session, mode Mode) Reply {
	return x.Lock(s, LockRequest{ID: delegationID, Lockspace: 1, Name: []byte(ranges.InodeDelegation(0)), Mode: mode, Flags: Delegation})
}

// inode requests the content of an inode, with the inode's number as the ID.
func (x inodeTable) inode(s Session, inode int, mode Mode, flags Flags) Reply {
	return x.Lock(s, LockRequest{ID: ID(inode), Lockspace: 1, Name: inodeName(2, inode), Mode: mode, Flags: flags})
}

func (x inodeTable) giveBack(s Session) {
	x.t.Helper()
	x.want(x.Unlock(s, UnlockRequest{ID: delegationID}), Unlocked, reason.None)
}

func TestInodes_Level(t *testing.T) {
	x := newInodeTable(t)
	x.SetLevel(1)
	x.want(x.delegate(1, EX), Refused, reason.Invalid)
	x.want(x.inode(1, 1, EX, Report), Refused, reason.Invalid)
	x.SetLevel(inodeLevel)
	x.want(x.delegate(1, PW), Refused, reason.Invalid)
	x.want(x.delegate(1, EX), Granted, reason.None)
	x.want(x.Lock(2, LockRequest{ID: 1, Lockspace: 1, Name: []byte(ranges.InodeDelegation(0))}), Refused, reason.Invalid)
	x.want(x.Convert(1, ConvertRequest{ID: delegationID, Mode: NL}), Refused, reason.Invalid)
}

// TestInodes_Excluded: an inode with any lock, also in NL or retained, stays with the table until its last resource has gone.
func TestInodes_Excluded(t *testing.T) {
	x := newInodeTable(t)
	x.inode(2, 1, NL, 0)
	x.inode(3, 9, EX, 0)
	x.Fail(member.NodeID{Node: "3", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
	if r := x.want(x.delegate(1, EX), Granted, reason.None); ranges.InodeSet(r.Value) != (ranges.InodeSet{2, 2}) {
		t.Fatalf("excluded: %x", r.Value)
	}
	x.want(x.inode(1, 1, PR, Report), Refused, reason.NotHeld)
	x.want(x.Lock(2, LockRequest{ID: 2, Lockspace: 1, Name: inodeName(5, 1), Mode: EX}), Granted, reason.None)
	x.want(x.inode(2, ranges.RangeInodes, EX, 0), Granted, reason.None)
	x.wantEvents()
	x.Unlock(2, UnlockRequest{ID: 1})
	x.Unlock(2, UnlockRequest{ID: 2})
	x.want(x.inode(2, 1, NL, 0), Queued, reason.None)
	x.wantEvents("1/1000 blocking 0")
}

// TestInodes_Recall: nothing is granted before the last holder has reported, and then all is decided at once.
func TestInodes_Recall(t *testing.T) {
	x := newInodeTable(t)
	x.want(x.delegate(1, PR), Granted, reason.None)
	x.want(x.delegate(2, EX), Refused, reason.TryFailed)
	x.want(x.delegate(2, PR), Granted, reason.None)
	for inode, flags := range []Flags{0, NoQueue, NoQueue, NoQueue | NoQueueBast} {
		x.want(x.inode(3, inode+1, EX, flags|AwaitReports), Queued, reason.None)
	}
	x.wantEvents("1/1000 blocking 0", "2/1000 blocking 0")
	x.Clone(x.retained).WalkWaits(9, true, func(v *View) bool {
		if len(v.Locks) != 3 || v.Locks[0].Flags != Delegation || v.Waits[0].By.ID != delegationID {
			t.Errorf("the delegations are not shown as holders: %+v", v)
		}
		return true
	})
	blockers := 0
	x.Clone(x.retained).WalkBlockers(func(_, _ Session, _ uint32) { blockers++ })
	if blockers != 8 {
		t.Errorf("%d blockers are shown, want two delegations for each of four requests", blockers)
	}

	x.SetLimits(Limits{Locks: 1, Resources: 1})
	x.want(x.inode(1, 1, CW, Report), Refused, reason.NotHeld)
	x.want(x.inode(3, 5, PR, Report), Refused, reason.NotHeld)
	for _, inode := range []int{1, 2, 4, 5} {
		x.want(x.inode(1, inode, PR, Report), Granted, reason.None)
	}
	x.giveBack(1)
	x.want(x.inode(1, 1, PR, Report), Noted, reason.None)
	x.SetLimits(Limits{})
	x.want(x.delegate(1, PR), Refused, reason.TryFailed)
	x.want(x.Convert(2, ConvertRequest{ID: delegationID, Mode: EX, Flags: Delegation}), Refused, reason.TryFailed)
	x.wantEvents()
	x.want(x.Convert(2, ConvertRequest{ID: delegationID, Mode: PR, Flags: Delegation}), Granted, reason.None)
	x.wantEvents("2/1000 blocking 0")
	x.giveBack(2)
	x.wantEvents("1/1 blocking 0", "3/2 denied 0", "3/3 granted 0", "1/4 blocking 0", "3/4 denied 0")
}

// TestInodes_ConversionInPlace: a delegation delays a conversion, and makes no deadlock of it.
func TestInodes_ConversionInPlace(t *testing.T) {
	x := newInodeTable(t)
	for s, mode := range []Mode{PR, NL} {
		x.delegate(Session(s+1), PR)
		x.want(x.Lock(Session(s+1), LockRequest{ID: 1, Lockspace: 1, Name: inodeName(2, 600), Mode: mode, Flags: Report}), Refused, reason.NotHeld)
	}
	x.inode(1, 1, PR, Report)
	x.inode(2, 1, NL, Report)
	x.want(convert(x.Table, 2, EX, 0), Queued, reason.None)
	x.want(x.Convert(1, ConvertRequest{ID: 1, Mode: EX, Flags: Timeout, WaitOptions: WaitOptions{Timeout: 9}}), Queued, reason.None)
	x.giveBack(1)
	x.TakeEvents()
	x.giveBack(2)
	x.wantEvents("1/1 granted 0", "1/1 blocking 0")
}

// TestInodes_TryPassed: a try that can convert in place is granted, also if a later conversion has passed it and must wait.
func TestInodes_TryPassed(t *testing.T) {
	x := newInodeTable(t)
	for s := range Session(3) {
		x.delegate(s+1, PR)
	}
	x.inode(1, 1, NL, Report)
	x.inode(2, 1, NL, Report)
	x.want(convert(x.Table, 1, PR, NoQueue|AwaitReports), Queued, reason.None)
	x.want(convert(x.Table, 2, EX, 0), Queued, reason.None)
	x.inode(3, 1, PR, Report)
	x.TakeEvents()
	for s := range Session(3) {
		x.giveBack(s + 1)
	}
	x.wantEvents("1/1 granted 0", "1/1 blocking 0", "3/1 blocking 0")
}

// TestInodes_NoEarlyRecall: a delegation that is refused recalls no other one.
func TestInodes_NoEarlyRecall(t *testing.T) {
	x := newInodeTable(t)
	x.delegate(1, EX)
	if events := x.EarlyCallbacks(2, 0, 1, []byte(ranges.InodeDelegation(0)), PR, Delegation, nil); len(events) > 0 {
		t.Errorf("%+v", events)
	}
}

// TestInodes_Failure: the delegation of a failed node blocks until its release. Only an exclusive one invalidates value blocks.
func TestInodes_Failure(t *testing.T) {
	for mode, want := range map[Mode]string{PR: "2/1 granted 0", EX: "2/1 granted 2"} {
		x := newInodeTable(t)
		x.delegate(1, mode)
		x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
		x.want(x.inode(2, 1, PR, ValBlk|Recovery), Queued, reason.None)
		x.WalkQueued(func(q QueuedRequests) {
			if q.Entry == 0 {
				t.Error("the request is not shown as waiting for a failed node")
			}
		})
		x.ReleaseRetained()
		x.wantEvents()
		x.retained.FenceSucceeded("1")
		x.ReleaseRetained()
		x.wantEvents(want)
	}
}

// TestInodes_Random: sessions grant what their delegations allow, and make any other request. No local lock conflicts with another
// lock, and a table restored from a snapshot gives the same answers.
func TestInodes_Random(t *testing.T) {
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < proctest.Size[uint64](20, 300); seed++ {
		t.Logf("seed %d", seed)
		w := &inodeWorld{inodeTable: newInodeTable(t), rnd: rand.New(rand.NewPCG(seed, 0)), holders: map[Session]*inodeHolder{}}
		for i := range uint64(200) {
			if w.Begin(i+2, 0); i == seed%4*60 {
				w.RaiseLevel(reportGrantsLevel)
				w.TakeEvents()
			}
			w.step(Session(1 + w.rnd.IntN(3)))
			w.checkExclusion()
		}
	}
}

type inodeWorld struct {
	inodeTable
	rnd     *rand.Rand
	holders map[Session]*inodeHolder
}

type inodeHolder struct {
	mode     Mode
	excluded ranges.InodeSet
	local    [4]Mode // by inode; NL for none
}

// both makes a call in the table and in one that is restored.
func (w *inodeWorld) both(call func(x inodeTable) Reply) Reply {
	again, err := restored(w.Table)
	if err != nil {
		w.t.Fatal(err)
	}
	again.SetLevel(w.level)
	r := call(w.inodeTable)
	if !sameReply(r, call(inodeTable{again, w.t})) || !sameEvents(w.TakeEvents(), again.TakeEvents()) || w.Digest() != again.Digest() {
		w.t.Fatalf("a restored table differs after %+v", r)
	}
	return w.want(r, r.Outcome, r.Reason)
}

func (w *inodeWorld) step(s Session) {
	h, inode, mode, id := w.holders[s], w.rnd.IntN(4), Mode(w.rnd.IntN(modes)), ID(1+w.rnd.IntN(2))
	flags := []Flags{0, 0, NoQueue, NoQueue | NoQueueBast, AltPR, NoQueue | AltCW, ConvDeadlk, ValBlk}[w.rnd.IntN(8)]
	if w.rnd.IntN(4) > 0 {
		flags |= AwaitReports
	}
	switch what := w.rnd.IntN(12); {
	case h == nil && what < 3:
		mode = []Mode{PR, PR, EX}[what]
		if r := w.both(func(x inodeTable) Reply { return x.delegate(s, mode) }); r.Outcome == Granted {
			w.holders[s] = &inodeHolder{mode: mode, excluded: ranges.InodeSet(r.Value)}
		}
	case h != nil && what < 2:
		if !h.excluded.Has(ranges.Inode(inode)) && !claimsMore(mode, h.mode) {
			h.local[inode] = mode
		}
	case h != nil && what == 2:
		w.report(s, h)
	case h != nil && what == 11 && w.level >= sharingLevel:
		w.changeTerms(s, h)
	case what < 5:
		w.both(func(x inodeTable) Reply {
			return x.Lock(s, LockRequest{ID: id, Lockspace: 1, Name: inodeName(2+inode/3*3, inode%3), Mode: mode, Flags: flags})
		})
	case what < 7:
		w.both(func(x inodeTable) Reply { return x.Convert(s, ConvertRequest{ID: id, Mode: mode, Flags: flags}) })
	default:
		w.both(func(x inodeTable) Reply { return x.Unlock(s, UnlockRequest{ID: id}) })
	}
}

// report reports one local lock, or unlocks the delegation if none is left.
func (w *inodeWorld) report(s Session, h *inodeHolder) {
	inode := slices.IndexFunc(h.local[:], func(m Mode) bool { return m != NL })
	if inode < 0 {
		w.both(func(x inodeTable) Reply { return x.Unlock(s, UnlockRequest{ID: delegationID}) })
		delete(w.holders, s)
		return
	}
	id := ID(1 + w.rnd.IntN(2))
	w.both(func(x inodeTable) Reply { return x.Unlock(s, UnlockRequest{ID: id}) })
	w.want(w.both(func(x inodeTable) Reply {
		return x.Lock(s, LockRequest{ID: id, Lockspace: 1, Name: inodeName(2, inode), Mode: h.local[inode], Flags: Report})
	}), Granted, reason.None)
	h.local[inode] = NL
	h.excluded.Add(ranges.Inode(inode))
}

func (w *inodeWorld) checkExclusion() {
	for inode := range 4 {
		state, _ := w.resource(1, inodeName(2, inode))
		var held []Mode
		for _, l := range state.Locks {
			if held = append(held, l.Granted); l.Flags&NoQueue != 0 && l.Queue != QueueGranted && state.Role != RoleCovered {
				w.t.Fatalf("a try waits on %+v", state)
			}
		}
		for _, h := range w.holders {
			if slices.ContainsFunc(held, h.local[inode].ConflictsWith) {
				w.t.Fatalf("inode %d is held locally in %v beside %v", inode, h.local[inode], held)
			}
			held = append(held, h.local[inode])
		}
	}
}

// TestInodes_PlainTry: a try that does not say that it can wait is never queued. The node daemon of release 22a83ccc would pass its
// refusal on as a grant.
func TestInodes_PlainTry(t *testing.T) {
	x := newInodeTable(t)
	x.delegate(1, PR)
	x.want(x.inode(3, 1, EX, NoQueue), Refused, reason.TryFailed)
	x.wantEvents("1/1000 blocking 0")
	x.delegate(2, PR)
	x.inode(2, 1, NL, Report)
	x.want(convert(x.Table, 2, PR, NoQueue), Refused, reason.TryFailed)
	x.want(convert(x.Table, 2, PR, NoQueue|AwaitReports), Queued, reason.None)
	x.giveBack(1)
	x.giveBack(2)
	x.want(x.inode(3, 1, PR, NoQueue), Granted, reason.None)
	x.SetLevel(1)
	x.want(x.inode(3, 2, PR, NoQueue|AwaitReports), Refused, reason.Invalid)
}

// TestInodes_AlternativeAfterReport: a report can make a queued conversion take its alternative, which needs no further report.
func TestInodes_AlternativeAfterReport(t *testing.T) {
	x := newInodeTable(t)
	x.delegate(1, PR)
	x.delegate(2, PR)
	x.inode(1, 1, PR, Report)
	x.want(convert(x.Table, 1, EX, AltPR), Queued, reason.None)
	x.TakeEvents()
	x.want(x.inode(2, 1, PR, Report), Granted, reason.None)
	x.wantEvents("1/1 granted 4")
}

// Below level 5 the request waits for the end of the recall, and a snapshot of that state must load.
func TestInodes_RequestBehindAnAlternativeAfterReport(t *testing.T) {
	for level, events := range map[uint32][]string{4: {"1/1 granted 4"}, 5: {"1/1 granted 4", "3/1 granted 0"}} {
		x := newInodeTable(t)
		x.SetLevel(level)
		x.delegate(1, PR)
		x.delegate(2, PR)
		x.inode(1, 1, NL, Report)
		x.want(convert(x.Table, 1, PW, AltPR), Queued, reason.None)
		x.want(x.inode(3, 1, CR, 0), Queued, reason.None)
		x.TakeEvents()
		x.inode(2, 1, PR, Report)
		x.wantEvents(events...)
		x.RaiseLevel(reportGrantsLevel)
		if _, err := restored(x.Table); err != nil || x.Check() != nil {
			t.Errorf("level %d: %v, %v", level, err, x.Check())
		}
		x.Unlock(1, UnlockRequest{ID: delegationID})
		x.giveBack(2)
	}
}

// Any new holder can free the alternative mode of a queued conversion, which then waits for the end of the recall.
func TestInodes_AlternativeAfterABypass(t *testing.T) {
	x := newInodeTable(t)
	x.SetLevel(reportGrantsLevel)
	x.delegate(1, PR)
	x.delegate(2, PR)
	x.inode(1, 1, NL, Report)
	x.want(convert(x.Table, 1, PW, AltPR), Queued, reason.None)
	if r := x.inode(3, 1, PR, NoOrder); r.Outcome != Granted {
		t.Fatalf("%+v", r)
	}
	if _, err := restored(x.Table); err != nil || x.Check() != nil {
		t.Errorf("%v, %v", err, x.Check())
	}
	x.TakeEvents()
	x.Unlock(1, UnlockRequest{ID: delegationID})
	x.giveBack(2)
	x.wantEvents("1/1 granted 4")
}
