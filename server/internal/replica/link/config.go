package link

import (
	"errors"
	"log/slog"
	"net"
	"time"

	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/roster"
)

// ErrRefused is the error of a connection whose ends do not accept each other.
var ErrRefused = errors.New("peer refused")

// Config has those settings of replica.Config that concern connections, under the same names.
type Config struct {
	roster.Config
	Stream                         StreamLayer
	Log                            *slog.Logger
	HeartbeatTimeout, HelloTimeout time.Duration
	MaxHandshakes                  int
	MinLevel                       uint32
	MinRelease                     string
	// CheckMember returns an error if a roster has no disk of this server.
	CheckMember func(handshake.Roster) error

	// Each of these may be nil.
	OnMismatch func(Mismatch)
	Roster     func() handshake.Roster
	VerifyPeer func(conn net.Conn, server string) error

	// NoRedial lets a test take the end of connections for the end of a process.
	NoRedial bool
}

// StreamLayer is replica.StreamLayer.
type StreamLayer interface {
	net.Listener
	// Dial connects to the server at address within timeout.
	Dial(address string, timeout time.Duration) (net.Conn, error)
}
