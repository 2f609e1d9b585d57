package stream

import (
	"context"
	"errors"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/probe"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// Run keeps one stream to the master until ctx ends or the servers have ended the session.
func (k *Keeper) Run(ctx context.Context, master route.Way) {
	r, retry := route.Route{Next: master, Expiry: k.Servers.Expiry()}, k.Servers.Retry()
	pause := route.Pauses{Min: retry.PauseMin, Max: retry.PauseMax}
	logged := ""
	for k.Health.WaitHealthy(ctx) {
		if k.Live.SafeFor() > 0 {
			r.Timeouts = 0 // patience would cost the locks
		}
		began, useful := time.Now(), false
		w, err := k.Servers.Choose(ctx, &r)
		if err == nil {
			useful, err = k.runStream(ctx, w, &r)
			if useful {
				pause.Reset()
				r.Redirects = 0
			}
			if errors.Is(err, route.ErrSilent) && time.Since(began) < detourMax {
				r.Timeouts++
			} else if useful {
				r.Timeouts = 0
			}
			k.Servers.AfterFailure(&r, w, err)
		}

		if EndsSession(err) {
			k.Session.Expire(err)
			return
		}
		if ctx.Err() != nil {
			return
		}
		k.Live.SetStreamError(err)
		if !route.IsTemporary(err) && err.Error() != logged { // once, not after every attempt
			logged = err.Error()
			k.Log.Warn("master refuses the stream", "peer", w.Addr, "err", err)
		}
		// The servers, and the node daemon, wait for the next master themselves.
		if serversWait := useful && time.Since(began) > retry.PauseMax; !r.Redirected && !serversWait {
			pause.Wait(ctx)
		}
	}
}

// EndsSession reports whether an error means that the servers have ended the session.
func EndsSession(err error) bool {
	return errors.Is(err, gulmerr.ErrNodeExpired) || errors.Is(err, gulmerr.ErrStaleIncarnation) || errors.Is(err, gulmerr.ErrNoSession)
}

// runStream runs one stream until it ends, and returns why it ended, and whether a heartbeat was
// acknowledged on it.
func (k *Keeper) runStream(ctx context.Context, w route.Way, r *route.Route) (useful bool, err error) {
	conn, err := k.Servers.Connect(w)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	k.cut.Store(&cancel)
	defer k.cut.Store(nil)
	if k.Health.Failure() != nil { // a probe failed before it could cut this stream
		return false, probe.ErrFailed
	}

	silence := newSilenceTimer(r.Stretch(k.Live.Attach), func() {
		if !k.Local { // the node daemon ends streams whose server is silent
			k.Servers.AvoidNetwork()
			cancel(route.ErrSilent)
		}
	})
	defer silence.stop()
	s := &stream{
		keeper: k, masterConn: masterConn{w, conn}, firstBeat: r.Stretch(k.Live.Unanswered), silence: silence, late: make(chan struct{}, 1),
		began: time.Now(), nextBeat: time.NewTimer(k.Live.Beat), retry: k.Servers.Retry(),
	}
	defer s.nextBeat.Stop()
	s.answers = newSilenceTimer(r.Stretch(s.retry.Answer), func() { signal(s.late) })
	defer s.answers.stop()
	var seeking sync.WaitGroup
	var found route.Way
	if !k.Local {
		seeking.Go(func() { found = s.seekMaster(ctx, cancel) })
	}
	if w.Forwards {
		seeking.Go(func() { s.seekDirectWay(ctx, cancel) })
	} else {
		began := time.Now()
		defer func() {
			if time.Since(began) > detourMax {
				k.detour.Reset()
			}
		}()
	}
	err = s.run(ctx, cancel)
	cancel(err)
	seeking.Wait()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if errors.Is(err, route.ErrSilent) && found.Addr != "" { // another search would end only after the jeopardy has begun
		err = route.WithWay(err, found)
	}
	if s.attached {
		k.master.Store(nil)
		k.Session.Disconnected(w.Addr, err)
		k.Log.Info("stream to the master ended", "peer", w.Addr, "err", err)
	}
	return s.useful, err
}

// masterConn is the connection of a stream.
type masterConn struct {
	route.Way
	conn *grpc.ClientConn
}

// detourMin and detourMax bound the pauses between two attempts of a node with a forwarded stream to reach the master itself.
const (
	detourMin = time.Second
	detourMax = time.Minute
)

// stream is one stream to one server.
type stream struct {
	keeper *Keeper
	masterConn
	retry timing.Retry
	// late has one element when messages have been without an answer for too long.
	late chan struct{}
	// answers watches that.
	answers *silenceTimer
	// firstBeat is how long the first heartbeat may be without an acknowledgement.
	firstBeat time.Duration
	// silence ends the stream unless the server acknowledges a heartbeat in time.
	silence  *silenceTimer
	attached bool
	// forwarded: a standby forwards the stream.
	forwarded atomic.Bool
	useful    bool // a heartbeat was acknowledged
	// nextBeat fires when a heartbeat is due. beatAt is when the newest one was sent, in nanoseconds since began.
	began    time.Time
	nextBeat *time.Timer
	beatAt   atomic.Int64
	grpc     grpc.BidiStreamingClient[gulmv1.SessionRequest, gulmv1.SessionReply]
}

// run attaches the stream, starts the writer, and reads until the stream ends.
func (s *stream) run(ctx context.Context, cancel context.CancelCauseFunc) error {
	var err error
	if s.grpc, err = gulmv1.NewLockServiceClient(s.conn).Session(ctx); err != nil {
		return gulmerr.FromStatus(err)
	}
	if err = s.attach(); err != nil {
		return err
	}

	writerEnded := make(chan struct{})
	go func() {
		defer close(writerEnded)
		s.write(ctx)
	}()
	err = s.read()
	cancel(err)
	<-writerEnded
	return err
}

// seekMaster ends the stream when its server leaves messages without an answer and the others have another
// master. While they have none it asks less and less often, once the locks are in jeopardy anyway. It returns the other way that
// it has found lately, if any, also when the stream has ended for another reason.
func (s *stream) seekMaster(ctx context.Context, cancel context.CancelCauseFunc) route.Way {
	var found route.Way
	var foundAt time.Time
	for limit := s.retry.Answer; ; {
		select {
		case <-s.late:
		case <-ctx.Done():
			if time.Since(foundAt) > s.keeper.Live.Unanswered { // from an earlier delay
				return route.Way{}
			}
			return found
		}
		w, isBetter := s.keeper.Servers.Better(ctx, s.Way, true, s.retry.Locate)
		if w.Addr != "" {
			found, foundAt = w, time.Now()
		}
		if isBetter {
			cancel(route.WithWay(gulmerr.New(gulmerr.ErrNotMaster, "server has left messages without an answer, %s leads to the master", w.Addr), w))
			return found
		}
		if limit = min(2*limit, s.keeper.Live.Unanswered); s.keeper.Live.SafeFor() > 0 {
			limit = s.retry.Answer
		}
		s.answers.reset(limit)
	}
}

// seekDirectWay ends a forwarded stream as soon as the node reaches the master itself.
func (s *stream) seekDirectWay(ctx context.Context, cancel context.CancelCauseFunc) {
	for s.keeper.detour.Wait(ctx) {
		if !s.forwarded.Load() {
			continue
		}
		if w, found := s.keeper.Servers.Better(ctx, s.Way, false, s.retry.Locate); found {
			cancel(route.WithWay(gulmerr.New(gulmerr.ErrNotMaster, "the master answers at %s", w.Addr), w))
			return
		}
	}
}

// Handshake begins a stream to the server at addr and resumes the session, unless that server is a replaced master. It returns the
// first message, which the session has not handled yet.
func Handshake(server gulmv1.LockService_SessionClient, session Session, addr string) (*gulmv1.SessionReply, error) {
	attach := session.Attach()
	_ = server.Send(attach) // if that fails, Recv returns the reason
	first, err := server.Recv()
	if first.GetReport() {
		// A server up to release 0.3.0 asks what the session holds, since it has seen lost entries. This answer gets the node fenced.
		all := &gulmv1.Holdings{OthersTerm: attach.GetAttach().GetSeenTerm(), OthersIndex: math.MaxUint64, Last: true}
		_ = server.Send(&gulmv1.SessionRequest{Holdings: all})
		first, err = server.Recv()
	}
	switch {
	case errors.Is(err, io.EOF):
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "server %s ended the stream before it began", addr)
	case err != nil:
		return nil, gulmerr.FromStatus(err)
	case first.GetAttached() == nil:
		return nil, gulmerr.New(gulmerr.ErrVersion, "first message of server %s has no field attached", addr)
	case first.GetAttached().GetTerm() < attach.GetAttach().GetSeenTerm():
		return nil, route.ErrBehind
	case first.GetAttached().GetApplied() < attach.GetConfirmed(), first.GetAttached().GetLost():
		return nil, route.ErrBehind
	}

	return first, session.Resume(first.GetAttached())
}

