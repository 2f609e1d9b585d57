// Package route knows the lock servers, finds the master among them, and connects to it.
package route

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/proto/timing"
)

// Config says how to reach the servers. Fields without a comment are those of client.Config, with their defaults set.
type Config struct {
	Cluster, Node string
	Servers       []string
	// Local: the node daemon at Socket stands in for the servers.
	Local  bool
	Socket string
	RunDir string
	TLS    *tls.Config
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
	Log    *slog.Logger
	// Intercept, unless nil, makes each call.
	Intercept grpc.UnaryClientInterceptor

	PauseMin, PauseMax, ProbeLimit, CallLimit time.Duration
	// Explicit has the pauses and limits that the program has set, and 0 for the others.
	Explicit timing.Retry
}
