package bench

import (
	"context"
	"errors"

	"lock_gulmd/client"
)

// lockspace is where all measurements take their locks, so that several programs can take part in one.
const lockspace = "gulm_bench"

// gulm is lock_gulmd as a Service.
type gulm struct {
	// config returns the settings for the login of session number i.
	config func(i int) client.Config
	// network connects the nodes to servers that this program has started; else it is nil.
	network *network
	join    client.JoinOptions
	// wait: a pair ends when the servers have unlocked the lock.
	wait bool
	// ranges: byte ranges of files are locked instead of locks.
	ranges bool
}

// Name implements Service.
func (g *gulm) Name() string {
	name := "lock_gulmd"
	if g.wait {
		name += ", UnlockWait"
	}
	if g.join.Cache != nil {
		name += ", cached"
	}
	return name
}

// Open implements Service.
func (g *gulm) Open(ctx context.Context, number int) (Session, error) {
	space, err := g.login(ctx, number)
	if err != nil {
		return nil, err
	}
	s := gulmSession{space, g.wait}
	if g.ranges {
		return &rangeSession{s, make(chan client.RangeOwner, maxOwners)}, nil
	}
	return &s, nil
}

// login logs in and joins the lockspace.
func (g *gulm) login(ctx context.Context, number int) (*client.Lockspace, error) {
	cfg := g.config(number)
	if g.network != nil {
		cfg.Dialer = g.network.dial
	}
	node, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	space, err := node.Join(ctx, lockspace, g.join)
	if err != nil {
		return nil, errors.Join(err, node.Logout(ctx))
	}
	return space, nil
}

// gulmSession is a session whose callers take locks.
type gulmSession struct {
	space *client.Lockspace
	wait  bool
}

// Pair implements Session.
func (s *gulmSession) Pair(ctx context.Context, name string, shared bool) error {
	mode := client.EX
	if shared {
		mode = client.PR
	}
	l, err := s.space.Lock(ctx, name, mode)
	if err != nil {
		return err
	}
	if s.wait {
		return l.UnlockWait(ctx)
	}
	return l.Unlock()
}

// Close implements Session.
func (s *gulmSession) Close(ctx context.Context) error {
	return errors.Join(s.space.LeaveForce(ctx), s.space.Node().Logout(ctx))
}

// maxOwners is how many callers of a session keep their owner of ranges.
const maxOwners = 1024

// rangeSession is a session whose callers lock whole files as fcntl(2) does, each with an owner of its own.
type rangeSession struct {
	gulmSession
	owners chan client.RangeOwner // that are not in use
}

// Pair implements Session.
func (s *rangeSession) Pair(ctx context.Context, name string, shared bool) error {
	r := client.Range{End: client.MaxOffset, Kind: client.RangeWrite}
	if shared {
		r.Kind = client.RangeRead
	}
	select {
	case r.Owner = <-s.owners:
	default:
		r.Owner = s.space.Node().NewRangeOwner()
	}
	_, err := s.space.RangeLock(ctx, name, r)
	if err == nil {
		err = s.space.RangeUnlock(ctx, name, r)
	}
	select {
	case s.owners <- r.Owner:
	default:
	}
	return err
}
