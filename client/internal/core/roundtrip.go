package core

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// ErrNoAnswer ends a stream on which heartbeats are acknowledged, but requests are not answered.
var ErrNoAnswer = gulmerr.New(gulmerr.ErrUnavailable, "heartbeats are acknowledged, but requests have no answer")

// CheckRoundTrip sends a request and waits for any answer.
func (s *Session) CheckRoundTrip(ctx context.Context) error {
	s.Mu.Lock()
	start, confirmed := time.Now(), s.Pipe.Confirmed()
	s.Mu.Unlock()
	select {
	case <-s.StartRoundTrip():
		return nil
	case <-ctx.Done():
	}
	s.Mu.Lock()
	paused := s.Pipe.Paused() || s.Pipe.ResumedAfter(start)
	advanced := s.Pipe.Confirmed() != confirmed
	s.Mu.Unlock()
	if advanced {
		return nil // it waits behind requests that are being answered
	}
	if paused || s.Live.SafeFor() < time.Since(start) || s.ctx.Err() != nil {
		return nil // the servers may be at fault
	}
	s.Stream.Cut(ErrNoAnswer) // a new stream sends lost requests again
	return fmt.Errorf("no answer for %v: %w", time.Since(start).Round(time.Millisecond), ErrNoAnswer)
}

// StartRoundTrip cancels a lock that does not exist, unless an earlier such request waits for its
// answer. It returns what is closed with the answer.
func (s *Session) StartRoundTrip() <-chan struct{} {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.roundTrip != nil {
		return s.roundTrip
	}
	answered := make(chan struct{})
	if s.err != nil {
		return answered
	}

	s.roundTrip = answered
	s.Pipe.Push(&stream.Request{
		Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL}, Droppable: true,
		Done: func(*gulmv1.Reply, error) {
			s.roundTrip = nil
			close(answered)
		},
	})
	return answered
}
