package rpc

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/session"
	"lock_gulmd/server/state"
)

// maxHeldLocks bounds what one session reports that it holds.
const maxHeldLocks = 1 << 22

type sessionStream = grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]

// askHoldings asks a session what it holds if it has seen entries of the log that are lost; nil if it
// has not.
func (e *Edge) askHoldings(stream sessionStream, a *gulmv1.Attach) (*gulmv1.Holdings, error) {
	if !e.cfg.Master.Serving() {
		return nil, e.notMaster()
	}
	must := false
	e.cfg.Machine.View(func(s *state.State) { must = e.cfg.Master.MustReport(s, a) })
	if !must {
		return nil, nil
	}

	if err := stream.Send(&gulmv1.SessionReply{Report: true}); err != nil {
		return nil, err
	}
	all := &gulmv1.Holdings{}
	for {
		message, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		part := message.GetHoldings()
		if part == nil || len(all.Locks)+len(part.GetLocks()) > maxHeldLocks {
			return nil, gulmerr.New(gulmerr.ErrInvalid, "the session must report what it holds, up to %d locks", maxHeldLocks)
		}
		all.Locks = append(all.Locks, part.GetLocks()...)
		if part.GetLast() {
			part.Locks = all.Locks
			return part, nil
		}
	}
}

// takePrograms tells the master what a node daemon says about the other holders on its machine. The sender has proved
// that the session is its own.
func (e *Edge) takePrograms(s *state.State, sender *member.Session, message *gulmv1.SessionRequest) {
	if sender.Program.Daemon != 0 {
		return // any local user can be a program, and the daemon forwards its messages unread
	}
	if v := message.GetVouch(); v != nil {
		programs := make([]master.ProgramSeen, 0, len(v.GetPrograms()))
		for _, p := range v.GetPrograms() {
			programs = append(programs, master.ProgramSeen{Session: p.GetSession(), Name: p.GetName(), Seen: positionFromWire(p.GetSeen())})
		}
		e.cfg.Master.Vouch(s, sender, positionFromWire(v.GetLeft()), programs)
	} else if message.GetPrograms() != nil && message.GetAttach() != nil {
		e.log.Warn("node daemon of an older version: it cannot vouch for jobs or for its time before a restart, upgrade it", "node", sender.Node)
	}
	if message.GetPrograms() != nil {
		e.cfg.Master.SetPrograms(sender.Number, message.GetPrograms().GetSessions())
	}
}

func positionFromWire(p *gulmv1.Position) *master.Position {
	if p == nil {
		return nil
	}
	return &master.Position{Term: p.GetTerm(), Index: p.GetIndex()}
}

// refuseNode refuses the node of a session that holds something which the state does not know. The
// session has proved to be the node's, by its login ID or by its certificate.
func (e *Edge) refuseNode(ctx context.Context, a *gulmv1.Attach, lost string) error {
	node, refuse := "", false
	e.cfg.Machine.View(func(s *state.State) { node, refuse = e.cfg.Master.LostHolder(s, a) })
	if !refuse {
		return e.confirmed(ctx, gulmerr.New(gulmerr.ErrNodeExpired, "session %d of node %s has ended: stop all I/O", a.GetSession(), node))
	}
	if err := checkName(ctx, node); err != nil {
		return err
	}
	return e.cfg.Master.Refuse(ctx, node, fmt.Sprintf("it holds %s, which the servers have lost", lost), time.Duration(a.GetExpiryMs())*time.Millisecond)
}

// waitForGrants acknowledges the heartbeats of a session until no doubt is open. Then it attaches the
// session again, as far as it has seen the log, and returns the new outbox.
func (e *Edge) waitForGrants(ctx context.Context, stream sessionStream, box *session.Outbox, a *gulmv1.Attach) (*session.Outbox, error) {
	again := &gulmv1.Attach{Session: a.GetSession(), LoginId: a.GetLoginId(), Node: a.GetNode(), SeenTerm: a.GetSeenTerm(), SeenIndex: a.GetSeenIndex()}
	for over := e.cfg.Master.DoubtOver(); ; {
		select {
		case <-ctx.Done():
			return nil, streamEnd(ctx)
		case <-over:
			box, attached, err := e.attach(ctx, &gulmv1.SessionRequest{Attach: again}, nil)
			if err != nil {
				return nil, err
			}
			return box, stream.Send(&gulmv1.SessionReply{Attached: attached})
		case <-box.Wake():
		}

		m, err := box.Take()
		if err != nil {
			return nil, err
		}
		if m.Beat == 0 {
			continue
		}
		if err := stream.Send(&gulmv1.SessionReply{Beat: m.Beat}); err != nil {
			return nil, err
		}
	}
}
