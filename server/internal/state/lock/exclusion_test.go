package lock

import (
	"fmt"
	"testing"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func (x inodeTable) request(s Session, id ID, name string, mode Mode, flags Flags) Reply {
	return x.Lock(s, LockRequest{ID: id, Lockspace: 1, Name: []byte(name), Mode: mode, Flags: flags})
}

func (x inodeTable) tryRange(s Session, file string) Reply {
	return x.RangeLock(s, RangeRequest{Lockspace: 1, Name: []byte(file), Span: byterange.Span{Kind: byterange.Write}, Flags: NoQueue})
}

func (x inodeTable) granted(r Reply) Reply {
	x.t.Helper()
	return x.want(r, Granted, reason.None)
}

func TestRetained_BlocksUpgradeOfRecoveryLock(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.request(1, 1, "r", PW, 0))
	x.Withdraw(1, 1, nil, 0)
	x.granted(x.request(2, 1, "r", PW, Recovery))
	x.want(x.Convert(2, ConvertRequest{ID: 1, Mode: EX, Flags: NoQueue}), Refused, reason.TryFailed)
	x.granted(x.Convert(2, ConvertRequest{ID: 1, Mode: EX, Flags: Recovery}))
}

func TestRetained_SurvivesUnlockAndPurge(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.request(1, 1, "r", EX, 0))
	x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
	x.want(x.Unlock(1, UnlockRequest{ID: 1}), Refused, reason.NotHeld)
	x.Purge("1", 0)
	x.want(x.request(2, 1, "r", EX, NoQueue), Refused, reason.TryFailed)
	x.retained.FenceSucceeded("1")
	x.ReleaseRetained()
	x.granted(x.request(2, 1, "r", EX, NoQueue))
}

func TestRetained_SurvivesReleaseInSteps(t *testing.T) {
	x := newInodeTable(t)
	for id := range ID(releaseStep) {
		x.request(1, id+2, fmt.Sprint(id), EX, 0)
	}
	x.request(1, 1, "kept", EX, Persistent)
	x.Close(1)
	x.want(x.request(2, 1, "kept", EX, NoQueue), Refused, reason.TryFailed)
	x.granted(x.request(2, 1, "0", EX, NoQueue))
}

func TestRetained_DirtyJournalMergesOnlyWithItsLike(t *testing.T) {
	for name, change := range map[string]func(*retained.Entry){
		"nothing":   func(*retained.Entry) {},
		"lockspace": func(e *retained.Entry) { e.Lockspace++ },
		"journal":   func(e *retained.Entry) { e.JID++ },
		"node":      func(e *retained.Entry) { e.Node = "other" },
		"replayer":  func(e *retained.Entry) { e.Replayer = true },
		"fence":     func(e *retained.Entry) { e.Until = retained.Journal },
		"lost":      func(e *retained.Entry) { e.Lost = false },
	} {
		table, e := opened(t, 1), retained.Entry{Lockspace: 1, Until: retained.Journal | retained.Fence, Lost: true}
		older := table.retained.Add(e)
		change(&e)
		table.retained.Add(e)
		table.forgetEmptyEntries()
		if merged := table.retained.Get(older) == nil; merged != (name == "nothing") {
			t.Errorf("%s differs: merged is %v", name, merged)
		}
	}
}

func TestOrphan_OfSuccessorIsNotAdopted(t *testing.T) {
	x := newInodeTable(t)
	x.SetSuccessor(1, "job")
	x.granted(x.request(1, 1, "r", EX, 0))
	x.Close(1)
	x.Open(4, member.NodeID{Node: "1", Incarnation: 1})
	x.Join(4, JoinRequest{Name: []byte("gfs")})
	x.want(x.request(4, 1, "r", EX, Orphan), Refused, reason.NotHeld)
	x.SetSuccessor(4, "job")
	x.granted(x.request(4, 1, "r", EX, 0))
}

func TestRanges_NeedMembership(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.tryRange(1, "f"))
	x.want(x.Leave(1, 1, false), Refused, reason.InUse)
	x.want(x.Leave(2, 1, false), Left, reason.None)
	x.want(x.tryRange(2, "g"), Refused, reason.NoLockspace)
}

func TestRanges_DropKeepsOtherFiles(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.tryRange(1, "f"))
	x.granted(x.tryRange(1, "g"))
	x.Withdraw(1, 1, nil, retained.NoJournal)
	x.Drop(1, "", []byte("f"))
	x.granted(x.tryRange(2, "f"))
	x.want(x.tryRange(2, "g"), Refused, reason.TryFailed)
}

func TestReleaseEarlier_KeepsOtherLockspaces(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.request(1, 1, "r", EX, 0))
	x.ReleaseEarlier(1, x.Join(1, JoinRequest{Name: []byte("other")}).Number, 2)
	x.want(x.request(2, 1, "r", EX, NoQueue), Refused, reason.TryFailed)
	x.ReleaseEarlier(1, 1, 2)
	x.granted(x.request(2, 1, "r", EX, NoQueue))
}

