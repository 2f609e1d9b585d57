package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/proto/gulmerr"
)

// SetEntry is one lock of a set.
type SetEntry struct {
	// Name of the resource, 1 to 255 bytes; the names of a set are all different.
	Name string
	// Mode is required: NL, the zero value, is ErrInvalid.
	Mode Mode
	// Flags apply to this lock, together with the options of the set.
	Flags Flag
}

// LockSet takes several locks, all or none, and returns them in the order of the entries.
// They are ordinary locks. It asks for them in the order of their names, for each when the
// one before is granted, so sets never deadlock with each other if their callers hold no other
// locks. While it waits it holds the earlier ones; their blocking callbacks are kept until the set
// is complete.
//
// Options and errors are those of Lock, for each of the locks; but WithTimeout bounds the
// whole, by the clock of this process. A deadlock with locks that are not in a set is found
// only if both sides use WithOwner. After an error nothing is held, and the text says which
// lock failed. Locks that an earlier process has left (KeepLocks) stay with the node then, but
// in the mode that the set has asked for if that was granted.
func (ls *Lockspace) LockSet(ctx context.Context, entries []SetEntry, options ...Option) ([]*Lock, error) {
	ask := gather(options)
	if ask.HasTimeout && ask.Timeout >= time.Millisecond { // a shorter one is refused like that of Lock
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, ask.Timeout, ErrTimedOut)
		defer cancel()
		ask.HasTimeout = false
	}
	return ls.lockSet(ctx, entries, ask)
}

// TryLockSet is LockSet without waiting for other holders: ErrTryFailed if one of the locks is
// not free. It asks for all of them at once. Two of them at the same time may both fail.
func (ls *Lockspace) TryLockSet(ctx context.Context, entries []SetEntry, options ...Option) ([]*Lock, error) {
	return ls.lockSet(ctx, entries, gather(options).With(locks.NoQueue))
}

func (ls *Lockspace) lockSet(ctx context.Context, entries []SetEntry, ask locks.Terms) ([]*Lock, error) {
	order, err := orderByName(entries)
	if i := slices.IndexFunc(entries, func(e SetEntry) bool { return e.Mode == NL }); i >= 0 {
		err = gulmerr.New(ErrInvalid, "%q would be in NL, which excludes nobody: set its Mode", entries[i].Name)
	}
	if err != nil {
		return nil, fmt.Errorf("lock set of %d in lockspace %q: %w", len(entries), ls.name, err)
	}

	defer ls.node.beginTaking()()
	ask.InSet = true
	set, errs := make([]*Lock, len(entries)), make([]error, len(entries))
	take := func(i int) {
		set[i], errs[i] = ls.lock(ctx, entries[i].Name, entries[i].Mode, ask.With(locks.Flag(entries[i].Flags)))
	}
	if ask.Flags&locks.NoQueue != 0 {
		var all sync.WaitGroup
		for i := range entries {
			all.Go(func() { take(i) })
		}
		all.Wait()
	} else {
		for _, i := range order {
			if take(i); errs[i] != nil {
				break
			}
		}
	}

	err = cmp.Or(errs...)
	if err == nil {
		uses := make([]*locks.Lock, len(set))
		for i, l := range set {
			uses[i] = &l.use
		}
		err = ls.locks.CompleteSet(uses)
	}
	if err != nil {
		for _, l := range set {
			if l != nil {
				l.use.GiveUp()
			}
		}
		return nil, fmt.Errorf("lock set of %d: %w", len(entries), err)
	}
	return set, nil
}

// orderByName returns the indexes of the entries in the order of their names, which must all
// be different: two locks of a set on one resource could wait for each other.
func orderByName(entries []SetEntry) ([]int, error) {
	order := make([]int, len(entries))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return strings.Compare(entries[a].Name, entries[b].Name) })
	for i := 1; i < len(order); i++ {
		if name := entries[order[i]].Name; name == entries[order[i-1]].Name {
			return nil, gulmerr.New(ErrInvalid, "%q is in the set twice", name)
		}
	}
	return order, nil
}
