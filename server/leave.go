package server

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

const (
	// successorWait is how long a server that is to stop waits for the others: as the master until one can
	// take over at once, and in Stop until those that are catching up have a vote.
	successorWait = 10 * time.Second
	// LogoutWait is how long Stop waits for nodes to log out when the machine shuts down. It is longer than a node
	// gives its programs to end.
	LogoutWait = 3 * time.Minute
	// leavePause is the pause between two attempts of Stop to log out.
	leavePause = 100 * time.Millisecond
)

// Leave logs this server out, so that its silence is no failure, hands mastership
// over if it has it, and closes Done. Without force it returns ErrLastQuorum if nodes
// would be left without quorum, and an error if no master can be reached; with force
// it always succeeds.
func (s *Server) Leave(ctx context.Context, force bool) error {
	if stops, err := s.leave(ctx, force); !stops {
		return err
	}
	return nil
}

// leave is Leave with the result of the logout, whether or not the server stops.
func (s *Server) leave(ctx context.Context, force bool) (stops bool, err error) {
	s.awaitSuccessor(ctx)
	s.leaving.Store(true)
	if force {
		err = s.leaveInTime(ctx, true)
	} else if err = s.sendLeave(ctx, false); err != nil {
		s.leaving.Store(false)
		return false, err
	}
	s.endService(ctx, err)
	return true, err
}

// Stop is Leave for a server that must stop. If nodes are logged in that would be left without a quorum, and
// another server is catching up, it waits for that one for up to successorWait. If its machine shuts down, it waits for
// these nodes for up to LogoutWait: when all machines are switched off together, they cannot unmount without a quorum. Then
// it also waits for a master, for up to successorWait.
func (s *Server) Stop(ctx context.Context, shutdown bool) {
	successor, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	s.replica.AwaitSuccessor(successor)

	patience := successor
	if shutdown {
		patience, cancel = context.WithTimeout(ctx, LogoutWait)
		defer cancel()
	}
	s.leaving.Store(true)
	err := s.leaveInTime(ctx, false)
	needed := func() bool {
		if errors.Is(err, gulmerr.ErrLastQuorum) {
			return shutdown || gulmerr.Meta(err, gulmerr.MetaCatchingUp) != ""
		}
		return shutdown && err != nil && successor.Err() == nil // the master may just have stopped, too
	}
	if needed() {
		s.log.Info("lock server is still needed and stops later", "server", s.opt.Name, "reason", err.Error())
	}
	for needed() && timing.Sleep(patience, leavePause) {
		err = s.leaveInTime(ctx, false)
	}
	if errors.Is(err, gulmerr.ErrLastQuorum) {
		err = s.leaveInTime(ctx, true)
	}
	s.endService(ctx, err)
}

// endService hands mastership over if this server has it, and closes Done. err says why it is not logged out.
func (s *Server) endService(ctx context.Context, err error) {
	if err != nil {
		s.log.Warn("leaving without logout, master not reached", "server", s.opt.Name, "err", err)
	}
	if s.master.Serving() {
		if err := s.replica.TransferLeadership(ctx); err != nil {
			s.log.Info("mastership not handed over, an election follows", "server", s.opt.Name, "err", err)
		}
	}
	s.closeDone(nil)
}

// awaitSuccessor lets a master serve until another server can take over at once.
func (s *Server) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	s.replica.AwaitSuccessor(ctx)
}

// leaveInTime is sendLeave for a server that stops in any case. A master's own logout waits for its disk, until Close at the latest.
func (s *Server) leaveInTime(ctx context.Context, force bool) error {
	result := make(chan error, 1)
	go func() { result <- s.sendLeave(ctx, force) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Server) sendLeave(ctx context.Context, force bool) error {
	if s.master.Serving() {
		return s.edge.LetGo(ctx, s.opt.Name, force)
	}
	st := s.replica.Status()
	if st.Leading || st.Leader == "" {
		return gulmerr.New(gulmerr.ErrNoQuorum, "no master to log %s out: wait until there is one, or use --force", s.opt.Name)
	}
	return s.peers.leave(ctx, st.Leader, force)
}
