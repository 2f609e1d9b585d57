package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// errMissed is returned by a fault that had no effect. It does not count as having occurred.
var errMissed = errors.New("the fault had no effect")

// step is one planned fault.
type step struct {
	kind kind
	// seed gives the fault a generator of its own, so that later faults do not depend on how many numbers it draws.
	seed uint64
	// during are the faults of nodes while a standby lags. Other kinds have none.
	during []step
}

func (p step) String() string {
	if len(p.during) == 0 {
		return p.kind.name
	}
	return fmt.Sprint(p.kind.name, p.during)
}

// round deals every kind once. Half of the faults of nodes go into that of the lagging standby, if there is one.
func (d *deck) round() []step {
	var steps, during []step
	lags, nodes := slices.ContainsFunc(d.all, func(k kind) bool { return k.name == snapshotKind }), 0
	for range d.all {
		p := step{kind: d.next(), seed: d.rand.Uint64()}
		if lags && p.kind.scope == onNode {
			if nodes++; nodes%2 == 1 {
				during = append(during, p)
				continue
			}
		}
		steps = append(steps, p)
	}
	if lags {
		steps[slices.IndexFunc(steps, func(p step) bool { return p.kind.name == snapshotKind })].during = during
	}
	return steps
}

// play calls inject for the whole first round of a deck, and for further faults until over.
func (s *soak) play(d *deck, over func() bool, inject func(step) error) error {
	for first := true; len(d.all) > 0 && (first || !over()); first = false {
		round := d.round()
		s.logf("plan: %v", round)
		for _, p := range round {
			if !first && over() {
				return nil
			}
			if err := inject(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// disturbApps injects faults into applications.
func (s *soak) disturbApps(ctx context.Context, over func() bool) error {
	apps := newDeck(rand.New(rand.NewPCG(s.seed, 1)), s.kinds, func(k kind) bool { return k.scope == onApp })
	return s.play(apps, over, func(p step) error {
		if err := sleep(ctx, 4*time.Second+time.Duration(p.seed%uint64(4*time.Second))); err != nil {
			return err
		}
		return s.inject(ctx, p)
	})
}

// disturbCluster injects the other faults, one at a time.
func (s *soak) disturbCluster(ctx context.Context, over func() bool) error {
	others := newDeck(rand.New(rand.NewPCG(s.seed, 2)), s.kinds, func(k kind) bool { return k.scope != onApp })
	return s.play(others, over, func(p step) error { return s.inject(ctx, p) })
}

// inject injects one fault, and unless it hit an application waits for the cluster to recover.
func (s *soak) inject(ctx context.Context, p step) error {
	k := p.kind
	err := k.inject(&fault{soak: s, ctx: ctx, rand: rand.New(rand.NewPCG(p.seed, 0)), kind: k.name, during: p.during})
	if err == nil {
		s.occurred.Store(k.name, nil)
	} else if errors.Is(err, errMissed) {
		s.logf("%s: %v", k.name, err)
		err = nil
	}
	if ended := time.Now(); err == nil && k.scope != onApp {
		if err = s.awaitRecovery(ctx); err == nil {
			s.logf("  recovered after %.1fs", time.Since(ended).Seconds())
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", k.name, err)
	}
	return nil
}

// checkOccurred returns an error that names the selected kinds of which no fault was completed.
func (s *soak) checkOccurred() error {
	var missing []string
	for _, k := range s.kinds {
		if _, ok := s.occurred.Load(k.name); !ok {
			missing = append(missing, k.name)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("these kinds of faults never occurred: %s", strings.Join(missing, ", "))
	}
	return nil
}
