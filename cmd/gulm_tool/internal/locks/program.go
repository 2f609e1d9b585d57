package locks

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// ProgramWords names the process of a session: for a program of the node daemon with pid and user, and
// whether it is stopped or which processes keep its locks.
func ProgramWords(s *gulmv1.Session) string {
	words := processWords(s)
	if p := s.GetProgram(); p != nil {
		words += " of " + tool.Line(p.GetUser())
	}
	return words + conditionWords(s)
}

// processWords names the process of a session, with its pid if that is known.
func processWords(s *gulmv1.Session) string {
	if p := s.GetProgram(); p != nil {
		return fmt.Sprintf("%s[%d]", tool.Line(s.GetProcess()), p.GetPid())
	}
	return tool.Line(s.GetProcess())
}

// conditionWords returns what follows the name of a process that is stopped or has finished.
func conditionWords(s *gulmv1.Session) string {
	if s.GetStopped() {
		return ", stopped" + keepersWords(s.GetKeepers())
	}
	return keepersWords(s.GetKeepers())
}

// keepersWords names the first processes that keep the locks of a finished program; the JSON has more.
func keepersWords(k *gulmv1.Keepers) string {
	if until := k.GetHoldUntilMs(); until != 0 {
		return ", finished; minimum hold until " + tool.Stamp(until)
	}
	if names := diagnosis.NameKeepers(k); names != "" {
		return ", finished; kept by " + names
	}
	return ""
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
	out := &ProgramJSON{PID: p.GetPid(), User: p.GetUser(), OnEnd: OnEnd(p), Stopped: s.GetStopped(), KeeperCount: s.GetKeepers().GetCount()}
	out.Daemon, out.Lockspaces = p.GetDaemon(), p.GetLockspaces()
	out.HoldUntilMs = s.GetKeepers().GetHoldUntilMs()
	for _, k := range s.GetKeepers().GetProcesses() {
		out.Keepers = append(out.Keepers, KeeperJSON{k.GetPid(), string(k.GetName())})
	}
	return out
}

// sessionsRequest asks for the sessions of the listed locks if those are few, on one resource. Otherwise it asks for all.
func (l *List) sessionsRequest() *gulmv1.NodesRequest {
	const most = 256 // of NodesRequest.Sessions
	if len(l.Resources) != 1 {
		return &gulmv1.NodesRequest{}
	}
	req := &gulmv1.NodesRequest{Lockspace: []byte(l.Resources[0].GetLockspace())}
	for _, x := range l.Resources[0].GetLocks() {
		if x.GetRetained() || len(req.Sessions) == most { // the session of a retained lock may have left the lockspace
			return &gulmv1.NodesRequest{}
		}
		req.Sessions = append(req.Sessions, x.GetSession())
	}
	return req
}

// receiveSessions returns the requested sessions by their numbers.
func receiveSessions(ctx context.Context, conn *grpc.ClientConn, req *gulmv1.NodesRequest) (map[uint64]*gulmv1.Session, error) {
	reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, req)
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
	// Daemon is the session of its node daemon.
	Daemon uint64 `json:"daemon"`
	// Lockspaces are the only ones that it may join; none for all.
	Lockspaces []string `json:"lockspaces"`
	// Keepers are up to 8 of the KeeperCount processes that keep the locks of a finished program.
	Keepers     []KeeperJSON `json:"keepers,omitempty"`
	KeeperCount uint32       `json:"keeper_count,omitempty"`
	// HoldUntilMs is set while only a minimum hold time keeps them: its end, by the node's clock.
	HoldUntilMs int64 `json:"hold_until_ms,omitempty"`
}

// KeeperJSON is a living process of a job.
type KeeperJSON struct {
	PID  uint32 `json:"pid"`
	Name string `json:"name"`
}
