package rpc

import (
	"context"
	"errors"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// The client library of release 2a4989d means other operations by the numbers 12, 16 and 17, so a cluster that was migrated
// from that release rejects it. It is known only by the fields that it lacks. That is not certain at Login: later
// libraries send the same one if they find nothing about the hardware. But they all name their node in Attach.

var errEarlierRelease = gulmerr.New(gulmerr.ErrVersion,
	"clients of a build before 0.1.0 cannot use this cluster: rebuild the application with the present client library, or set Attach.node")

// releaseFlag returns member.LaterRelease for a login to a migrated cluster with a field that the release did not have.
func (e *Edge) releaseFlag(req *gulmv1.LoginRequest) (flag member.SessionFlags) {
	e.cfg.Machine.View(func(s *state.State) {
		if s.Members().Migrated() != 0 && (req.GetProgram() != nil || req.GetHardware() != "" || req.GetTakesOver()) {
			flag = member.LaterRelease
		}
	})
	return flag
}

// sessionToAttach is Edge.session, but returns errEarlierRelease for what may be such a client. A session that has made
// a request was accepted before, so a rejected one holds nothing.
func (e *Edge) sessionToAttach(ctx context.Context, s *state.State, a *gulmv1.Attach) (member.Session, error) {
	found, err := e.session(ctx, s, a.GetSession(), a.GetLoginId())
	if err != nil || s.Members().Migrated() == 0 {
		return found, err
	}
	if found.Flags.Has(member.LaterRelease) || a.GetNode() != "" || a.GetExpiryMs() != 0 || s.Applied(found.Number) != 0 {
		return found, nil
	}
	return found, errEarlierRelease
}

// endEarlierRelease logs a session out if its Attach failed with errEarlierRelease. The library of that release
// repeats Attach as long as the session exists.
func (e *Edge) endEarlierRelease(ctx context.Context, a *gulmv1.Attach, err error) {
	if errors.Is(err, errEarlierRelease) {
		// After a failure the next Attach tries again, or the silent session ends by itself.
		_, _ = e.Logout(ctx, &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId()})
	}
}
