package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/probe"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// keepStream keeps one stream to the master until ctx ends or the servers have ended the session.
func (n *Node) keepStream(ctx context.Context, master route.Way) {
	r, retry := route.Route{Next: master, Expiry: n.expiry}, n.servers.Retry()
	pause := route.Pauses{Min: retry.PauseMin, Max: retry.PauseMax}
	logged := ""
	for n.health.WaitHealthy(ctx) {
		if n.live.SafeFor() > 0 {
			r.Timeouts = 0 // patience would cost the locks
		}
		began, useful := time.Now(), false
		w, err := n.servers.Choose(ctx, &r)
		if err == nil {
			useful, err = n.runStream(ctx, w, &r)
			if useful {
				pause.Reset()
				r.Redirects = 0
			}
			if errors.Is(err, route.ErrSilent) && time.Since(began) < detourMax {
				r.Timeouts++
			} else if useful {
				r.Timeouts = 0
			}
			n.servers.AfterFailure(&r, w, err)
		}

		if endsSession(err) {
			n.expire(err)
			return
		}
		if ctx.Err() != nil {
			return
		}
		n.live.SetStreamError(err)
		if !route.IsTemporary(err) && err.Error() != logged { // once, not after every attempt
			logged = err.Error()
			n.log.Warn("master refuses the stream", "peer", w.Addr, "err", err)
		}
		// The servers, and the node daemon, wait for the next master themselves.
		if serversWait := useful && time.Since(began) > retry.PauseMax; !r.Redirected && !serversWait {
			pause.Wait(ctx)
		}
	}
}

// endsSession reports whether an error means that the servers have ended the session.
func endsSession(err error) bool {
	return errors.Is(err, ErrNodeExpired) || errors.Is(err, ErrStaleIncarnation) || errors.Is(err, ErrNoSession)
}

// runStream runs one stream until it ends, and returns why it ended, and whether a heartbeat was
// acknowledged on it.
func (n *Node) runStream(ctx context.Context, w route.Way, r *route.Route) (useful bool, err error) {
	conn, err := n.servers.Connect(w)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	n.cut.Store(&cancel)
	defer n.cut.Store(nil)
	if n.health.Failure() != nil { // a probe failed before it could cut this stream
		return false, probe.ErrFailed
	}

	silence := newSilenceTimer(r.Stretch(n.live.Attach), func() {
		if !n.cfg.local { // the node daemon ends streams whose server is silent
			n.servers.AvoidNetwork()
			cancel(route.ErrSilent)
		}
	})
	defer silence.stop()
	s := &stream{
		node: n, masterConn: masterConn{w, conn}, firstBeat: r.Stretch(n.live.Unanswered), silence: silence, late: make(chan struct{}, 1),
		began: time.Now(), nextBeat: time.NewTimer(n.live.Beat), retry: n.servers.Retry(),
	}
	defer s.nextBeat.Stop()
	s.answers = newSilenceTimer(r.Stretch(s.retry.Answer), func() { signal(s.late) })
	defer s.answers.stop()
	var seeking sync.WaitGroup
	var found route.Way
	if !n.cfg.local {
		seeking.Go(func() { found = s.seekMaster(ctx, cancel) })
	}
	if w.Forwards {
		seeking.Go(func() { s.seekDirectWay(ctx, cancel) })
	} else {
		began := time.Now()
		defer func() {
			if time.Since(began) > detourMax {
				n.detour.Reset()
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
		n.master.Store(nil)
		n.events.Put(Event{Kind: EventDisconnected, At: time.Now(), Server: w.Addr, Err: err})
		n.log.Info("stream to the master ended", "peer", w.Addr, "err", err)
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
	node *Node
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
			if time.Since(foundAt) > s.node.live.Unanswered { // from an earlier delay
				return route.Way{}
			}
			return found
		}
		w, isBetter := s.node.servers.Better(ctx, s.Way, true, s.retry.Locate)
		if w.Addr != "" {
			found, foundAt = w, time.Now()
		}
		if isBetter {
			cancel(route.WithWay(gulmerr.New(gulmerr.ErrNotMaster, "server has left messages without an answer, %s leads to the master", w.Addr), w))
			return found
		}
		if limit = min(2*limit, s.node.live.Unanswered); s.node.live.SafeFor() > 0 {
			limit = s.retry.Answer
		}
		s.answers.reset(limit)
	}
}

// seekDirectWay ends a forwarded stream as soon as the node reaches the master itself.
func (s *stream) seekDirectWay(ctx context.Context, cancel context.CancelCauseFunc) {
	for s.node.detour.Wait(ctx) {
		if !s.forwarded.Load() {
			continue
		}
		if w, found := s.node.servers.Better(ctx, s.Way, false, s.retry.Locate); found {
			cancel(route.WithWay(gulmerr.New(gulmerr.ErrNotMaster, "the master answers at %s", w.Addr), w))
			return
		}
	}
}

// attach binds the stream to the session.
func (s *stream) attach() error {
	n := s.node
	n.mu.Lock()
	seen, seenMore, confirmed := n.seen, n.seenMore, n.pipe.confirmed
	listSettled := n.awaitsTakeover()
	if listSettled {
		n.pipe.settled.spaces = nil
	}
	n.mu.Unlock()

	attach := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{
		Session: n.session, LoginId: n.loginID, Node: n.cfg.Node, SeenTerm: seen.Term, SeenIndex: seen.Index, SeenMore: seenMore,
		Confirmed: confirmed, ExpiryMs: n.expiry.Milliseconds(), ListSettled: listSettled,
	}, Confirmed: confirmed}
	n.addPrograms(attach, 0)
	_ = s.grpc.Send(attach) // if that fails, Recv returns the reason
	first, err := s.grpc.Recv()
	if first.GetReport() {
		for _, part := range n.holdings() {
			_ = s.grpc.Send(part)
		}
		first, err = s.grpc.Recv()
	}
	switch {
	case errors.Is(err, io.EOF):
		return gulmerr.New(ErrUnavailable, "server %s ended the stream before it began", s.Addr)
	case err != nil:
		return gulmerr.FromStatus(err)
	case first.GetAttached() == nil:
		return gulmerr.New(gulmerr.ErrVersion, "first message of server %s has no field attached", s.Addr)
	case first.GetAttached().GetTerm() < seen.Term:
		return route.ErrBehind
	case first.GetAttached().GetApplied() < confirmed && !first.GetAttached().GetLost():
		return route.ErrBehind
	}

	s.attached, s.useful = true, n.cfg.local // a program sends no heartbeats
	server := first.GetAttached().GetForwardedBy()
	s.forwarded.Store(server != "")
	n.resume(first.GetAttached())
	n.master.Store(&s.masterConn)
	n.events.Put(Event{Kind: EventConnected, At: time.Now(), Server: s.Addr})
	if server != "" && !n.cfg.local {
		n.log.Warn("master does not answer, a standby forwards the stream to it", "peer", s.Addr, "server", server)
	} else {
		n.log.Info("stream to the master is up", "peer", s.Addr)
	}
	s.silence.reset(s.firstBeat)
	return s.handleMessage(first)
}

