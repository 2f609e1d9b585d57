package job

import (
	"context"
	"sync"
	"time"
)

// Leader is client.Leader.
type Leader struct {
	Token  uint64
	Node   string
	Value  string
	Unsure bool
}

// Sighting is what the lock servers have said about the leader.
type Sighting struct {
	Leader
	// Until is when it becomes too old to rely on.
	Until time.Time
}

// Observer reports sightings until ctx ends or it fails, and returns why. report does not block.
type Observer func(ctx context.Context, report func(Sighting)) error

// FollowLeader calls yield with each change of the leader. It has one rule for all outages: without a recent sighting, it repeats the
// last leader as unsure. The first sighting has the time patience. It returns nil when yield returns false, and otherwise the observer's error.
func FollowLeader(ctx context.Context, observe Observer, patience time.Duration, yield func(Leader) bool) error {
	var observer sync.WaitGroup
	defer observer.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	newest := make(chan Sighting, 1)
	observer.Go(func() {
		var seen history
		stop(observe(ctx, func(s Sighting) {
			select {
			case <-newest: // a slow caller skips what is over
			default:
			}
			newest <- Sighting{seen.add(s.Leader), s.Until}
		}))
	})

	outdated := time.NewTimer(patience)
	defer outdated.Stop()
	var told *Leader
	for {
		now := Leader{Unsure: true}
		select {
		case <-ctx.Done():
		case <-outdated.C:
			if len(newest) > 0 {
				continue
			}
		case s := <-newest:
			if left := time.Until(s.Until); left > 0 {
				now = s.Leader
				outdated.Reset(left)
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if now.Unsure && told != nil {
			now = *told
			now.Unsure = true
		}
		changed := told == nil || *told != now
		if changed && !yield(now) {
			return nil
		}
		told = &now
	}
}

// history keeps leaders in order, although lock servers that have lost log entries can show one that has ended.
type history struct {
	// newest is the greatest token seen, and ended the greatest of a leader that has ended. ended is at most newest.
	newest, ended uint64
}

// add returns what may be said after a sighting.
func (h *history) add(l Leader) Leader {
	switch {
	case l.Unsure:
	case l.Token == 0:
		h.ended = h.newest
	case l.Token <= h.ended:
		return Leader{Unsure: true}
	default:
		h.newest, h.ended = l.Token, l.Token-1
	}
	return l
}
