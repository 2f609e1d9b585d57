package job

import (
	"context"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// NoteRun tells the node daemon of the grant of a run, for its log. The job goes on if that fails.
func (s *Session) NoteRun(ctx context.Context, run *gulmv1.Run) {
	if !s.Local {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, briefTimeout)
	defer cancel()
	_, _ = s.Servers.WithMaster(ctx, "note the run", func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewLocalServiceClient(conn).NoteRun(ctx, &gulmv1.NoteRunRequest{LoginId: s.LoginID, Run: run})
		return err
	})
}

// SetResult gives the logout the result of the session's run, which saves a call.
func (s *Session) SetResult(run *gulmv1.Run) { s.result.Store(run) }

// Result returns that result. It is nil if there is none.
func (s *Session) Result() *gulmv1.Run { return s.result.Load() }
