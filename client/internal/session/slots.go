package session

import (
	"context"
	"errors"
	"slices"
	"sync"

	"lock_gulmd/client/internal/job"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// SlotVariable is the environment variable in which a command under a lock finds SlotFrom, unless that is 0.
const SlotVariable = "GULM_SLOT"

// WithSlots lets RunLocked run up to n jobs of one name at a time, 1 to 100.
func WithSlots(n int) RunOption { return func(r *run) { r.slots, r.hasSlots = n, true } }

// slotKey is the key of the slot in the context of a job.
type slotKey struct{}

// SlotFrom returns the slot of the job whose context is given, or else that of an enclosing job.
func SlotFrom(ctx context.Context) int {
	slot, _ := ctx.Value(slotKey{}).(int)
	return slot
}

// withSlot adds the slot that a job's lock stands for to its context.
func (r *run) withSlot(ctx context.Context, l *Lock) context.Context {
	if !r.hasSlots {
		return ctx
	}
	job, _ := names.SplitJob(l.Name())
	return context.WithValue(ctx, slotKey{}, 1+slices.Index(names.Slots(job, r.slots), l.Name()))
}

// trySlots is tryLock for any one of a job's slots. It overtakes no waiter, since those are queued for every slot.
func trySlots(ctx context.Context, space *Lockspace, names []string, shown bool) (*Lock, error) {
	holdersOf := make([][]*gulmv1.Holder, len(names))
	var queries sync.WaitGroup
	for i, name := range names {
		queries.Go(func() { holdersOf[i] = holdersAgainst(ctx, space, name, EX) })
	}
	queries.Wait()
	holders := slices.Concat(holdersOf...)

	// Also if a slot is free: jobs that each wait for a second one would block each other as soon as none is.
	holdsSlot := slices.ContainsFunc(names, func(name string) bool { return runsUnder(ctx, space.name, name, EX) })
	if holdsSlot || space.node.jobs.IsEnclosedBy(ctx, holders) {
		return nil, lockError(space.name, names[0], gulmerr.New(ErrDeadlock, "this process belongs to a job that holds one of its slots"))
	}

	// One at a time: if it held several for a moment, a job that starts beside it would find none.
	for i, name := range names {
		if len(holdersOf[i]) > 0 {
			continue
		}
		if l, err := space.TryLock(ctx, name, EX); !errors.Is(err, ErrTryFailed) {
			return l, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, space.node.core.Servers.Allow(job.ExplainTimeout, 1))
	defer cancel()
	return nil, lockError(space.name, names[0], takenError(ctx, space, "no slot is free", holders, shown))
}

// awaitSlot queues for all slots, and keeps the first grant. So a waiter holds nothing that would need a fence or a lease.
func awaitSlot(ctx context.Context, space *Lockspace, names []string) (*Lock, error) {
	type result struct {
		lock *Lock
		err  error
	}
	results := make(chan result)
	waiting, withdraw := context.WithCancel(ctx)
	for _, name := range names {
		go func() {
			l, err := space.Lock(waiting, name, EX)
			results <- result{l, err}
		}()
	}
	first := <-results
	withdraw()
	for range len(names) - 1 {
		if other := <-results; other.lock != nil {
			other.lock.use.GiveUp()
		}
	}
	return first.lock, first.err
}

// awaitWithdrawal returns when the requests for the other slots are gone. After an Exec nothing could withdraw them, and the job
// would collect every slot that becomes free.
func (r *run) awaitWithdrawal(ctx context.Context, l *Lock) error {
	if r.slots == 1 {
		return nil
	}
	waiting, cancel := r.answerContext(ctx)
	defer cancel()
	l.Lockspace().node.awaitNoneAbandoned(waiting)
	if waiting.Err() != nil {
		return l.use.Wrap("lock", context.Cause(waiting))
	}
	return nil
}
