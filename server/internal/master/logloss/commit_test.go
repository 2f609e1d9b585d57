//go:build e2e

package logloss

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/retained"
)

var errCommit = errors.New("the commit has failed")

// hookedLeader shows each command to a hook, whose error fails the commit.
type hookedLeader struct {
	tenure.Leader
	hook func(state.Command) error
}

func (l hookedLeader) Do(ctx context.Context, c state.Command) (state.Result, error) {
	if err := l.hook(c); err != nil {
		return state.Result{}, err
	}
	return l.Leader.Do(ctx, c)
}

// beforeNext calls hook before the next command of type C is proposed.
func beforeNext[C state.Command](r *rig, hook func(C) error) {
	called := false
	r.Leader = hookedLeader{r.Leader, func(c state.Command) error {
		if c, ok := c.(C); ok && !called {
			called = true
			return hook(c)
		}
		return nil
	}}
}

// failNext fails the next commit of a command of type C.
func failNext[C state.Command](r *rig) { beforeNext(r, func(C) error { return errCommit }) }

// supersede begins a later term in the state, which then rejects the commands of this one.
func (r *rig) supersede() { r.Apply(state.BeginTerm{Term: r.Number + 1, Server: r.Server}) }

// bootOfN1 returns one boot of the machine of n1.
func bootOfN1(bootID string) state.Machine {
	return state.Machine{Node: "n1", BootID: bootID, Hardware: host.NamedHardware("n1")}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// The outcome of such a commit is unknown, so only a new term can continue.
func TestResolveDoubt_EndsWithAFailedCommit(t *testing.T) {
	for name, prepare := range map[string]func(*rig){
		"invalidation": func(r *rig) { r.openDoubt("n1", "n2", "n3", "n4"); failNext[state.InvalidateValues](r) },
		"end":          func(r *rig) { r.openDoubt("n1", "n2", "n3", "n4"); failNext[state.CloseDoubt](r) },
		"expiry":       func(r *rig) { r.Must(r.MarkAhead(bootOfN1("boot"), 0)); failNext[state.Expire](r) },
		"required fence": func(r *rig) {
			r.expiredUnder("n1", retained.PolicyLease)
			r.Must(r.MarkAhead(bootOfN1("boot"), 0))
			failNext[state.RequireFence](r)
		},
		"reboot": func(r *rig) {
			r.Must(r.MarkAhead(bootOfN1("lost boot"), 0))
			r.Enter("n1")
			failNext[state.AheadRebooted](r)
		},
		"spared server": func(r *rig) {
			r.Enter("lk1")
			r.openDoubt()
			r.Expire("lk1")
			r.State().Doubt().Former = true
			failNext[state.FenceSucceeded](r)
		},
	} {
		onRig(t, 1, func(r *rig) {
			prepare(r)
			ended := r.Ended()
			r.Want(name, r.ResolveDoubt(r.Within(2*rigtest.Expiry)), errCommit)
			r.Want(name+": grants resume", isClosed(ended) || !r.current().Open(), false)
		})
	}
}

func TestEnded_OnlyWhenTheStateHasClosedTheDoubt(t *testing.T) {
	for name, x := range map[string]struct {
		meanwhile   func(*rig)
		ends, fails bool
	}{
		"nothing":            {func(*rig) {}, true, false},
		"a machine is ahead": {func(r *rig) { r.Must(r.MarkAhead(state.Machine{Node: "added"}, 0)) }, false, false},
		"a later term":       {(*rig).supersede, false, true},
	} {
		onRig(t, 1, func(r *rig) {
			r.openDoubt("n1", "n2", "n3", "n4")
			time.Sleep(rigtest.Expiry + time.Second)
			ended := r.Ended()
			beforeNext(r, func(state.CloseDoubt) error { x.meanwhile(r); return nil })
			r.Want(name+": the term fails", r.look(r.Ctx, r.current()) != nil, x.fails)
			r.Want(name+": ended", isClosed(ended), x.ends)
		})
	}
}

func TestInvalidation_RejectionIsAnError(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Must(r.invalidateValues(r.Ctx))
		r.supersede()
		r.Want("succeeds in a later term", r.invalidateValues(r.Ctx) == nil, false)
	})
}

func TestMarkAhead_SucceedsOnlyIfTheStateHasTheRecord(t *testing.T) {
	for name, meanwhile := range map[string]func(*rig, state.FoundAhead) error{
		"nothing":       func(*rig, state.FoundAhead) error { return nil },
		"a faster call": func(r *rig, c state.FoundAhead) error { r.Apply(c); return nil },
		"a later term":  func(r *rig, _ state.FoundAhead) error { r.supersede(); return nil },
		"a failure":     func(*rig, state.FoundAhead) error { return errCommit },
	} {
		onRig(t, 1, func(r *rig) {
			beforeNext(r, func(c state.FoundAhead) error { return meanwhile(r, c) })
			recorded := name == "nothing" || name == "a faster call"
			r.Want(name+": succeeds", r.MarkAhead(bootOfN1("boot"), 0) == nil, recorded)
			r.Want(name+": ahead", r.isAhead(), recorded)
		})
	}
}

func TestCheckLogin_FailedCommitAccountsForNothing(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		lost := r.seen("boot", r.loseAndElect(), lostIndex)
		failNext[state.FoundAhead](r)
		r.Want("a lost position", r.checkLogin(lost), errCommit)
		r.Want("waits", r.WaitsFor(r.State(), "n1"), true)
		r.Want("the next attempt is rejected", errors.Is(r.checkLogin(lost), gulmerr.ErrNotFenced), true)

		time.Sleep(rigtest.Expiry + time.Second)
		failNext[state.AheadRebooted](r)
		r.Want("a reboot", r.checkLogin(r.seen("next boot", 0, 0)), errCommit)
		r.Must(r.checkLogin(r.seen("next boot", 0, 0)))
	})
}
