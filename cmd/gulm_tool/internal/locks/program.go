package locks

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// ProgramWords names the process of a session: for a program of the node daemon with pid and user, and
// whether it is stopped.
func ProgramWords(s *gulmv1.Session) string {
	words := tool.Line(s.GetProcess())
	if p := s.GetProgram(); p != nil {
		words = fmt.Sprintf("%s[%d] of %s", words, p.GetPid(), tool.Line(p.GetUser()))
	}
	if s.GetStopped() {
		words += ", stopped"
	}
	return words
}

// OnEnd returns what the end of a program means for its locks.
func OnEnd(p *gulmv1.Program) string {
	return strings.ToLower(strings.TrimPrefix(p.GetOnEnd().String(), "PROGRAM_END_"))
}

// ProgramToJSON returns nil unless the session belongs to a client of the node daemon.
func ProgramToJSON(s *gulmv1.Session) *ProgramJSON {
	p := s.GetProgram()
	if p == nil {
		return nil
	}
	return &ProgramJSON{PID: p.GetPid(), User: p.GetUser(), OnEnd: OnEnd(p), Stopped: s.GetStopped()}
}

// receiveSessions returns the sessions of all nodes by their numbers.
func receiveSessions(ctx context.Context, conn *grpc.ClientConn) (map[uint64]*gulmv1.Session, error) {
	reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{})
	if err != nil {
		return nil, err
	}
	sessions := map[uint64]*gulmv1.Session{}
	for _, n := range reply.GetNodes() {
		for _, s := range n.GetSessions() {
			sessions[s.GetSession()] = s
		}
	}
	return sessions, nil
}

// ProgramJSON is a local program of the node daemon. OnEnd is what its end without a logout means for its
// locks: release, keep, or fence.
type ProgramJSON struct {
	PID     uint32 `json:"pid"`
	User    string `json:"user"`
	OnEnd   string `json:"on_end"`
	Stopped bool   `json:"stopped"`
}
