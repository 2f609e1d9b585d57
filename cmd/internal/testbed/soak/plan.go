package soak

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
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
	// again is set for the second fault of a pair, which has the seed of the first.
	again bool
	// during are the faults of nodes while a standby lags. Other kinds have none.
	during []step
}

func (p step) String() string {
	if len(p.during) == 0 {
		return p.kind.name
	}
	return fmt.Sprint(p.kind.name, p.during)
}

// round deals every kind once. If there is a lagging standby, it gets the faults of nodes, and half of those of their machines
// unless that would break quorum.
func (d *deck) round() []step {
	var steps, during []step
	lags, machines := slices.ContainsFunc(d.all, func(k kind) bool { return k.name == snapshotKind }), 0
	for range d.all {
		p := step{kind: d.next(), seed: d.rand.Uint64()}
		if p.kind.scope == onMachine && !d.combined {
			machines++
		}
		if lags && (p.kind.scope == onNode || p.kind.scope == onMachine && machines%2 == 1) {
			during = append(during, p)
		} else {
			steps = append(steps, p)
		}
	}
	if lags {
		steps[slices.IndexFunc(steps, func(p step) bool { return p.kind.name == snapshotKind })].during = during
	}
	return steps
}

// play calls inject twice for each step of the first round of a deck, and for further faults until over.
func (s *soak) play(d *deck, over func() bool, inject func(step) error) error {
	for first := true; len(d.all) > 0 && (first || !over()); first = false {
		round := d.round()
		s.logf("plan: %v", round)
		for _, p := range round {
			if !first && over() {
				return nil
			}
			for _, p.again = range []bool{false, true} {
				if err := inject(p); err != nil {
					return err
				}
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
	others.combined = s.combined()
	return s.play(others, over, func(p step) error { return s.inject(ctx, p) })
}

// inject injects one fault, and unless it hit an application waits for the cluster to recover.
func (s *soak) inject(ctx context.Context, p step) error {
	f := &fault{soak: s, ctx: ctx, rand: rand.New(rand.NewPCG(p.seed, 0)), kind: p.kind.name, again: p.again, during: p.during}
	if p.again {
		f.kind += " again"
	}
	if p.kind.scope == onApp {
		return f.cause(p.kind)
	}
	began := time.Now()
	s.beginIncident(f.kind + " at " + began.Format(time.TimeOnly))
	if err := errors.Join(os.Truncate(s.Path(lostFile), 0), f.cause(p.kind)); err != nil {
		return err
	}
	ended := time.Now()
	if err := s.awaitRecovery(ctx); err != nil {
		return err
	}
	if p.kind.isPartial() { // an alarm that stays would need an operator, and would hide the next fault
		s.violated(s.await(ctx, recoveryLimit, `"All is well"`, s.checkWell))
	}
	s.violated(s.checkJobs(ctx))
	s.logf("  recovered after %.1fs; %s took %.0fs", time.Since(ended).Seconds(), p.kind.name, time.Since(began).Seconds())
	lost, err := os.ReadFile(s.Path(lostFile))
	if f.harmless {
		s.violated(checkLosses(string(lost)))
	}
	return cmp.Or(err, context.Cause(ctx)) // or the next fault would be blamed for a violation
}

// cause causes a fault and ends it, and counts it if it had an effect.
func (f *fault) cause(k kind) error {
	switch err := k.inject(f); {
	case err == nil:
		f.occurred.Store(k.name, f.occurrences(k)+1)
	case errors.Is(err, errMissed):
		f.say("%v", err)
	default:
		return fmt.Errorf("%s: %w", f.kind, err)
	}
	return nil
}

func (s *soak) occurrences(k kind) int {
	value, _ := s.occurred.Load(k.name)
	n, _ := value.(int)
	return n
}

// checkOccurred returns an error that names the selected kinds of which fewer than two faults were completed.
func (s *soak) checkOccurred() error {
	var missing []string
	for _, k := range s.kinds {
		if s.occurrences(k) < 2 {
			missing = append(missing, k.name)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("these kinds of faults did not occur twice: %s", strings.Join(missing, ", "))
	}
	return nil
}
