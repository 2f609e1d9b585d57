package rpc

import (
	"context"
	"crypto/subtle"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

type sessionStream = grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]

// checkMachine lets the master judge the log positions in a message on the stream that a begins. It returns nil for a caller
// that cannot speak for a node, which the attach rejects anyway.
func (e *Edge) checkMachine(ctx context.Context, t *master.Term, a *gulmv1.Attach, message *gulmv1.SessionRequest) error {
	var own member.Session
	bootID := message.GetMachine().GetBootId()
	e.cfg.Machine.View(func(s *state.State) {
		if x, known := s.Members().Session(a.GetSession()); known && subtle.ConstantTimeCompare(x.LoginID[:], a.GetLoginId()) == 1 {
			n, _ := s.Members().Node(x.Node)
			own, bootID = x, n.BootID
		}
	})
	if own.Number != 0 {
		a = proto.CloneOf(a) // sessionToAttach tells releases apart by the name that the client has sent
		a.Node = own.Node
	}
	if own.Flags.Has(member.Server) || !speaksFor(ctx, a.GetNode()) {
		return nil
	}
	t.Arrivals.NoteCall(a.GetNode(), bootID)
	return t.Doubt.CheckStream(ctx, own, a, message)
}

// speaksFor reports whether the caller may be a node of this name, which the configuration may lack.
func speaksFor(ctx context.Context, node string) bool {
	return node != "" && len(node) <= member.MaxNodeName && checkName(ctx, node) == nil
}

// position returns the end of the log for a caller whose machine was checked in a term. It returns ErrNotMaster in a later term,
// whose position could hide a lost one.
func (e *Edge) position(term uint64) (p *gulmv1.LogPosition, err error) {
	e.cfg.Machine.View(func(s *state.State) { p = master.LogPosition(s) })
	if p.GetTerm() != term {
		return nil, e.notMaster()
	}
	return p, nil
}

// waitForGrants acknowledges the heartbeats of a session until no doubt is open. Then it attaches the
// session again, as far as it has seen the log, and returns the new outbox.
func (e *Edge) waitForGrants(ctx context.Context, t *master.Term, stream sessionStream, box *outbox.Outbox, a *gulmv1.Attach) (*outbox.Outbox, error) {
	again := &gulmv1.Attach{Session: a.GetSession(), LoginId: a.GetLoginId(), Node: a.GetNode(), SeenTerm: a.GetSeenTerm(), SeenIndex: a.GetSeenIndex()}
	for over := t.Doubt.Ended(); ; {
		select {
		case <-ctx.Done():
			return nil, streamEnd(ctx)
		case <-over:
			next, attached, err := e.attach(ctx, t, again)
			if err != nil {
				return nil, err
			}
			if attached.GetDoubt() {
				e.cfg.Hub.Detach(next)
				return nil, gulmerr.New(gulmerr.ErrUnavailable, "another machine has seen log entries that are lost: attach again")
			}
			if err := stream.Send(&gulmv1.SessionReply{Attached: attached}); err != nil {
				e.cfg.Hub.Detach(next)
				return nil, err
			}
			return next, nil
		case <-box.Wake():
		}

		m, err := box.Take()
		if err != nil {
			return nil, err
		}
		if m.Beat == 0 {
			continue
		}
		if err := stream.Send(&gulmv1.SessionReply{Beat: m.Beat, WatchdogsPaused: e.cfg.Machine.WatchdogsPaused()}); err != nil {
			return nil, err
		}
	}
}
