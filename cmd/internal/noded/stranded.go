package noded

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// An application is stranded if the daemon lacks its socket, or the connection on which it forwards streams. It cannot release its
// locks, and the heartbeats keep the servers from taking them.

const (
	strandedProbeName = "let applications release their locks"
	// strandedBound is how long others must have been waiting. It outlasts a handover by a master that is itself at fault.
	strandedBound = 2 * time.Minute
	// awaitedPerQuery keeps a query in one small packet, since it shares the connection of the heartbeats.
	awaitedPerQuery = 128
)

// strandedProbe fails while a session that could continue waits for a stranded application.
type strandedProbe struct {
	// noSocket has the lockspaces whose sockets are missing, and "" for the socket of all.
	noSocket sync.Map
	// awaited is the newest answer of the master. Only run uses it.
	awaited []uint64
}

func (s *strandedProbe) probe(p *programs.Programs) daemon.Probe {
	run := func(ctx context.Context, n *daemon.Node) error { return s.run(ctx, n, p) }
	return daemon.Probe{Name: strandedProbeName, Run: run, Bound: strandedBound}
}

func (s *strandedProbe) run(ctx context.Context, n *daemon.Node, p *programs.Programs) error {
	cause, isAffected := "the node daemon has no socket", s.lacksSocket
	if n.Machine().IsBlocked() {
		cause, isAffected = "the node daemon cannot open a second connection to the master", func(programs.Scope) bool { return true }
	}
	stranded := p.NeedingStream(isAffected)
	if n.Machine().IsSilenced() { // the master cannot be asked any more, and a return would renew the leases
		s.awaited = slices.DeleteFunc(s.awaited, func(session uint64) bool { return !slices.Contains(stranded, session) })
	} else {
		s.awaited = askAwaited(ctx, n, stranded)
	}
	if len(s.awaited) == 0 {
		return nil
	}
	return fmt.Errorf("%s, and others wait for session %d", cause, s.awaited[0])
}

func (s *strandedProbe) lacksSocket(scope programs.Scope) bool {
	_, lacks := s.noSocket.Load(scope.ConfinedTo())
	return lacks
}

// askAwaited returns some of the sessions for which others wait. Without an answer there are none.
func askAwaited(ctx context.Context, n *daemon.Node, sessions []uint64) []uint64 {
	for part := range slices.Chunk(sessions, awaitedPerQuery) {
		var reply *gulmv1.NodesReply
		err := n.Machine().CallAttached(func(conn *grpc.ClientConn) (err error) {
			reply, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Node: n.Name(), AwaitedOf: part})
			return err
		})
		if err != nil || len(reply.GetAwaited()) > 0 {
			return reply.GetAwaited()
		}
	}
	return nil
}
