package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/lock"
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
	known := false
	e.cfg.Machine.View(func(s *state.State) {
		_, known = e.cfg.Master.SeenUpTo(s, a.GetSeenTerm(), a.GetSeenIndex())
		if known && a.GetSeenMore() && s.Doubt().Open() { // without a doubt this is an ordinary failover
			_, known = s.Doubt().SeenUpTo(a.GetSeenTerm(), math.MaxUint64)
		}
	})
	if known {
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

// compareHoldings compares what a session holds with the state. It returns the locks that the state
// has otherwise, or, in lost, what the session holds and the state does not know.
func (e *Edge) compareHoldings(s *state.State, number uint64, h *gulmv1.Holdings) (differing []*gulmv1.HeldLock, lost string) {
	for _, d := range h.GetDoubts() {
		if !s.Doubt().Follows(d.GetTerm(), d.GetIndex()) {
			return nil, fmt.Sprintf("what came after log index %d", d.GetIndex())
		}
	}
	if _, known := e.cfg.Master.SeenUpTo(s, h.GetOthersTerm(), h.GetOthersIndex()); !known {
		return nil, "a lockspace, a mount or a byte range"
	}

	locks := make([]lock.Known, 0, len(h.GetLocks()))
	unnamed := false
	for _, l := range h.GetLocks() {
		known := lock.Known{ID: lock.ID(l.GetLock()), Mode: small[lock.Mode](l.GetMode()), Waits: l.GetWaits()}
		unnamed = unnamed || l.GetLockspace() == 0
		if l.GetLockspace() == 0 || !s.Locks().IsElsewhere(lock.Session(number), known.ID, l.GetLockspace(), l.GetName()) {
			locks = append(locks, known)
		} else if !known.Waits || known.Mode != lock.NL {
			return nil, fmt.Sprintf("lock %d of session %d", known.ID, number)
		}
	}
	if unnamed {
		e.log.Warn("client of an older version: its locks are compared by number only, upgrade it", "session", number)
	}
	differ, unknown := s.Locks().Compare(lock.Session(number), locks)
	if unknown != 0 {
		return nil, fmt.Sprintf("lock %d of session %d", unknown, number)
	}
	for _, l := range differ {
		differing = append(differing, &gulmv1.HeldLock{
			Lock: uint64(l.ID), Mode: gulmv1.Mode(l.Mode), Waits: l.Waits, Lockspace: s.Locks().SpaceOf(lock.Session(number), l.ID),
		})
	}
	return differing, ""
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
	node, over := a.GetNode(), false
	e.cfg.Machine.View(func(s *state.State) {
		x, known := s.Members().Session(a.GetSession())
		if known {
			node = x.Node
		}
		_, settled := slices.BinarySearch(s.Doubt().Settled, node)
		over = !known && (settled || !s.Doubt().Open() || s.ClusterLease() > 0) // no fence follows, so the node may as well stop its jobs now
	})
	if _, configured := e.cfg.Cluster().Node(node); !configured || over {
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
