package master

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

func TestOperator_SuccessMeansCommitted(t *testing.T) {
	for name, call := range map[string]func(*rig) error{
		"pause":       func(r *rig) error { return r.term.PauseFencing(r.Ctx, "alice", "test") },
		"acknowledge": func(r *rig) error { return r.term.Acknowledge(r.Ctx, "n1", 0, "alice") },
		"expire":      func(r *rig) error { return r.term.ForceExpire(r.Ctx, "n2", "alice", "test") },
		"hold":        func(r *rig) error { return r.term.HoldUpgrade(r.Ctx, "alice") },
		"manual": func(r *rig) error {
			return r.m.Current().NoteManual(r.Ctx, "n1", member.ManualFence{Operator: "alice"})
		},
	} {
		for _, master := range []string{"current", "deposed", "replaced"} {
			onRig(t, 1, func(r *rig) {
				r.Fail("n1")
				r.Holder("n2")
				switch master {
				case "deposed":
					r.Depose()
				case "replaced":
					r.Apply(state.BeginTerm{Term: r.Number + 1, Server: "lk2"})
				}
				// The record of a fence by hand names no term.
				want := master == "current" || master == "replaced" && name == "manual"
				r.Want(name+" succeeds on a master that is "+master, call(r) == nil, want)
			})
		}
	}
}

func nextBoot(req *member.LoginRequest) { req.BootID = "next boot" }

// holderOfOne logs n1 in with one lock in a new lockspace.
func (r *rig) holderOfOne(policy retained.Policy, flags lock.Flags, changes ...func(*member.LoginRequest)) uint64 {
	r.T.Helper()
	number := r.Login("n1", changes...)
	space := r.commitRequests(number, state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("app"), Policy: policy})[0].Number
	r.commitRequests(number, state.Request{Seq: 2, Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("a"), Mode: lock.EX, Flags: flags})
	return number
}

// commitRequests commits requests that the state must accept, and returns their replies.
func (r *rig) commitRequests(number uint64, requests ...state.Request) (replies []state.Reply) {
	r.T.Helper()
	for part := range slices.Chunk(requests, 1000) { // a session may have 1024 replies that it has not confirmed
		g := state.Group{Session: number, Confirmed: part[0].Seq - 1, Requests: part}
		replies = append(replies, r.Apply(&state.Batch{Groups: []state.Group{g}}).Replies...)
	}
	for _, reply := range replies {
		r.Must(Refused(reply.Reason, "request %d", reply.Seq))
	}
	return replies
}

// fenceN1 commits that the fence of n1, which is expired, has succeeded.
func (r *rig) fenceN1(id member.NodeID) {
	r.T.Helper()
	r.Apply(state.FenceBegin{Term: r.Number, NodeID: id})
	r.Apply(state.FenceSucceeded{Term: r.Number, NodeID: id, By: "power/switch"})
}

func TestAcknowledge_FindsTheIncarnationThatLeftTheLocks(t *testing.T) {
	for name, leave := range map[string]func(*rig){
		"the fenced one": func(r *rig) {
			r.holderOfOne(retained.PolicyManual, 0)
			r.fenceN1(r.Expire("n1"))
			r.Apply(state.Logout{Session: r.Login("n1", nextBoot)})
		},
		"a later one": func(r *rig) {
			r.fenceN1(r.Fail("n1"))
			r.Apply(state.Logout{Session: r.holderOfOne(retained.PolicyFence, lock.Persistent, nextBoot)})
		},
	} {
		onRig(t, 1, func(r *rig) {
			r.Want("unknown node", errors.Is(r.term.Acknowledge(r.Ctx, "n1", 0, "alice"), gulmerr.ErrUnknownNode), true)
			leave(r)
			r.Want(name+": locks before", r.State().RetainedBy("n1", retained.Acknowledgeable), uint64(1))
			r.Must(r.term.Acknowledge(r.Ctx, "n1", 0, "alice"))
			r.Want(name+": locks afterwards", r.State().RetainedBy("n1", retained.Acknowledgeable), uint64(0))
		})
	}
}

// The operator may disconnect the nodes right after the pause.
func TestPause_IsAnnouncedToNodesWithAWatchdog(t *testing.T) {
	for name, change := range map[string]func(*member.Session){
		"none":      func(*member.Session) {},
		"armed":     func(x *member.Session) { x.Watchdog = names.Watchdog{ResetMs: 1000} },
		"withdrawn": func(x *member.Session) { x.Withdrawal = 1 },
	} {
		onRig(t, 1, func(r *rig) {
			outbox := r.m.cfg.Hub.Attach(r.Holder("n1"), outbox.Message{})
			change(&r.State().Members().Sessions()[0])
			r.Must(r.term.PauseFencing(r.Ctx, "alice", "test"))
			r.Want(name+": asked for a heartbeat", rigtest.First(outbox.Take()).BeatWanted, name != "none")
		})
	}
}

func TestRehearse_AsksEveryStandby(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Holder("n1")
		var asked []string
		r.m.RehearseWith(func(_ context.Context, server string, _ member.NodeID, _ fence.Outlet) (OutletAnswer, error) {
			asked = append(asked, server)
			return OutletAnswer{Sighting: fence.Sighting{Power: fence.PowerOn}}, nil
		})
		r.Want("rehearsed", rigtest.Succeeds(r.fencing.RehearseNow(r.Ctx, "n1")), true)
		r.Want("asked", asked, r.Standbys)
	})
}

// An on that is killed may still take effect, which would delay the next fence by the settle time.
func TestPowerOn_OnlyANewFenceLetsItFinish(t *testing.T) {
	for _, fails := range []bool{true, false} {
		onRig(t, 1, func(r *rig) {
			time.Sleep(rigtest.Expiry) // the node's silence
			r.Fail("n1")
			r.Must(r.fencing.FenceExpired(r.Within(time.Second)))
			r.Power.Set("n1", fencetest.Behaviour{OnDelay: 3 * time.Second})
			r.Loop(r.fencing.PowerOnNodes)
			time.Sleep(time.Second)
			if number := r.Holder("n1", nextBoot); fails {
				r.Expire("n1")
			} else {
				r.Apply(state.Logout{Session: number})
			}
			time.Sleep(3 * time.Second)
			r.Want("the agent was killed", rigtest.First(r.Node("n1")).Ledger.PowerOn.Late > 0, !fails)
		})
	}
}
