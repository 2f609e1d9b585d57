package stream

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// hurryFactor is how much more often heartbeats are sent while a successor is sought. Those of the round trip in which it is
// attached are lost, and the gap must not be longer than the usual interval.
const hurryFactor = 4

// connectRoundTrips are those of TCP, TLS and HTTP/2.
const connectRoundTrips = 3

// Why a node ends a stream.
var (
	errReplaced    = gulmerr.New(gulmerr.ErrUnavailable, "another connection leads to the master")
	errNotAttached = gulmerr.New(gulmerr.ErrUnavailable, "server has not attached the stream in time")
	errOldServer   = gulmerr.New(gulmerr.ErrVersion, "the lock server is older than %s: upgrade the lock servers", transport.OldestRelease)
	errOutdated    = gulmerr.New(gulmerr.ErrUnavailable, "the session was offered to another stream meanwhile")
)

// EndsSession reports whether an error means that the servers have ended the session.
func EndsSession(err error) bool {
	return errors.Is(err, gulmerr.ErrNodeExpired) || errors.Is(err, gulmerr.ErrStaleIncarnation) || errors.Is(err, gulmerr.ErrNoSession)
}

// stream is one stream to one server.
type stream struct {
	keeper *Keeper
	route.Link
	retry timing.Retry
	began time.Time
	// ctx ends with the stream. attaching also ends when the server has attached it; then grpc and first are set.
	ctx, attaching context.Context
	cancel         context.CancelCauseFunc
	grpc           gulmv1.LockService_SessionClient
	first          *gulmv1.SessionReply
	running        sync.WaitGroup

	// The stream is late when answers is over: messages have no answer. It is silent when silence is over: it is not attached, or
	// heartbeats are not acknowledged. overdue gets an element when either begins.
	answers, silence *silenceTimer
	overdue          chan struct{}
	// firstBeat is how long the first heartbeat may be without an acknowledgement.
	firstBeat time.Duration
	// nextBeat fires when a heartbeat is due. hurries: see hurryFactor.
	nextBeat *time.Timer
	hurries  atomic.Bool
	// reportsSlow is set while reportSlow runs.
	reportsSlow atomic.Bool

	// mu is held while a message is passed to the session.
	mu     sync.Mutex
	useful bool // a heartbeat was acknowledged
	// onHold: a successor is being attached. held has the messages since then, and is empty otherwise.
	onHold bool
	held   []*gulmv1.SessionReply
	// wasOnHold: the session's newest Attach is not that of this stream.
	wasOnHold bool
	// successor is the stream for which this one is on hold, nil without one.
	successor atomic.Pointer[stream]
}

// open begins to attach a stream. The session learns nothing of it before start.
func (k *Keeper) open(ctx context.Context, link route.Link, r *route.Route) *stream {
	s := &stream{
		keeper: k, Link: link, retry: k.Servers.Retry(), overdue: make(chan struct{}, 1),
		firstBeat: k.patience(r.Stretch(k.Live.Deadlines().Unanswered)), began: time.Now(), nextBeat: time.NewTimer(k.Live.Beat),
	}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	connecting := time.Duration(0)
	if link.Conn.GetState() != connectivity.Ready {
		connecting = min(connectRoundTrips*k.Servers.Latency(), s.retry.Connect)
	}
	s.answers = newSilenceTimer(connecting+k.patience(r.Stretch(s.retry.Answer)), func() { timing.WakeUp(s.overdue) })
	s.silence = newSilenceTimer(connecting+k.patience(r.Stretch(k.Live.Deadlines().Attach)), func() {
		k.Servers.AvoidNetwork()
		timing.WakeUp(s.overdue)
	})
	attaching, attached := context.WithCancel(s.ctx)
	s.attaching = attaching
	s.running.Go(func() {
		defer attached()
		if err := s.attach(); err != nil {
			s.cancel(err)
		}
	})
	return s
}

// patience extends a timeout by the measured latency, but not beyond the beginning of jeopardy.
func (k *Keeper) patience(limit time.Duration) time.Duration {
	return max(limit, min(k.Servers.Allow(limit, 1), k.Live.Deadlines().Jeopardy))
}