// read handles messages until the stream ends.
func (s *stream) read() error {
	for {
		message, err := s.grpc.Recv()
		if errors.Is(err, io.EOF) {
			return gulmerr.New(ErrUnavailable, "server %s ended the stream without a reason", s.Addr)
		}
		if err != nil {
			return gulmerr.FromStatus(err)
		}
		s.answers.rest()
		if message.GetAttached() != nil { // the servers take requests from now on
			s.node.resume(message.GetAttached())
		}
		if err := s.handleMessage(message); err != nil {
			return err
		}
	}
}

// handleMessage handles a message of the server. It never blocks.
func (s *stream) handleMessage(message *gulmv1.SessionReply) error {
	n := s.node
	n.mu.Lock()
	err := s.handleReplies(message)
	n.noteProgress()
	n.mu.Unlock()
	if err != nil {
		return err
	}

	if len(message.GetSettled()) > 0 { // heartbeats are acknowledged only after the whole list
		s.silence.reset(s.firstBeat)
	}
	if message.GetIndex() != 0 && n.witnesses != nil && n.cfg.Programs != nil {
		n.witnesses.BoundPrograms(n.cfg.Programs)
	}
	if servers := message.GetServers(); len(servers) > 0 {
		n.servers.Replace(servers)
		n.kernelDLM.Store(int32(message.GetKernelDlm()))
	}
	if q := message.GetKernelLocks(); q != nil && n.cfg.OnKernelLocks != nil {
		n.cfg.OnKernelLocks(q)
	}
	if message.GetShed() {
		n.shedCaches()
		if n.cfg.OnShed != nil {
			n.cfg.OnShed(message.GetShedAbove())
		}
		n.events.Put(Event{Kind: EventShed, At: time.Now(), Server: s.Addr})
	}
	if beat := message.GetBeat(); beat != 0 && n.live.Acknowledge(beat) {
		s.useful = true
		s.silence.reset(n.live.Unanswered)
		if time.Since(s.began)-time.Duration(s.beatAt.Load()) <= n.live.BeatShift {
			s.nextBeat.Reset(n.live.Beat)
		}
	}
	return nil
}

// handleReplies checks and records a message, and passes its results on.
func (s *stream) handleReplies(message *gulmv1.SessionReply) error {
	n := s.node
	if index := message.GetIndex(); index != 0 && index < n.seen.Index {
		return route.ErrBehind
	}
	if n.err != nil {
		return nil
	}
	if w := n.witnesses; w != nil {
		if err := w.Note(n.seen.Term, message); err != nil {
			return err
		}
	}
	for _, r := range message.GetReplies() {
		if r.GetReason() == reasonOutOfOrder {
			return gulmerr.New(gulmerr.ErrOutOfOrder, "server %s misses a request before number %d", s.Addr, r.GetSeq())
		}
	}
	n.pipe.settled.note(message)
	return n.handleInOrder(message)
}