func TestDelegation_RetainedGivesNoRights(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.delegate(1, EX))
	x.granted(x.request(1, 9, ranges.Delegation("f"), EX, 0))
	x.granted(x.inode(1, 1, EX, Report))
	x.Withdraw(1, 1, nil, retained.NoJournal)
	x.want(x.inode(1, 2, EX, Report), Refused, reason.NotHeld)
	x.want(x.tryRange(1, "f"), Refused, reason.InUse)
}

func TestDelegation_Preconditions(t *testing.T) {
	x, name := newInodeTable(t), ranges.InodeDelegation(0)
	keeps := x.Join(1, JoinRequest{Name: []byte("keeps"), KeepValues: true}).Number
	x.want(x.Lock(1, LockRequest{ID: 1, Lockspace: keeps, Name: []byte(name), Mode: EX, Flags: Delegation}), Refused, reason.Invalid)

	x.granted(x.request(2, delegationID, name, NL, 0))
	x.want(x.delegate(1, PR), Refused, reason.TryFailed)
	x.giveBack(2)

	x.granted(x.request(3, 1, "r", EX, 0))
	x.Withdraw(3, 1, nil, 0)
	x.retained.SetLost(1, true)
	x.ReleaseRetained()
	x.want(x.delegate(1, PR), Refused, reason.TryFailed)
	x.retained.JournalReplayed(1, 0)
	x.ReleaseRetained()

	x.granted(x.delegate(1, PR))
	x.granted(x.delegate(2, PR))
	upgrade := ConvertRequest{ID: delegationID, Mode: EX, Flags: Delegation}
	x.want(x.Convert(1, upgrade), Refused, reason.TryFailed)
	x.giveBack(2)
	x.granted(x.Convert(1, upgrade))
}

func TestDelegation_ImpossibleReports(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.delegate(1, EX))
	x.granted(x.inode(1, 1, EX, Report))
	x.want(x.request(1, 2, string(inodeName(2, 1)), EX, Report), Refused, reason.TryFailed)
	x.want(x.request(1, 1, string(inodeName(2, 2)), EX, Report), Refused, reason.Invalid)
	x.want(x.inode(2, 3, NL, Report), Refused, reason.NotHeld)
}

func TestDelegation_CoversSiblingsAndAlternatives(t *testing.T) {
	x := newInodeTable(t)
	x.granted(x.delegate(1, PR))
	x.granted(x.delegate(2, PR))
	x.granted(x.inode(1, 1, PR, Report))
	x.granted(x.inode(2, 1, NL, Report))
	x.want(x.Convert(2, ConvertRequest{ID: 1, Mode: EX, Flags: AltPR}), Queued, reason.None)
	x.want(x.request(3, 1, string(inodeName(5, 1)), EX, 0), Queued, reason.None)
}

func TestDelegation_OnlyWriterReportsValue(t *testing.T) {
	for mode, want := range map[Mode]byte{PR: 0, EX: 7} {
		x := newInodeTable(t)
		x.granted(x.delegate(1, mode))
		x.granted(x.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: inodeName(2, 1), Mode: PR, Flags: Report | ValBlk, Value: []byte{7}}))
		x.giveBack(1)
		if got := x.granted(x.inode(2, 1, PR, ValBlk)).Value[0]; got != want {
			t.Errorf("delegation in %v: value %d, want %d", mode, got, want)
		}
	}
}

func TestRanges_AreRetainedUnderTheirOwnPolicy(t *testing.T) {
	x := newInodeTable(t)
	manual := x.Join(1, JoinRequest{Name: []byte("manual"), Policy: retained.PolicyManual}).Number
	x.granted(x.tryRange(1, "f"))
	x.granted(x.RangeLock(1, RangeRequest{Lockspace: manual, Name: []byte("f"), Flags: NoQueue}))
	x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
	x.retained.FenceSucceeded("1")
	x.ReleaseRetained()
	if got := x.Counts().Ranges.Ranges; got != 1 {
		t.Errorf("%d ranges wait for the operator, want 1", got)
	}
}

func TestRanges_GrantKeepsItsIDUntilAcknowledged(t *testing.T) {
	x, req := newInodeTable(t), RangeRequest{ID: 1, Lockspace: 1, Name: []byte("f")}
	x.granted(x.tryRange(1, "f"))
	x.want(x.RangeLock(2, req), Queued, reason.None)
	x.Close(1)
	x.granted(x.Cancel(2, 1))
	x.want(x.RangeLock(2, req), Refused, reason.Invalid)
	x.Unlock(2, UnlockRequest{ID: 1})
	x.granted(x.RangeLock(2, req))
}

func TestValue_OfOrphanAfterFailureOrLogLoss(t *testing.T) {
	for name, event := range map[string]func(inodeTable){
		"nothing":  func(inodeTable) {},
		"log loss": func(x inodeTable) { x.InvalidateValues(1) },
		"failure": func(x inodeTable) {
			x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
		},
	} {
		x := newInodeTable(t)
		x.granted(x.request(1, 1, "r", EX, 0))
		x.granted(x.Convert(1, ConvertRequest{ID: 1, Mode: PW, Flags: ValBlk | Persistent, Value: []byte{7}}))
		x.Close(1)
		event(x)
		if valid := x.granted(x.request(2, 1, "r", CR, ValBlk)).Status&ValNotValid == 0; valid != (name == "nothing") {
			t.Errorf("after %s the value block is valid: %v", name, valid)
		}
	}
}