// attach asks the server to bind the stream to the session.
func (s *stream) attach() (err error) {
	if s.grpc, err = gulmv1.NewLockServiceClient(s.Conn).Session(s.ctx); err != nil {
		return gulmerr.FromStatus(err)
	}
	if s.keeper.Health.Failure() != nil { // the servers would take the attach for a sign of life
		return live.ErrProbeFailed
	}
	s.first, err = Handshake(s.grpc, s.keeper.Session, s.Addr)
	return err
}

// awaitAttached waits for the end of attach, and reports whether the stream can start.
func (s *stream) awaitAttached() bool {
	s.running.Wait()
	return s.ctx.Err() == nil
}

// start continues the session on an attached stream. The former stream has ended.
func (s *stream) start() {
	s.answers.rest()
	s.silence.reset(s.firstBeat)
	if err := s.resume(); err != nil {
		s.cancel(err)
		return
	}
	s.running.Go(func() { s.write(s.ctx) })
	s.running.Go(func() { s.cancel(s.read()) })
}

// wait waits for a stream that is ending, and returns why it has ended.
func (s *stream) wait() error {
	s.running.Wait()
	s.answers.stop()
	s.silence.stop()
	s.nextBeat.Stop()
	k, err := s.keeper, context.Cause(s.ctx)
	if k.Servers.Attached() == &s.Link {
		k.Servers.SetAttached(nil)
		k.Session.Disconnected(s.Addr, err)
		k.Log.Info("stream to the master ended", "peer", s.Addr, "err", err)
	}
	return err
}

// hurry shortens the interval of heartbeats.
func (s *stream) hurry() {
	if !s.hurries.Swap(true) {
		s.nextBeat.Reset(0)
	}
}

// hold keeps further results from the session, since a successor continues from what the session has seen now. Heartbeats go on.
func (s *stream) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onHold, s.wasOnHold = true, true
}

// release ends the hold after the successor has failed.
func (s *stream) release() {
	s.successor.Store(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return // the next stream repeats the results
	}
	for _, message := range s.held {
		if err := s.deliver(message); err != nil {
			s.cancel(err)
			return // still on hold: no later message may pass
		}
	}
	s.onHold, s.held = false, nil
}

// Handshake begins a stream to the server at addr, unless that server is a replaced master. It returns the first message, with
// which the session is to be resumed.
func Handshake(server gulmv1.LockService_SessionClient, session Session, addr string) (*gulmv1.SessionReply, error) {
	attach := session.Attach()
	_ = server.Send(attach) // if that fails, Recv returns the reason
	first, err := server.Recv()
	switch {
	case errors.Is(err, io.EOF):
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "server %s ended the stream before it began", addr)
	case err != nil:
		return nil, gulmerr.FromStatus(err)
	case first.GetAttached() == nil:
		return nil, gulmerr.New(gulmerr.ErrVersion, "first message of server %s has no field attached", addr)
	case first.GetAttached().GetTerm() < attach.GetAttach().GetSeenTerm():
		return nil, route.ErrBehind
	case first.GetAttached().GetApplied() < attach.GetConfirmed():
		return nil, route.ErrBehind
	case first.GetAttached().GetExpiryMs() == 0: // an application of an older node daemon has not seen the level at its login
		return nil, errOldServer
	}

	return first, nil
}

// resume passes the first message to the session.
func (s *stream) resume() error {
	k := s.keeper
	k.cut.Store(&s.cancel)
	if k.Health.Failure() != nil { // a probe failed before it could cut this stream
		return live.ErrProbeFailed
	}
	if err := k.Session.Resume(s.first.GetAttached()); err != nil {
		return err
	}

	s.useful = k.Local // a program sends no heartbeats
	server := s.first.GetAttached().GetForwardedBy()
	k.Servers.SetAttached(&s.Link)
	k.Session.Connected(s.Addr)
	if server != "" && !k.Local {
		k.Log.Warn("master does not answer, a standby forwards the stream to it", "peer", s.Addr, "server", server)
	} else {
		k.Log.Info("stream to the master is up", "peer", s.Addr)
	}
	return s.handleMessage(s.first)
}

// read handles messages until the stream ends.
func (s *stream) read() error {
	for {
		message, err := s.grpc.Recv()
		if errors.Is(err, io.EOF) {
			return gulmerr.New(gulmerr.ErrUnavailable, "server %s ended the stream without a reason", s.Addr)
		}
		if err != nil {
			return gulmerr.FromStatus(err)
		}
		s.answers.rest()
		if err := s.receive(message); err != nil {
			return err
		}
	}
}

