package transport

import (
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// MaxReply is the size in bytes of the largest message that a lock server sends: a resource with all its locks is one message.
// Every client accepts it, since it may be a relay for another.
const MaxReply = 64 << 20

// WithRetry bounds how long a connection takes to notice that its server is back. By default gRPC waits up to two minutes
// between attempts, and fails all calls meanwhile.
func WithRetry(r timing.Retry) grpc.DialOption {
	// gRPC adds the jitter after it has applied MaxDelay.
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: r.PauseMin, Multiplier: 2, Jitter: 0.5, MaxDelay: r.PauseMax / 3 * 2},
		MinConnectTimeout: r.Connect,
	})
}

// NewClient is grpc.NewClient for a lock server with one or several addresses. It uses the first path that works: the next one is
// tried, too, when an attempt has failed or taken 250 ms.
func NewClient(list string, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	const scheme = "paths"
	addresses := host.SplitEndpoint(list)
	var state resolver.State
	for _, a := range addresses {
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: a}}})
	}
	paths := manual.NewBuilderWithScheme(scheme)
	paths.InitialState(state)
	opts = append(opts, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxReply)))
	// The target is a URL, in which the % of a link-local address (fe80::1%eth0) would begin an escape.
	return grpc.NewClient(scheme+":///"+url.PathEscape(addresses[0]), append(opts, grpc.WithResolvers(paths), grpc.WithNoProxy())...)
}
