package programs

import (
	"context"
	"errors"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/gulmerr"
)

// Scope has the only lockspaces that the users of a socket may join and see; none for all.
type Scope []string

// ConfinedTo returns the only lockspace of the scope, "" for all.
func (s Scope) ConfinedTo() string {
	if len(s) == 0 {
		return ""
	}
	return s[0]
}

// Caller is the process at the other end of a connection.
type Caller struct {
	credentials.CommonAuthInfo
	proc.Process
	// Lockspaces are those of the socket that it has connected to.
	Lockspaces Scope
}

// User returns whose limits apply to the caller.
func (c Caller) User() jobtree.User {
	return jobtree.User{UID: c.UID, Lockspace: c.Lockspaces.ConfinedTo()}
}

// InQuota returns the caller as the quota knows it.
func (c Caller) InQuota() proc.QuotaProcess {
	return proc.QuotaProcess{PID: c.PID, UID: c.UID, Lockspace: c.Lockspaces.ConfinedTo()}
}

// AuthType implements credentials.AuthInfo.
func (Caller) AuthType() string { return "unix" }

// CallerOf returns the process that makes a call.
func CallerOf(ctx context.Context) (Caller, error) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(Caller); ok {
			return c, nil
		}
	}
	return Caller{}, errors.New("the caller's process is not known")
}

// WithCaller returns the context for a request that has not come as a call.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return peer.NewContext(ctx, &peer.Peer{AuthInfo: c})
}

// Own returns the program that a login ID belongs to, if it is the caller.
func (p *Programs) Own(ctx context.Context, loginID []byte) (*Record, error) {
	c, err := CallerOf(ctx)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	r := p.Find(loginID)
	if r == nil {
		return nil, gulmerr.New(gulmerr.ErrNoSession, "this application is not logged in")
	}
	if r.process() != c.Process {
		return nil, gulmerr.New(gulmerr.ErrPermission, "this session belongs to %v", r)
	}
	return r, nil
}

// mayName reports whether the caller's socket permits the lockspace that a report would name. Older libraries name none.
func mayName(ctx context.Context, lockspace []byte) bool {
	c, err := CallerOf(ctx)
	if err != nil {
		return false
	}
	only := c.Lockspaces.ConfinedTo()
	return only == "" || len(lockspace) == 0 || only == string(lockspace)
}

// forOwner makes a call that concerns a job of the caller, who need not be logged in any more.
func forOwner(ctx context.Context, do func(owner jobtree.Process) error) error {
	c, err := CallerOf(ctx)
	if err != nil {
		return gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	if err := do(c.InJob()); err != nil {
		return jobError(err)
	}
	return nil
}

// jobError lets a caller repeat its call if the job could not be examined.
func jobError(err error) error {
	if jobtree.IsTransient(err) {
		return gulmerr.New(gulmerr.ErrUnavailable, "the node daemon cannot examine the job: %v", err)
	}
	return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
}
