package lock

import (
	"reflect"
	"slices"
	"testing"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func newSharingTable(t *testing.T) inodeTable {
	x := newInodeTable(t)
	x.SetLevel(sharingLevel)
	return x
}

func (x inodeTable) change(s Session, mode Mode, flags Flags) Reply {
	return x.Convert(s, ConvertRequest{ID: delegationID, Mode: mode, Flags: flags})
}

// wantExcluded checks the grant of a delegation, and returns its offer.
func (x inodeTable) wantExcluded(r Reply, inodes ...ranges.Inode) []ranges.Offered {
	x.t.Helper()
	var want ranges.InodeSet
	for _, inode := range inodes {
		want.Add(inode)
	}
	if x.want(r, Granted, reason.None); ranges.InodeSet(r.Value) != want {
		x.t.Fatalf("excluded: %x, want %v", r.Value, inodes)
	}
	return ranges.ParseOffer(r.Value[len(want):])
}

func (x inodeTable) wantRecall(mode Mode) {
	x.t.Helper()
	if events := x.TakeEvents(); len(events) != 1 || events[0].Lock != delegationID || events[0].Mode != mode {
		x.t.Fatalf("%+v, want a recall for %v", events, mode)
	}
}

func TestSharing_Reader(t *testing.T) {
	x := newSharingTable(t)
	x.delegate(1, EX)
	x.want(x.inode(2, 1, PR, 0), Queued, reason.None)
	x.want(x.inode(2, 2, PR, 0), Queued, reason.None)
	x.wantRecall(PR)
	x.inode(1, 2, EX, Report)
	x.wantExcluded(x.change(1, PR, settles), 2)
	x.wantEvents("2/1 granted 0", "1/2 blocking 0")
	x.want(x.change(1, PR, settles), Refused, reason.Invalid)
	x.want(x.change(1, EX, Delegation), Refused, reason.TryFailed)
	x.want(x.inode(3, 3, PR, 0), Granted, reason.None)
	x.wantExcluded(x.delegate(2, PR), 2)
	x.wantEvents()
	x.want(x.inode(3, 4, CW, 0), Queued, reason.None)
	x.want(convert(x.Table, 2, EX, 0), Queued, reason.None)
	x.wantEvents("1/1000 blocking 0", "2/1000 blocking 0")
	x.want(x.delegate(3, PR), Refused, reason.TryFailed)
}

// A daemon of level 2 answers each recall with a return, and accepts only terms without an offer.
func TestSharing_OlderDaemon(t *testing.T) {
	x := newSharingTable(t)
	x.inode(1, 9, EX, 0)
	if r := x.delegate(1, EX); len(r.Value) != len(ranges.InodeSet{}) {
		t.Errorf("terms: %x", r.Value)
	}
	x.inode(2, 1, PR, 0)
	x.wantRecall(PR)
	x.inode(1, 1, PR, Report)
	x.wantExcluded(x.change(1, EX, Delegation), 1, 9) // its next process
	x.wantRecall(PR)
	x.giveBack(1)
	x.wantEvents("2/1 granted 0")
}

func TestSharing_Level(t *testing.T) {
	x := newInodeTable(t)
	x.delegate(1, EX)
	x.want(x.change(1, PR, settles), Refused, reason.Invalid)
	x.want(x.change(1, EX, takesBack), Refused, reason.Invalid)
	before := x.change(1, PR, Delegation)
	x.want(x.inode(2, 1, PR, 0), Queued, reason.None)
	x.wantRecall(EX)
	x.RaiseLevel(sharingLevel)
	x.wantEvents("2/1 granted 0")
	if after := x.want(x.delegate(3, PR), Granted, reason.None); before.Status != 0 || after.Status != ranges.StatusSharing {
		t.Errorf("status %d, then %d", before.Status, after.Status)
	}
}

func TestSharing_FailedHolder(t *testing.T) {
	for mode, read := range map[Mode]Outcome{PR: Granted, EX: Queued} {
		x := newSharingTable(t)
		x.delegate(1, mode)
		x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
		x.want(x.inode(2, 1, PR, 0), read, reason.None)
		x.want(x.inode(2, 2, EX, 0), Queued, reason.None)
	}
}

func TestSharing_CoversReadOnlyInodes(t *testing.T) {
	x := newSharingTable(t)
	for inode := range minReadOnly {
		x.inode(3, 10+inode, PR, 0)
	}
	x.inode(3, 1, EX, 0)
	x.inode(3, 2, EX, 0)
	x.inode(3, 3, EX, 0)
	x.Convert(3, ConvertRequest{ID: 2, Mode: PR, Flags: ValBlk, Value: []byte("v")})
	x.Convert(3, ConvertRequest{ID: 3, Mode: PR, Flags: IvValBlk})
	x.delegate(1, EX)
	x.want(x.delegate(2, PR), Refused, reason.TryFailed)
	x.wantRecall(PR)
	x.wantExcluded(x.change(1, PR, settles), 1, 2, 3)
	x.giveBack(1)
	x.wantExcluded(x.delegate(2, PR), 1, 2, 3)
	x.want(x.Convert(3, ConvertRequest{ID: 10, Mode: EX}), Queued, reason.None)
	x.wantRecall(EX)
}

func TestSharing_TakeBack(t *testing.T) {
	x := newSharingTable(t)
	for inode := range 4 {
		x.inode(1, inode+1, EX, 0)
	}
	x.Convert(1, ConvertRequest{ID: 1, Mode: PR, Flags: IvValBlk})
	x.inode(2, 3, NL, 0)
	x.Lock(2, LockRequest{ID: 4, Lockspace: 1, Name: inodeName(5, 4), Mode: PR})
	x.delegate(1, PR)
	x.delegate(2, PR)
	x.want(x.change(1, EX, takesBack), Refused, reason.TryFailed)
	x.giveBack(2)
	offer := x.wantExcluded(x.change(1, EX, takesBack), 1, 2, 3, 4)
	if want := []ranges.Offered{{Lock: 1, Inode: 1, Invalid: true}, {Lock: 2, Inode: 2}}; !reflect.DeepEqual(offer, want) {
		t.Fatalf("offer %+v, want %+v", offer, want)
	}
	x.want(x.change(1, EX, takesBack), Refused, reason.TryFailed)
	x.want(x.inode(2, 1, PR, 0), Queued, reason.None)
	x.Unlock(2, UnlockRequest{ID: 1})
	x.Unlock(1, UnlockRequest{ID: 1})
	x.retained.Frozen = true
	x.want(x.change(1, EX, settles), Refused, reason.TryFailed)
	x.retained.Frozen = false
	x.wantExcluded(x.change(1, EX, settles), 2, 3, 4)
	x.want(x.inode(2, 2, NL, 0), Granted, reason.None)
}

func TestSharing_WaiterKeepsNoValueThatIsTakenBack(t *testing.T) {
	for _, isTaken := range []bool{false, true} {
		x := newSharingTable(t)
		x.inode(1, 1, EX, 0)
		x.Convert(1, ConvertRequest{ID: 1, Mode: PR, Flags: ValBlk, Value: []byte("old")})
		x.delegate(1, EX)
		x.change(1, EX, takesBack)
		x.want(x.inode(2, 1, PR, ValBlk), Queued, reason.None)
		if x.wantRecall(PR); isTaken {
			x.Unlock(1, UnlockRequest{ID: 1})
		}
		x.change(1, PR, settles)
		if value := x.TakeEvents()[0].Value; ranges.IsBlank(value) != isTaken {
			t.Errorf("taken back: %v, value %q", isTaken, value)
		}
	}
}

func TestSharing_OfferIsBounded(t *testing.T) {
	x := newSharingTable(t)
	for i := range 3 * ranges.RangeInodes {
		id := ID(delegationID + 1 + i)
		x.Lock(1, LockRequest{ID: id, Lockspace: 1, Name: inodeName([]int{2, 5, 6}[i%3], i/3), Mode: EX})
		x.Convert(1, ConvertRequest{ID: id, Mode: PR, Flags: ValBlk, Value: []byte("v")})
	}
	x.delegate(1, EX)
	r := x.change(1, EX, takesBack)
	list := r.Value[len(ranges.InodeSet{}):]
	n := len(ranges.ParseOffer(list))
	if len(r.Value) > maxOffer || n == 0 || n%3 != 0 || ranges.ParseOffer(list[:len(list)-1]) != nil {
		t.Fatalf("%d locks in %d bytes", n, len(r.Value))
	}
	x.want(x.inode(2, n/3-1, PR, 0), Queued, reason.None)
	x.want(x.inode(2, n/3, PR, 0), Granted, reason.None)
}

// changeTerms makes a holder share its delegation, or take its inodes back. Others act between the steps.
func (w *inodeWorld) changeTerms(s Session, h *inodeHolder) {
	mode := PR
	if h.mode == PR || w.rnd.IntN(2) == 0 {
		r := w.both(func(x inodeTable) Reply { return x.change(s, EX, takesBack) })
		if mode = EX; r.Outcome != Granted {
			return
		}
		for _, o := range ranges.ParseOffer(r.Value[len(h.excluded):]) {
			w.step(s%3 + 1)
			if l := w.locks.Get(w.findLock(s, ID(o.Lock))); w.nameOf(w.resources.Get(l.resource))[7] == '2' {
				h.local[o.Inode] = l.granted
			}
			w.both(func(x inodeTable) Reply { return x.Unlock(s, UnlockRequest{ID: ID(o.Lock)}) })
		}
	}
	for mode == PR && slices.ContainsFunc(h.local[:], PR.ConflictsWith) {
		w.report(s, h)
		w.step(s%3 + 1)
	}
	r := w.want(w.both(func(x inodeTable) Reply { return x.change(s, mode, settles) }), Granted, reason.None)
	h.mode, h.excluded = mode, ranges.InodeSet(r.Value)
}
