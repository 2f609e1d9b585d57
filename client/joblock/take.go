package joblock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// explainTimeout bounds the questions about a lock that is not free. They only improve the error.
const explainTimeout = 2 * time.Second

// Session is a login that has joined the lockspace of a job. It keeps the lock that it gets.
type Session interface {
	// Try takes a lock, or fails with ErrTryFailed.
	Try(ctx context.Context, name string) error
	// Await queues for all these locks, and keeps the first grant. So a waiter holds nothing that would need a fence or a lease.
	Await(ctx context.Context, names []string) error
	// Holders returns, for each name, those who hold it in a mode that conflicts with this one. It has none for a name without an answer.
	Holders(ctx context.Context, names []string, mode gulmv1.Mode) [][]*gulmv1.Holder
	// Members describes sessions of the lockspace. It returns nil without an answer.
	Members(ctx context.Context, sessions []uint64) *gulmv1.NodesReply
	// IsWithin reports whether the job that asks is itself a part of one of the holders of these names.
	IsWithin(ctx context.Context, names []string, mode gulmv1.Mode, holders []*gulmv1.Holder) bool
	// Allow returns a timeout for so many answers of the master in a row, of at least limit.
	Allow(limit time.Duration, answers int) time.Duration
	// ClusterLease is 0 unless the cluster has leases only.
	ClusterLease() time.Duration
}

// Names returns the names of the job's slots. With one slot, that is the job's own.
func (t *Terms) Names() []string { return names.Slots(t.Name, t.Slots) }

// Take returns when the session has the lock. ctx bounds the wait, and asking the first attempt. With isQueued the session has made that
// attempt already. If the lock is not free the error is a *TakenError, or wraps ErrDeadlock if waiting cannot help.
func (t *Terms) Take(ctx, asking context.Context, s Session, isQueued bool) error {
	if !isQueued {
		err := t.try(asking, s, t.Wait == 0 || t.OnWait != nil)
		if t.Wait == 0 || !errors.Is(err, gulmerr.ErrTryFailed) {
			return err
		}
		if t.OnWait != nil {
			t.OnWait(err.Error())
		}
	}
	if t.Wait < 0 {
		return s.Await(ctx, t.Names())
	}
	waiting, cancel := context.WithDeadline(ctx, t.Began.Add(t.Wait))
	defer cancel()
	if err := s.Await(waiting, t.Names()); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return err
	}

	// A request that is not granted looks the same whether the lock is still held or the servers have gone.
	asking, cancel = t.AnswerContext(ctx)
	defer cancel()
	err := t.try(asking, s, true)
	if taken, ok := errors.AsType[*TakenError](err); ok {
		taken.Kind, taken.What = gulmerr.ErrTimedOut, fmt.Sprintf("not obtained within %v", t.Wait)
		return t.Wrap(taken)
	}
	return err
}

// try takes the lock if it is free. With shown, the error will be read, which is worth one more call for the names of the processes.
func (t *Terms) try(ctx context.Context, s Session, shown bool) error {
	if t.Slots > 1 {
		return t.trySlots(ctx, s, shown)
	}
	if err := s.Try(ctx, t.Name); !errors.Is(err, gulmerr.ErrTryFailed) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Allow(explainTimeout, 2))
	defer cancel()
	mode := t.Mode
	holders := s.Holders(ctx, t.Names(), mode)[0]
	if len(holders) == 0 && mode != gulmv1.Mode_MODE_EX { // it queues behind a request that may wait for any holder
		mode = gulmv1.Mode_MODE_EX
		holders = s.Holders(ctx, t.Names(), mode)[0]
	}
	if s.IsWithin(ctx, t.Names(), mode, holders) {
		return t.Wrap(gulmerr.New(gulmerr.ErrDeadlock, "this process belongs to the job that holds it"))
	}
	return t.Wrap(takenError(ctx, s, "not free", holders, shown))
}

// trySlots is try for any one of a job's slots. It overtakes no waiter, since those are queued for every slot.
func (t *Terms) trySlots(ctx context.Context, s Session, shown bool) error {
	slots := t.Names()
	holdersOf := s.Holders(ctx, slots, t.Mode)
	holders := slices.Concat(holdersOf...)

	// Also if a slot is free: jobs that each wait for a second one would block each other as soon as none is.
	if s.IsWithin(ctx, slots, t.Mode, holders) {
		return t.Wrap(gulmerr.New(gulmerr.ErrDeadlock, "this process belongs to a job that holds one of its slots"))
	}

	// One at a time: if it held several for a moment, a job that starts beside it would find none.
	for i, name := range slots {
		if len(holdersOf[i]) > 0 {
			continue
		}
		if err := s.Try(ctx, name); !errors.Is(err, gulmerr.ErrTryFailed) {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.Allow(explainTimeout, 1))
	defer cancel()
	return t.Wrap(takenError(ctx, s, "no slot is free", holders, shown))
}

// takenError says who has the lock of a job. shown is as for try.
func takenError(ctx context.Context, s Session, what string, holders []*gulmv1.Holder, shown bool) error {
	taken := &TakenError{Kind: gulmerr.ErrTryFailed, What: what, Holders: holders, Unsure: len(holders) == 0 && ctx.Err() != nil}
	if shown && len(holders) > 0 {
		var sessions []uint64
		for _, h := range holders {
			sessions = append(sessions, h.GetSession())
		}
		members, leasesOnly := s.Members(ctx, sessions), s.ClusterLease() > 0
		taken.describe(members, leasesOnly)
		taken.Unsure = members == nil && leasesOnly
	}
	return taken
}
