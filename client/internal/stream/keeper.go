package stream

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Session is what the streams carry. None of its methods may wait for the servers.
type Session interface {
	// Attach returns the first message of a stream.
	Attach() *gulmv1.SessionRequest
	// Resume is called when a server has attached the stream, and again when it takes requests after a doubt. An error ends the stream.
	Resume(*gulmv1.Attached) error
	// Handle takes each message of the server at addr. An error ends the stream, and the message acknowledges no heartbeat.
	Handle(message *gulmv1.SessionReply, addr string) error

	// Fill adds what the session has to send to a message, which may be a heartbeat. Wake gets a value when there is more.
	Fill(message *gulmv1.SessionRequest, now time.Time)
	Wake() <-chan struct{}
	// UnusedLocks returns how many locks are only cached.
	UnusedLocks() uint64

	Connected(addr string)
	Disconnected(addr string, why error)
	// Expire is the last call if the servers have ended the session.
	Expire(why error)
}

// Config is what a Keeper works with.
type Config struct {
	Session Session
	Servers *route.Locator
	Live    *live.Liveness
	Health  *live.Health
	Log     *slog.Logger
	// Local: the stream leads to the node daemon, which watches the servers.
	Local bool
}

// Keeper has the present stream of a session.
type Keeper struct {
	Config
	// cut ends the newest stream that was attached, nil before the first.
	cut atomic.Pointer[context.CancelCauseFunc]
	// beatWanted has an element when the next heartbeat is not to wait for its interval.
	beatWanted chan struct{}
	relayed    relayed
	// stalls are long, and losses are the short ones that a lost packet explains. retransmits is as of the newest acknowledgement.
	stalls, losses stalls
	retransmits    atomic.Uint32
	// blocked is nil unless a connection for applications cannot be opened.
	blocked atomic.Pointer[Blockage]
}

// New returns a Keeper that has no stream before Run.
func New(cfg Config) *Keeper {
	wanted := make(chan struct{}, 1)
	return &Keeper{
		Config: cfg, beatWanted: wanted,
		relayed: relayed{patience: cfg.Servers.Retry().Answer / relayedShare, interval: cfg.Live.Beat, overdue: wanted},
	}
}

// Master returns the address of the server with the stream, "" without one.
func (k *Keeper) Master() string {
	if m := k.Servers.Attached(); m != nil {
		return m.Addr
	}
	return ""
}

// Conn returns the connection of the present stream, nil without one.
func (k *Keeper) Conn() *grpc.ClientConn {
	if m := k.Servers.Attached(); m != nil {
		return m.Conn
	}
	return nil
}

// Cut ends the present stream, if any.
func (k *Keeper) Cut(why error) {
	if cut := k.cut.Load(); cut != nil {
		(*cut)(why)
	}
}
