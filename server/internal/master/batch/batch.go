package batch

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// busyPause is the wait before an entry is proposed again that found the log full.
const busyPause = 5 * time.Millisecond

// busyNodes is how many nodes can fill the log's entries in flight before others wait for them. With more
// entries in flight each carries less.
const busyNodes = 4

// patience is how long a request that has time stays out of the log: see state.State.EarlyCallbacks. If all
// holders give way until then, a lock goes from node to node in one entry. A crowd of requests does not wait: it shares an entry anyway.
const patience = 25 * time.Millisecond

// Batcher gathers the requests of all streams into log entries. While entries
// are in flight the next one fills up; no request waits for a timer, unless no node would notice.
type Batcher struct {
	cfg     Config
	queue   *queue
	wake    chan struct{}
	slots   chan struct{} // one element for each entry in flight
	written chan writtenBatch
	// small is set while an entry that is not full is in flight. The next such entry waits for it: the log would not write it
	// much sooner, and the write would delay the replies to the first.
	small atomic.Bool
}

// Config is what a batcher needs.
type Config struct {
	MaxBatch, MaxInFlight, MaxQueued int
	Machine                          *machine.Machine
	Metrics                          *metrics.Metrics
	Propose                          func(entry []byte) (*replica.Future, error)
	CallBack                         func([]lock.Event)
	// Applied gets the result of each entry.
	Applied func(value any)
}

// writtenBatch is an entry in flight.
type writtenBatch struct {
	batch
	future *replica.Future
	began  time.Time
}

// New returns a Batcher. Requests reach the log while Propose and Finish run.
func New(cfg Config) *Batcher {
	return &Batcher{
		cfg: cfg, queue: newQueue(cfg.MaxQueued, cfg.MaxInFlight), wake: make(chan struct{}, 1),
		slots: make(chan struct{}, busyNodes*cfg.MaxInFlight), written: make(chan writtenBatch, busyNodes*cfg.MaxInFlight),
	}
}

// Nudge looks again whether a request that is kept out of the log still has to wait.
func (b *Batcher) Nudge() { timing.WakeUp(b.wake) }

// Submit queues a group of a session of node. It waits while the queue is full.
func (b *Batcher) Submit(ctx context.Context, node string, g state.Group) error {
	return b.queue.push(ctx, node, g, func() { timing.WakeUp(b.wake) })
}

// Propose writes the queued requests to the log, with as many entries in flight as
// there are slots.
func (b *Batcher) Propose(ctx context.Context) error {
	defer close(b.written)
	late := time.NewTimer(0)
	defer late.Stop()
	var last []state.Group // of the newest entry
	var next batch
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-b.wake:
		case <-late.C:
		}
		if len(last) > 1 {
			runtime.Gosched() // other streams can queue requests for the same entry
		}

		for {
			select {
			case <-ctx.Done():
				return nil
			case b.slots <- struct{}{}:
			}

			b.queue.take(&next, b.cfg.MaxBatch)
			if next.groups == nil {
				<-b.slots
				break
			}
			if rest := patience - time.Since(next.arrived[0]); b.callBackEarly(last, next.groups) && rest > 0 && next.weight < turn {
				late.Reset(rest)
				<-b.slots
				break
			}
			if !b.isFull(&next) && b.small.Swap(true) {
				<-b.slots
				break
			}
			began := time.Now()
			f, err := b.Write(ctx, &state.Batch{Groups: next.groups})
			if err != nil {
				return Translate(err)
			}
			b.written <- writtenBatch{next, f, began}
			last, next = next.groups, batch{}
		}
	}
}

func (b *Batcher) isFull(entry *batch) bool { return entry.weight >= b.cfg.MaxBatch }

// callBackEarly asks the holders of what is requested to give way, while the requests are being committed. So a lock that
// goes from node to node waits for one log entry, not for two. If the requests are lost, a holder has given way for nothing.
// It returns whether all requests have time.
func (b *Batcher) callBackEarly(last, groups []state.Group) (haveTime bool) {
	b.cfg.Machine.View(func(s *state.State) {
		var events []lock.Event
		if events, haveTime = s.EarlyCallbacks(last, groups); len(events) > 0 {
			b.cfg.CallBack(events) // in this order with what is applied
		}
		haveTime = haveTime || joinMovingQueue(s, last, groups)
	})
	return haveTime
}

// joinMovingQueue reports whether all requests only join the queue of a lock, right after an entry with an unlock. The last
// holder of a contended lock often asks again at once. In an entry of its own, that would delay the next holder's unlock.
func joinMovingQueue(s *state.State, last, groups []state.Group) bool {
	has := func(groups []state.Group, match func(state.Request) bool) bool {
		return slices.ContainsFunc(groups, func(g state.Group) bool { return slices.ContainsFunc(g.Requests, match) })
	}
	return has(last, func(r state.Request) bool { return r.Op == state.OpUnlock }) && !has(groups, func(r state.Request) bool {
		return r.Op != state.OpLock || !s.Locks().WaitsInLine(r.Lockspace, r.Name, r.Mode, r.Flags)
	})
}

// Write proposes a command. It waits while the log is full. Everything that a master writes
// passes here: a command that older servers of the cluster might not know is codec.ErrLevel.
func (b *Batcher) Write(ctx context.Context, c state.Command) (*replica.Future, error) {
	entry, err := codec.EncodeFor(b.cfg.Machine.ClusterLevel(), time.Now().UnixMilli(), c)
	if err != nil {
		return nil, err
	}
	for {
		f, err := b.cfg.Propose(entry)
		if !errors.Is(err, replica.ErrBusy) || !timing.Sleep(ctx, busyPause) {
			return f, err
		}
	}
}

// Finish waits for the entries in the order in which they were written, and frees their
// slots. An entry that failed ends the term: it is unknown whether its requests were
// applied, so the sessions must send them again to the next master.
func (b *Batcher) Finish(ctx context.Context) error {
	for w := range b.written {
		value, _, err := w.future.Wait(ctx)
		if err != nil {
			return Translate(err)
		}
		metrics.Since(b.cfg.Metrics.LogCommit, w.began)
		for _, at := range w.arrived {
			metrics.Since(b.cfg.Metrics.RequestDuration, at)
		}
		b.cfg.Applied(value)
		<-b.slots
		b.queue.applied(w.batch)
		if !b.isFull(&w.batch) {
			b.small.Store(false)
		}
		timing.WakeUp(b.wake)
	}
	return nil
}

// Translate converts errors of the replica to those of package gulmerr.
func Translate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, replica.ErrNotLeader):
		return gulmerr.NotMaster("", "")
	case errors.Is(err, replica.ErrStopped), errors.Is(err, replica.ErrPoisoned):
		return gulmerr.ErrShuttingDown
	case errors.Is(err, replica.ErrUnknownOutcome):
		return gulmerr.New(gulmerr.ErrUnavailable, "leadership changed; unknown whether the command was applied")
	case errors.Is(err, replica.ErrBusy):
		return gulmerr.New(gulmerr.ErrLimit, "too many commands in flight, try again")
	default:
		return err
	}
}
