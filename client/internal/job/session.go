package job

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// briefTimeout bounds calls without whose answer the job can go on.
const briefTimeout = 2 * time.Second

// Session is what jobs need of the session that holds their lock.
type Session struct {
	Node    string
	LoginID []byte
	// Local: the node daemon at Socket has logged it in.
	Local   bool
	Socket  string
	Servers *route.Locator
	Family  *Family
	Log     *slog.Logger

	// awaited: the logout is to wait for the jobs; see gulmv1.LogoutRequest.
	awaited atomic.Bool
	// inherited: Inherit has been called.
	inherited atomic.Bool
	// current are the jobs of its newest call of RunLocked, nil for none.
	current atomic.Pointer[Jobs]
	// cancelsHold: the logout is to cancel the minimum hold time.
	cancelsHold atomic.Bool
	// loggedOut tells Logout from Close, which releases nothing.
	loggedOut atomic.Bool
	// result is that of its run, for the logout.
	result atomic.Pointer[gulmv1.Run]
}

// Awaited reports whether the node daemon is to keep the session after its logout, until the jobs have ended.
func (s *Session) Awaited() bool { return s.awaited.Load() }

// CancelHold makes CancelsHold true.
func (s *Session) CancelHold() { s.cancelsHold.Store(true) }

// CancelsHold reports whether the logout is to cancel the minimum hold time.
func (s *Session) CancelsHold() bool { return s.cancelsHold.Load() }

// NoteLogout is called before a logout ends the contexts of the locks.
func (s *Session) NoteLogout() {
	s.loggedOut.Store(true)
	if s.Local && s.inherited.Load() {
		s.leaveToFamily()
	}
}

// Lock is the lock of a job. Valid and Context are those of client.Lock.
type Lock interface {
	Valid() error
	Context() context.Context
	// Held is false once it is unlocked.
	Held() bool
	// IsUnlock reports whether its Unlock is the cause with which a context has ended.
	IsUnlock(cause error) bool
	// Wrap adds an operation and the lock's name to an error.
	Wrap(operation string, err error) error
}

// SetHold asks the node daemon to keep the session for d from now on.
func (s *Session) SetHold(ctx context.Context, d time.Duration) error {
	_, err := s.Servers.WithMaster(ctx, "set the minimum hold time", func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewLocalServiceClient(conn).Hold(ctx, &gulmv1.HoldRequest{LoginId: s.LoginID, HoldMs: d.Milliseconds()})
		return err
	})
	return err
}

// IsEnclosedBy reports whether the node daemon knows that one of the holders is a job to which this process belongs.
func (s *Session) IsEnclosedBy(ctx context.Context, holders []*gulmv1.Holder) bool {
	if !s.Local || !slices.ContainsFunc(holders, func(h *gulmv1.Holder) bool { return h.GetNode() == s.Node }) {
		return false
	}
	var reply *gulmv1.EnclosingReply
	_, err := s.Servers.WithMaster(ctx, "list enclosing jobs", func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewLocalServiceClient(conn).Enclosing(ctx, &gulmv1.EnclosingRequest{LoginId: s.LoginID})
		return err
	})
	return err == nil && slices.ContainsFunc(holders, func(h *gulmv1.Holder) bool { return slices.Contains(reply.GetSessions(), h.GetSession()) })
}

// askAttached makes one attempt at a call to the node daemon, on the connection that the session has.
func (s *Session) askAttached(call func(gulmv1.LocalServiceClient) error) error {
	return s.Servers.CallAttached(func(conn *grpc.ClientConn) error { return call(gulmv1.NewLocalServiceClient(conn)) })
}