// reasonOutOfOrder is the only reason that does not answer a request.
const reasonOutOfOrder = "OUT_OF_ORDER"

// write sends heartbeats and queued requests until the stream ends. Requests that are queued while
// one message is sent go into the next.
func (s *stream) write(ctx context.Context) {
	n := s.node
	var due time.Time
	unused := uint64(0) // as the servers know
	for {
		message := &gulmv1.SessionRequest{}
		now := time.Now()
		beats := !now.Before(due)
		if beats {
			due = now.Add(n.live.Beat)
			s.nextBeat.Reset(n.live.Beat)
			s.beatAt.Store(int64(now.Sub(s.began)))
			if message.Beat = n.live.NextBeat(); message.Beat != 0 {
				message.Troubles = n.health.Troubles(now)
				if term := n.doubtTerm(); term != 0 {
					n.addPrograms(message, term)
				}
			}
		}
		n.mu.Lock()
		message.Requests = n.pipe.nextBatch()
		message.Confirmed = n.pipe.confirmed
		if message.Beat != 0 {
			message.Stopped, message.KernelUses, message.Keepers = n.stopped, n.kernelUses, n.jobs.keepers
			message.Waits = n.withAlarm(n.withLogWarning(n.shownWaits)).toWire(now)
			message.SilentPeers = slices.Concat(n.silentPeers, n.servers.Silent())
		}
		if now := n.unusedLocks(); beats && (message.Beat != 0 || now != unused) {
			message.UnusedLocks, unused = &now, now
		}
		message.KernelLocks = n.nextKernelLocks()
		n.mu.Unlock()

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
		case <-n.pipe.wake:
			runtime.Gosched() // other callers can queue requests for the same message
		case <-ctx.Done():
			return
		}
	}
}

// errNoAnswer ends a stream on which heartbeats are acknowledged, but requests are not answered.
var errNoAnswer = gulmerr.New(ErrUnavailable, "heartbeats are acknowledged, but requests have no answer")

// checkRoundTrip sends a request and waits for any answer.
func (n *Node) checkRoundTrip(ctx context.Context) error {
	start := time.Now()
	select {
	case <-n.startRoundTrip():
		return nil
	case <-ctx.Done():
	}
	n.mu.Lock()
	paused := n.pipe.paused || n.pipe.resumed.After(start)
	n.mu.Unlock()
	if paused || n.live.SafeFor() < time.Since(start) || n.ctx.Err() != nil {
		return nil // the servers may be at fault
	}
	n.cutStream(errNoAnswer) // a new stream sends lost requests again
	return fmt.Errorf("no answer for %v: %w", time.Since(start).Round(time.Millisecond), errNoAnswer)
}

// startRoundTrip cancels a lock that does not exist, unless an earlier such request waits for its
// answer. It returns what is closed with the answer.
func (n *Node) startRoundTrip() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.roundTrip != nil {
		return n.roundTrip
	}
	answered := make(chan struct{})
	if n.err != nil {
		return answered
	}

	n.roundTrip = answered
	n.pipe.push(&request{
		msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL}, droppable: true,
		done: func(*gulmv1.Reply, error) {
			n.roundTrip = nil
			close(answered)
		},
	})
	return answered
}

// cutStream ends the present stream, if any.
func (n *Node) cutStream(why error) {
	if cut := n.cut.Load(); cut != nil {
		(*cut)(why)
	}
}

// addPrograms adds to a message what the node daemon knows of the other holders on its machine. term is that of the
// master, 0 while the stream is not attached.
func (n *Node) addPrograms(message *gulmv1.SessionRequest, term uint64) {
	if n.cfg.Programs != nil { // first: a program that is not listed any more is in left by then
		message.Programs = &gulmv1.Programs{Sessions: n.cfg.Programs()}
	}
	if n.witnesses == nil {
		return
	}
	message.Vouch = n.witnesses.Vouch(term, message.GetPrograms().GetSessions())
	if n.cfg.ProgramNames != nil && term != 0 {
		names := n.cfg.ProgramNames()
		for _, p := range message.GetVouch().GetPrograms() {
			p.Name = text.Clip(names[p.GetSession()], maxProcess)
		}
	}
}

// doubtTerm returns the term of the master while it has a doubt open, 0 otherwise.
func (n *Node) doubtTerm() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pipe.paused {
		return n.seen.Term
	}
	return 0
}

func (n *Node) masterTerm() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen.Term
}

// masterConn returns the connection of the present stream, nil without one.
func (n *Node) masterConn() *grpc.ClientConn {
	if m := n.master.Load(); m != nil {
		return m.conn
	}
	return nil
}
