package rpc

import (
	"context"
	"errors"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// doUnpinned commits a login or logout. If the pin of the node's watchdog forbids it, it drops the pin and tries once more. Errors as for
// master.Term.Unpin.
func doUnpinned(ctx context.Context, t *master.Term, node string, c state.Command) (state.Result, error) {
	result, err := t.Do(ctx, c)
	if err != nil || result.Reason != reason.WatchdogPinned {
		return result, err
	}
	if err := t.Unpin(ctx, node); errors.Is(err, gulmerr.ErrWatchdogPinned) {
		return result, gulmerr.New(gulmerr.ErrWatchdogPinned, "node %s must keep its watchdog while it uses locks: %v", node, err)
	} else if err != nil {
		return result, err
	}
	return t.Do(ctx, c)
}

// commitLogin is doUnpinned for a login. It first drops a pin that would keep the process from joining a lockspace. If that fails the login
// goes on: a machine that only reports its log position needs no watchdog.
func (e *Edge) commitLogin(ctx context.Context, t *master.Term, req *gulmv1.LoginRequest, login state.Login) (state.Result, error) {
	inTheWay := false
	planned := names.DecodeWatchdog(req.GetPlannedWatchdogMs())
	e.cfg.Machine.View(func(s *state.State) { inTheWay = isPinInTheWay(s, &login.LoginRequest, planned) })
	if inTheWay {
		_ = t.Unpin(ctx, login.Node)
	}
	result, err := doUnpinned(ctx, t, login.Node, login)
	if err == nil && result.Reason == reason.None && login.Program.Daemon == 0 {
		e.cfg.Master.NoteHeedsPin(result.Login.Number, planned.IsSet())
	}
	if login.WatchdogUse.IsForPause() && errors.Is(err, gulmerr.ErrWatchdogPinned) { // on this error a node keeps its promise, and asks again later
		err = gulmerr.New(gulmerr.ErrNotPending, "%v", err)
	}
	return result, err
}

// isPinInTheWay reports whether a node would be without a watchdog that fits its pin, once a process has logged in and armed the planned one.
// A process that plans none is no node daemon that can handle a pin.
func isPinInTheWay(s *state.State, req *member.LoginRequest, planned names.Watchdog) bool {
	pin := s.Members().Pin(req.Node)
	switch {
	case !pin.IsSet(), req.Program.Daemon != 0:
		return false
	case !planned.IsSet(), pin.Forbids(req), pin.Physical && !names.IsPhysical(req.Hardware):
		return true
	}
	return !req.Watchdog.IsSet() && !pin.Fits(planned) // a promise says more: the device may have a fixed timeout
}

// pinnedWatchdog returns gulmv1.KnownWatchdog.PinnedMs.
func (e *Edge) pinnedWatchdog(node string) (ms int64) {
	e.cfg.Machine.View(func(s *state.State) { ms = s.Members().Pin(node).Timeout })
	return ms
}
