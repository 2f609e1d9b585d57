package tool

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// askRoundTrips is how many round trips a question needs: one each for TCP, TLS and HTTP/2, and two calls.
const askRoundTrips = 5

// patience is the timeout for one of several servers. It is extended once, for a server that proves to be distant and not dead.
type patience struct {
	end      time.Time
	timer    *time.Timer
	extended sync.Once
}

type patienceKey struct{}

// withPatience returns a context that ends after limit, or later after noteRoundTrip. Its cause is context.DeadlineExceeded then.
func withPatience(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	p := &patience{end: time.Now().Add(limit), timer: time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })}
	return context.WithValue(ctx, patienceKey{}, p), func() {
		p.timer.Stop()
		cancel(nil)
	}
}

// withTimeoutError makes a call return the timeout of withPatience, which gRPC reports as a cancellation.
func withTimeoutError(call func(context.Context, *grpc.ClientConn) error) func(context.Context, *grpc.ClientConn) error {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		err := call(ctx, conn)
		if cause := context.Cause(ctx); err != nil && errors.Is(cause, context.DeadlineExceeded) {
			return cause
		}
		return err
	}
}

// noteRoundTrip extends the timeout of withPatience, if ctx has one, by the time that the network takes.
func noteRoundTrip(ctx context.Context, roundTrip time.Duration) {
	if p, ok := ctx.Value(patienceKey{}).(*patience); ok {
		p.extended.Do(func() { p.timer.Reset(time.Until(p.end) + askRoundTrips*roundTrip) })
	}
}
