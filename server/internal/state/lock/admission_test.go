package lock

import (
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// newAdmitting returns a table in which sessions 1 and 2 share a delegation.
func newAdmitting(t *testing.T, limits Limits) inodeTable {
	x := newInodeTable(t)
	x.SetLevel(admissionLevel)
	x.SetLimits(limits)
	x.want(x.delegate(1, PR), Granted, reason.None)
	x.want(x.delegate(2, PR), Granted, reason.None)
	return x
}

func (x inodeTable) admit(s Session, reports uint64, flags Flags, why reason.Reason) {
	x.t.Helper()
	outcome := Noted
	if why != reason.None {
		outcome = Refused
	}
	x.want(x.Admit(s, delegationID, reports, flags), outcome, why)
}

func TestAdmit_Arguments(t *testing.T) {
	x := newAdmitting(t, Limits{})
	x.admit(1, maxReports, 0, reason.None)
	x.admit(1, maxReports+1, 0, reason.Invalid)
	x.admit(1, 1, ValBlk, reason.Invalid)
	x.admit(3, 1, 0, reason.NotHeld)
	x.inode(3, delegationID, EX, 0)
	x.admit(3, 1, 0, reason.NotHeld)
	x.SetLevel(admissionLevel - 1)
	x.admit(1, 1, 0, reason.Invalid)
}

// TestAdmit_Reserves: room is given once, to other holders as to new locks, and a report needs none.
func TestAdmit_Reserves(t *testing.T) {
	for why, limits := range map[reason.Reason]Limits{reason.MaxLocks: {Locks: 12}, reason.MaxResources: {Resources: 11}} {
		x := newAdmitting(t, limits)
		x.admit(1, 6, 0, reason.None)
		x.want(x.inode(1, 1, PR, Report), Granted, reason.None)
		if x.admit(2, 5, 0, why); !x.Pressure().Recalls {
			t.Error("no node is asked to make room")
		}
		if x.admit(2, 4, 0, reason.None); x.Pressure().Recalls {
			t.Error("nodes are still asked to make room")
		}
		x.want(x.inode(3, 600, EX, 0), Refused, why)
		for inode := range 5 {
			x.want(x.inode(2, 10+inode, PR, Report), Granted, reason.None)
		}
	}
}

func TestAdmit_Ends(t *testing.T) {
	for _, end := range []func(inodeTable){
		func(x inodeTable) { x.admit(1, 0, 0, reason.None) },
		func(x inodeTable) { x.giveBack(1) },
		func(x inodeTable) { x.Leave(1, 1, true) },
		func(x inodeTable) { x.Convert(1, ConvertRequest{ID: delegationID, Mode: PR, Flags: Delegation}) },
	} {
		x := newAdmitting(t, Limits{Locks: 12})
		x.admit(1, 10, 0, reason.None)
		x.admit(2, 10, 0, reason.MaxLocks)
		end(x)
		x.admit(2, 10, 0, reason.None)
	}
	x := newAdmitting(t, Limits{Locks: 12})
	x.admit(1, 11, 0, reason.MaxLocks)
	if x.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal }); x.Pressure().Recalls {
		t.Error("nodes are asked to make room for a failed one")
	}
}

// TestAdmit_RecallEnds: a recall without room ends with its last request, and the next one recalls again.
func TestAdmit_RecallEnds(t *testing.T) {
	x := newAdmitting(t, Limits{Locks: 12})
	x.giveBack(2)
	for range 2 {
		x.want(x.inode(3, 1, EX, 0), Queued, reason.None)
		x.wantEvents("1/1000 blocking 0")
		x.admit(1, 20, NoQueue, reason.MaxLocks)
		x.Cancel(3, 1)
		x.admit(1, 20, NoQueue, reason.TryFailed)
	}
}

func TestAdmit_Replay(t *testing.T) {
	x := newAdmitting(t, Limits{Locks: 12})
	x.admit(1, 20, Recovery, reason.None)
	x.admit(2, 20, 0, reason.MaxLocks)
	x.admit(2, recoveryRoom/2, Recovery, reason.MaxLocks)
	x.want(x.inode(3, 1, EX, Recovery), Queued, reason.None)
	x.admit(2, recoveryRoom/2, 0, reason.None)
	x.admit(1, recoveryRoom/2, Recovery, reason.MaxLocks)
	x.want(x.inode(3, 600, EX, Recovery), Granted, reason.None)
}

func TestAdmit_LeavesReserve(t *testing.T) {
	x := newAdmitting(t, Limits{Locks: 640})
	x.admit(1, 629, 0, reason.MaxLocks)
	x.admit(1, 628, 0, reason.None)
	x.want(x.inode(3, 600, EX, 0), Granted, reason.None)
}

func TestAdmit_InSnapshots(t *testing.T) {
	x := newAdmitting(t, Limits{Locks: 12})
	x.admit(1, 6, 0, reason.None)
	x.admit(2, 5, 0, reason.MaxLocks)
	var err error
	if x.Table, err = restored(x.Table); err != nil {
		t.Fatal(err)
	}
	if !x.Pressure().Recalls {
		t.Error("the refusal is forgotten")
	}
	x.admit(2, 5, 0, reason.MaxLocks)
	x.admit(2, 4, 0, reason.None)
}