// attach binds the stream to the session.
func (s *stream) attach() error {
	k := s.keeper
	first, err := Handshake(s.grpc, k.Session, s.Addr)
	if err != nil {
		return err
	}

	s.attached, s.useful = true, k.Local // a program sends no heartbeats
	server := first.GetAttached().GetForwardedBy()
	s.forwarded.Store(server != "")
	k.master.Store(&s.masterConn)
	k.Session.Connected(s.Addr)
	if server != "" && !k.Local {
		k.Log.Warn("master does not answer, a standby forwards the stream to it", "peer", s.Addr, "server", server)
	} else {
		k.Log.Info("stream to the master is up", "peer", s.Addr)
	}
	s.silence.reset(s.firstBeat)
	return s.handleMessage(first)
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
		if message.GetAttached() != nil { // the servers take requests from now on
			if err := s.keeper.Session.Resume(message.GetAttached()); err != nil {
				return err
			}
		}
		if err := s.handleMessage(message); err != nil {
			return err
		}
	}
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
		signal(k.beatWanted)
	}
	if beat := message.GetBeat(); beat != 0 && k.Live.Acknowledge(beat) {
		s.useful = true
		s.silence.reset(k.Live.Unanswered)
		if time.Since(s.began)-time.Duration(s.beatAt.Load()) <= k.Live.BeatShift {
			s.nextBeat.Reset(k.Live.Beat)
		}
	}
	return nil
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
			due = now.Add(k.Live.Beat)
			s.nextBeat.Reset(k.Live.Beat)
			s.beatAt.Store(int64(now.Sub(s.began)))
			if message.Beat = k.Live.NextBeat(); message.Beat != 0 {
				message.Troubles = k.Health.Troubles(now)
				message.SilentPeers = k.Servers.Silent()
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
			s.answers.expect(s.retry.Answer)
		}
		if asks || message.KernelLocks != nil || message.UnusedLocks != nil {
			if s.grpc.Send(message) != nil {
				return // Recv returns the reason
			}
			continue
		}
		select {
		case <-s.nextBeat.C:
		case <-k.beatWanted:
			due = time.Time{}
		case <-k.Session.Wake():
			runtime.Gosched() // other callers can queue requests for the same message
		case <-ctx.Done():
			return
		}
	}
}
