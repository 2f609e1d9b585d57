package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// gathersPerExpiry is how often in the expiry time the master confirms itself for all followers together.
const gathersPerExpiry = 24

var errSilentFollower = gulmerr.New(gulmerr.ErrUnavailable, "the follower has asked no question for the expiry time")

var errRemovedFollower = gulmerr.New(gulmerr.ErrPermission,
	"this certificate is that of a machine that is not in the configuration, so it sees only lockspaces with the policy lease")

type leaderStream = grpc.BidiStreamingServer[gulmv1.LeaderRequest, gulmv1.LeaderReply]

// leaderService implements gulmv1.LeaderServiceServer.
type leaderService struct {
	gulmv1.UnimplementedLeaderServiceServer
	edge *Edge
}

// Watch serves one follower: this goroutine sends the leader, another one reads the questions.
func (l leaderService) Watch(stream leaderStream) error {
	e := l.edge
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if n, space := len(first.GetName()), len(first.GetLockspace()); n == 0 || n > lock.MaxName || space == 0 || space > lock.MaxLockspaceName {
		return gulmerr.New(gulmerr.ErrInvalid, "the name of a lock has 1 to %d bytes, and that of a lockspace 1 to %d", lock.MaxName, lock.MaxLockspaceName)
	}
	e.cfg.Master.AwaitTakeover(stream.Context(), time.Time{})
	t, err := e.termForNodes()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(t.Ctx, func() { cancel(e.notMaster()) })()
	defer context.AfterFunc(e.closing, func() { cancel(gulmerr.ErrShuttingDown) })()
	election, leave := e.cfg.Hub.Elections().Follow(string(first.GetLockspace()), string(first.GetName()), e.cfg.Machine.View)
	defer leave()
	answered := make(chan struct{})
	e.readers.Go(func() { cancel(e.answerFollower(ctx, t, stream, election, answered, cancel)) })
	return e.sendLeaders(ctx, stream, election, answered)
}

// answerFollower sends a value to answered for each question, beginning with the one that has been read, once the election has a
// leader that was current after it. A deposed master therefore answers none. A follower that stops asking could rely on no further
// reply, so it is cut off before those fill the buffers on its way.
func (e *Edge) answerFollower(
	ctx context.Context, t *master.Term, stream leaderStream, election *outbox.Election, answered chan<- struct{}, cutOff func(error),
) error {
	for {
		if err := t.Verify(ctx); err != nil {
			return err
		}
		e.cfg.Machine.View(election.Refresh)
		select {
		case answered <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		expiry := e.cfg.Cluster().Expiry()
		silence := time.AfterFunc(expiry, func() { cutOff(errSilentFollower) })
		_, err := stream.Recv()
		silence.Stop()
		if err != nil {
			return err
		}
		// All followers wake at the same moments, and so share a confirmation.
		gather := expiry / gathersPerExpiry
		timing.Sleep(ctx, gather-time.Duration(time.Now().UnixNano())%gather)
	}
}

// sendLeaders sends the leader after each answer and each change, until ctx ends.
func (e *Edge) sendLeaders(ctx context.Context, stream leaderStream, election *outbox.Election, answered <-chan struct{}) error {
	var count uint64
	var changed <-chan struct{}
	for {
		select {
		case <-ctx.Done():
			return streamEnd(ctx)
		case <-answered:
			count++
		case <-changed:
		}
		var leader state.Leader
		leader, changed = election.Leader()
		if leader.Unleased && e.isRemoved(caller(ctx)) {
			return errRemovedFollower // "no leader" would be false
		}
		reply := &gulmv1.LeaderReply{Answered: count, ValidMs: (2 * e.cfg.Cluster().Expiry() / 3).Milliseconds(), Unsure: leader.Unsure}
		if leader.Token != 0 {
			reply.Token, reply.Node, reply.Value = leader.Token, leader.Node, []byte(leader.Value)
		}
		if err := stream.Send(reply); err != nil {
			return err
		}
	}
}