// receive delivers or holds a message.
func (s *stream) receive(message *gulmv1.SessionReply) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.onHold {
		return s.deliver(message)
	}
	s.held = append(s.held, message)
	if !s.useful { // the session may still reject this server
		return nil
	}
	acknowledgement := &gulmv1.SessionReply{Beat: message.GetBeat(), WatchdogsPaused: message.GetWatchdogsPaused()}
	message.Beat = 0 // a repetition would report an outdated pause
	return s.handleMessage(acknowledgement)
}

// deliver passes a message after the first to the session.
func (s *stream) deliver(message *gulmv1.SessionReply) error {
	if message.GetAttached() != nil { // the servers take requests from now on
		if s.wasOnHold {
			return errOutdated
		}
		if err := s.keeper.Session.Resume(message.GetAttached()); err != nil {
			return err
		}
	}
	return s.handleMessage(message)
}

// handleMessage handles a message of the server. It never blocks.
func (s *stream) handleMessage(message *gulmv1.SessionReply) error {
	k := s.keeper
	if err := k.Session.Handle(message, s.Addr); err != nil {
		return err
	}
	if len(message.GetSettled()) > 0 { // heartbeats are acknowledged only after the whole list
		s.silence.reset(s.firstBeat)
	}
	if message.GetBeatWanted() {
		timing.WakeUp(k.beatWanted)
	}
	s.acknowledge(message.GetBeat())
	return nil
}

// acknowledge takes the acknowledgement of a heartbeat, 0 for none.
func (s *stream) acknowledge(beat uint64) {
	k := s.keeper
	if beat == 0 {
		return
	}
	age := k.Live.Age()
	if !k.Live.Acknowledge(beat) {
		return
	}
	s.useful = true
	k.noteStall(age)
	k.Servers.NoteLatency(k.Live.Age())
	if k.isSlow() && !s.reportsSlow.Swap(true) {
		s.running.Go(s.reportSlow)
	}
	patience := k.patience(k.Live.Deadlines().Unanswered)
	s.silence.reset(patience)
	// While this stream works, its successor is not overdue. Giving that up could lose a session that it has just taken.
	if next := s.successor.Load(); next != nil {
		next.answers.reset(patience)
		next.silence.reset(patience)
	}
	if k.Live.Age() <= k.Live.BeatShift {
		s.nextBeat.Reset(s.interval())
	}
}

// interval returns the present time between two heartbeats.
func (s *stream) interval() time.Duration {
	if s.hurries.Load() && s.keeper.Live.Check() == nil {
		return s.keeper.Live.Beat / hurryFactor
	}
	return s.keeper.Live.Beat
}

// write sends heartbeats and queued requests until the stream ends. Requests that are queued while
// one message is sent go into the next.
func (s *stream) write(ctx context.Context) {
	k := s.keeper
	var due time.Time
	unused := uint64(0) // as the servers know
	for {
		message := &gulmv1.SessionRequest{}
		now := time.Now()
		beats := !now.Before(due)
		if beats {
			due = now.Add(s.interval())
			s.nextBeat.Reset(s.interval())
			if message.Beat = k.Live.NextBeat(); message.Beat != 0 {
				message.Troubles = k.Health.Troubles(now)
				k.Servers.AddTests(message, now)
			}
		}
		k.Session.Fill(message, now)
		if beats {
			if count := k.Session.UnusedLocks(); message.Beat != 0 || count != unused {
				message.UnusedLocks, unused = &count, count
			}
		}

		asks := message.Beat != 0 || len(message.Requests) != 0
		if asks {
			s.answers.expect(k.patience(s.retry.Answer))
		}
		if asks || message.KernelLocks != nil || message.UnusedLocks != nil {
			if s.grpc.Send(message) != nil {
				return // Recv returns the reason
			}
			continue
		}
		select {
		case <-s.nextBeat.C:
			due = time.Time{}
		case <-k.beatWanted:
			due = time.Time{}
		case <-k.Session.Wake():
			runtime.Gosched() // other callers can queue requests for the same message
		case <-ctx.Done():
			return
		}
	}
}
