package job

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

var errEnding = errors.New("the node daemon has begun to end the job, which keeps the lock until its processes have exited")

// askAttached makes one attempt at a call to the node daemon, on the connection that the session has.
func (s *Session) askAttached(call func(gulmv1.LocalServiceClient) error) error {
	return s.Servers.CallAttached(func(conn *grpc.ClientConn) error { return call(gulmv1.NewLocalServiceClient(conn)) })
}

// Prepare asks the node daemon, in the background, for the cgroup of Become or, with parent, of AddParent. Further calls do nothing.
func (s *Session) Prepare(parent bool) {
	done := make(chan struct{})
	if !s.Local || !s.prepared.CompareAndSwap(nil, &done) {
		return
	}
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.Background(), briefTimeout)
		defer cancel()
		for pause := (route.Pauses{Min: time.Millisecond, Max: killAnswer}); s.Servers.Attached() == nil; { // a login does not wait for its stream
			if !pause.Wait(ctx) {
				return
			}
		}
		_ = s.askAttached(func(daemon gulmv1.LocalServiceClient) error { // AddJob makes up for a failure
			_, err := daemon.PrepareJob(ctx, &gulmv1.PrepareJobRequest{LoginId: s.LoginID, Parent: parent})
			return err
		})
	}()
}

// awaitPrepared keeps a job from getting a second cgroup.
func (s *Session) awaitPrepared() {
	if done := s.prepared.Load(); done != nil {
		<-*done
	}
}

// ReleaseParent undoes AddParent, and reports whether the session can have another job. If not, the logout must follow. The error says
// that it is too late for a release.
func (j *Jobs) ReleaseParent(ctx context.Context) (reusable bool, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), LogoutGrace)
	defer cancel()
	var reply *gulmv1.ReleaseJobReply
	_ = j.session.askAttached(func(daemon gulmv1.LocalServiceClient) (err error) { // the logout makes up for a failure
		reply, err = daemon.ReleaseJob(ctx, &gulmv1.ReleaseJobRequest{LoginId: j.session.LoginID})
		return err
	})
	if reply.GetEnding() {
		return false, j.lock.Wrap("release lock", errEnding)
	}
	if reply.GetReusable() {
		j.registered.Store(false)
	}
	return reply.GetReusable(), nil
}
