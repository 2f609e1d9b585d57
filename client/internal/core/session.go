package core

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
)

// LoginIDBytes is the length of a login ID.
const LoginIDBytes = 16

// Config has the settings of a Session, with their defaults.
type Config struct {
	route.Config
	MaxInFlight, BatchLimit int
}

// Session is one login. Its exported fields are the lower parts that all its users share.
type Session struct {
	// LoginID may be replaced before LogIn.
	LoginID []byte
	Log     *slog.Logger
	// Servers is set by Locate, Live by Accept, and the others by Start.
	Servers *route.Locator
	Live    *live.Liveness
	Health  *live.Health
	Stream  *stream.Keeper
	// Running waits for the goroutines that end with Context.
	Running sync.WaitGroup

	cfg   Config
	owner Owner
	tap   Tap
	// loginPeer is the server that has taken the login.
	loginPeer string
	// firstUsed is closed when the replies that came with the login have found their requests. The stream starts then.
	firstUsed <-chan struct{}

	number        uint64
	incarnation   uint64
	heartbeatRate time.Duration // as at the login
	clusterLease  time.Duration
	// settledSilences is live.Silences as it was when settleLeases last found no expired lease.
	settledSilences atomic.Uint64

	ctx    context.Context
	cancel context.CancelFunc
	// ended is closed when err is set, and leaving by BeginLeaving.
	ended, leaving chan struct{}

	// Mu is the session's mutex. It protects the rest, and the state of all parts above.
	Mu      sync.Mutex
	Pipe    stream.Pipeline
	Numbers Numbers

	err      error           // what ended the session
	seen     logpos.Position // the greatest log index that a server has sent
	seenTerm uint64          // that of seen, but an attach during a doubt does not change it
	seenMore bool            // see gulmv1.Attach
	// toldExpiry is gulmv1.Attached.ExpiryMs of the newest stream, 0 during a doubt.
	toldExpiry time.Duration
	order      lockstate.Stream
	spaces     map[string]*Space
	roundTrip  chan struct{} // closed with the answer to the round trip probe, nil if none waits
	progress   chan struct{} // closed by NoteProgress, nil unless someone waits for that
}

// Numbers gives each request that the servers may queue a number of its own.
type Numbers struct {
	// First is above the numbers of an earlier process of this session, 0 if there was none. It does not change after the login.
	First uint64
	Last  uint64
}

// Next returns a new number.
func (n *Numbers) Next() uint64 {
	n.Last++
	return n.Last
}

// New returns a session that is not logged in. Locate, LogIn, Accept and Start follow in this order.
func New(cfg Config, owner Owner) *Session {
	s := &Session{
		LoginID: make([]byte, LoginIDBytes), Log: cfg.Log.With("node", cfg.Node), cfg: cfg, owner: owner,
		ended: make(chan struct{}), leaving: make(chan struct{}), spaces: map[string]*Space{},
	}
	_, _ = rand.Read(s.LoginID) // never fails
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Config returns the settings, for reading only. They have the names of the node and the cluster once it is logged in.
func (s *Session) Config() *Config { return &s.cfg }

// Number returns the number of the session.
func (s *Session) Number() uint64 { return s.number }

// Incarnation returns the number of the node's incarnation.
func (s *Session) Incarnation() uint64 { return s.incarnation }

// ClusterLease returns the longest lease that a leases-only cluster permits, and 0 in a cluster that fences.
func (s *Session) ClusterLease() time.Duration { return s.clusterLease }

// TookOver reports whether an earlier process has used the session.
func (s *Session) TookOver() bool { return s.Numbers.First != 0 }

// Context ends the goroutines of the session.
func (s *Session) Context() context.Context { return s.ctx }

// Err returns what has ended the session, nil while it lasts.
func (s *Session) Err() error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.err
}

// Cause is Err for a caller that holds the mutex.
func (s *Session) Cause() error { return s.err }

// Ended is closed when the session has ended.
func (s *Session) Ended() <-chan struct{} { return s.ended }

// BeginLeaving is for a logout that waits for replies. From then on no caller gets a slot. The mutex is held.
func (s *Session) BeginLeaving() { close(s.leaving) }

// Leaving is closed by BeginLeaving.
func (s *Session) Leaving() <-chan struct{} { return s.leaving }

// IsLeaving reports whether BeginLeaving has been called.
func (s *Session) IsLeaving() bool { return IsClosed(s.leaving) }

// NextProgress returns what NoteProgress closes. The mutex is held.
func (s *Session) NextProgress() <-chan struct{} {
	if s.progress == nil {
		s.progress = make(chan struct{})
	}
	return s.progress
}

// NoteProgress wakes those who wait for NextProgress. The mutex is held.
func (s *Session) NoteProgress() {
	if s.progress != nil {
		close(s.progress)
		s.progress = nil
	}
}

// Await returns true when done does, or the session has ended, and false if ctx ends first. It calls done under the mutex, again after
// each NoteProgress.
func (s *Session) Await(ctx context.Context, done func() bool) bool {
	for {
		s.Mu.Lock()
		over, progress := s.err != nil || done(), s.NextProgress()
		s.Mu.Unlock()
		if over {
			return true
		}
		select {
		case <-progress:
		case <-s.ended:
		case <-ctx.Done():
			return false
		}
	}
}

// End sets the final state and ends all requests and lockspaces with the error why. It returns the earlier error if the session had
// ended before.
func (s *Session) End(state live.State, why error) error {
	s.Live.End(state, why)

	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.err != nil {
		return s.err
	}
	s.err = why
	close(s.ended)
	s.owner.End(why)
	for _, sp := range s.spaces {
		sp.Remove(why)
	}
	clear(s.spaces)
	return nil
}

// Stop ends the goroutines, and waits for those of Running.
func (s *Session) Stop() {
	s.cancel()
	s.Running.Wait()
}

// IsClosed reports whether a channel on which nothing is sent is closed.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
