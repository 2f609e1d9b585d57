package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/joblock"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// taker is a lockspace as a joblock.Session.
type taker struct {
	space *Lockspace
	terms *joblock.Terms
	// lock is the one that it has got.
	lock *Lock
}

func (t *taker) options() []Option {
	if t.terms.IsCandidate() {
		return []Option{WithOwner(names.StandbyOwner)}
	}
	return nil
}

func (t *taker) Try(ctx context.Context, name string) (err error) {
	t.lock, err = t.space.TryLock(ctx, name, Mode(t.terms.Mode), t.options()...)
	return err
}

func (t *taker) Await(ctx context.Context, names []string) error {
	type result struct {
		lock *Lock
		err  error
	}
	results := make(chan result)
	waiting, withdraw := context.WithCancel(ctx)
	for _, name := range names {
		go func() {
			l, err := t.space.Lock(waiting, name, Mode(t.terms.Mode), t.options()...)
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
	t.lock = first.lock
	return first.err
}

func (t *taker) Holders(ctx context.Context, names []string, mode gulmv1.Mode) [][]*gulmv1.Holder {
	holders := make([][]*gulmv1.Holder, len(names))
	var queries sync.WaitGroup
	for i, name := range names {
		queries.Go(func() {
			query := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Name: []byte(name), Mode: mode}
			reply, _ := t.space.core.Ask(ctx, query, gulmv1.Outcome_OUTCOME_GRANTED, nil) // with holders that is ErrTryFailed
			holders[i] = reply.GetHolders()
		})
	}
	queries.Wait()
	return holders
}

func (t *taker) Members(ctx context.Context, sessions []uint64) *gulmv1.NodesReply {
	return t.space.core.AskMembers(ctx, "list processes", sessions...)
}

func (t *taker) IsWithin(ctx context.Context, names []string, mode gulmv1.Mode, holders []*gulmv1.Holder) bool {
	isOwn := func(name string) bool { return runsUnder(ctx, t.space.name, name, Mode(mode)) }
	return slices.ContainsFunc(names, isOwn) || t.space.node.jobs.IsEnclosedBy(ctx, holders)
}

func (t *taker) Allow(limit time.Duration, answers int) time.Duration {
	return t.space.node.core.Servers.Allow(limit, answers)
}

func (t *taker) ClusterLease() time.Duration { return t.space.node.core.ClusterLease() }
