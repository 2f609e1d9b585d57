package succession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/guard"
)

const (
	// successorPoll is how often AwaitSuccessor looks.
	successorPoll = 10 * time.Millisecond
	// transferPoll is how often a leader looks whether its successor can take over, and has.
	transferPoll = time.Millisecond
	// TransferPause is the pause after a hand-over that failed: no commands are taken while one is tried.
	TransferPause = 10 * time.Second
)

// TransferLeadership hands over for a server that cannot stay, to any but the servers called avoid.
func (h *Handover) TransferLeadership(ctx context.Context, avoid ...string) error {
	l := h.LeadershipNow()
	target, err := h.FindSuccessor(l, Leaving, avoid)
	if err != nil {
		return err
	}
	return h.handOver(ctx, l.Term, target.Name, TransferPause, h.ElectionTimeout)
}

// handOver gives a server up to limit to take over, and more for the measured latency, unless an attempt has failed less than pause ago.
func (h *Handover) handOver(ctx context.Context, term uint64, server string, pause, limit time.Duration) error {
	end, err := h.Transfer.Begin(server, pause)
	if err != nil {
		return err
	}

	h.Log.Info("handing leadership over", slog.String("peer", server))
	ctx, cancel := context.WithTimeoutCause(ctx, limit+h.Pace.Succession(), errors.New("it has not taken over in time"))
	defer cancel()
	err = h.letSucceed(ctx, server, term)
	end(err)
	if err != nil {
		return fmt.Errorf("leadership not handed over to %s: %w", server, err)
	}
	return nil
}

// letSucceed makes another server stand for election when it has all entries, and waits until it has won.
// raft's own way can leave a leader that refuses all further commands (raft issue 696).
func (h *Handover) letSucceed(ctx context.Context, server string, term uint64) error {
	leads := func() bool { now := h.LeadershipNow(); return now.Leading && now.Term == term }
	await := func(done func() bool) error {
		for leads() && !done() {
			select {
			case <-time.After(transferPoll):
			case <-ctx.Done():
				if leads() { // else that may have ended ctx
					return context.Cause(ctx)
				}
			case <-h.Stop:
				return guard.ErrStopped
			}
		}
		return nil
	}

	// Nothing that raft has taken may be lost: its proposer would not know what became of it.
	if err := h.CallRaft(ctx, func() raft.Future { return h.Raft.Barrier(0) }); err != nil {
		if !leads() {
			return nil
		}
		return err
	}
	err := await(func() bool {
		c, known := h.Transport.Contact(server, term)
		return known && c.Match >= h.Raft.LastIndex()
	})
	if err != nil || !leads() {
		return err
	}
	sent := h.askToStand(server)
	var refusal error
	err = await(func() bool {
		select {
		case refusal = <-sent:
		default:
		}
		return refusal != nil
	})
	return cmp.Or(err, refusal)
}

// AwaitSuccessor returns when another server can take the leadership over at once, unless none is about
// to, this server does not lead, or ctx has ended.
func (h *Handover) AwaitSuccessor(ctx context.Context) {
	for {
		if _, err := h.FindSuccessor(h.LeadershipNow(), Leaving, nil); !errors.Is(err, ErrBehind) {
			return
		}
		if !timing.Sleep(ctx, successorPoll) {
			return
		}
	}
}

// Transfer is the newest hand-over of leadership that this server has tried.
type Transfer struct {
	mu sync.Mutex
	to string
	// over is closed when it has ended; nil before the first one.
	over   chan struct{}
	ended  time.Time // zero while it is under way
	failed bool
}

// Begin records that a hand-over begins, unless another one is under way or has just failed, and returns
// what records its end.
func (t *Transfer) Begin(to string, pause time.Duration) (end func(error), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over != nil && t.ended.IsZero() {
		return nil, fmt.Errorf("%w: it is being handed over to %s", ErrTransferRefused, t.to)
	}
	if ago := time.Since(t.ended); t.failed && ago < pause {
		return nil, fmt.Errorf("%w: server %s did not take it %v ago, the next try is %v after that", ErrTransferRefused, t.to, ago.Round(time.Second), pause)
	}

	over := make(chan struct{})
	t.to, t.over, t.ended = to, over, time.Time{}
	return func(err error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.ended, t.failed = time.Now(), err != nil
		close(over)
	}, nil
}

// isIdleFor reports whether no hand-over has been under way for d.
func (t *Transfer) isIdleFor(d time.Duration) bool { return t.Successor(d) == "" }

// Await returns when no hand-over is under way: commands that raft took then could be lost with the leadership.
func (t *Transfer) Await(stop <-chan struct{}) {
	t.mu.Lock()
	over := t.over
	t.mu.Unlock()
	if over == nil {
		return
	}
	select {
	case <-over:
	case <-stop:
	}
}

// Successor returns the server to which this one hands leadership over, or has done so within the given
// time, or "".
func (t *Transfer) Successor(within time.Duration) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.ended.IsZero() && time.Since(t.ended) > within {
		return ""
	}
	return t.to
}
