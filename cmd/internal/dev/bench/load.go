package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"
)

// Session is one login at a lock service.
type Session interface {
	// Pair takes the lock of this name, exclusive or shared, and unlocks it.
	Pair(ctx context.Context, name string, shared bool) error
	// Close unlocks everything and logs out.
	Close(ctx context.Context) error
}

// Service is a lock service that can be measured.
type Service interface {
	// Name is the name of the service in reports.
	Name() string
	// Open logs in. Sessions with successive numbers belong to different nodes, if there are several.
	Open(ctx context.Context, number int) (Session, error)
}

// Load is what the callers of a measurement do: each locks and unlocks, again and again.
type Load struct {
	// Callers are spread over the Sessions.
	Callers, Sessions int
	// Names is the number of locks that all callers use, in random order; with 0 each caller has its own.
	Names int
	// Shared is the percentage of shared locks; the others are exclusive.
	Shared int
}

const (
	// ownNames is how many locks of its own a caller uses.
	ownNames = 8
	// openParallel is how many sessions log in at once.
	openParallel = 8
	// closeLimit bounds the logout of all sessions.
	closeLimit = 30 * time.Second
	// histograms is how many there are for all callers, since each takes some kilobytes.
	histograms = 64
	// quick is a pair that needs no message: several are timed together, so that the clock costs little.
	quick, quickPairs = 5 * time.Microsecond, 64
)

// open logs so many sessions in.
func open(ctx context.Context, service Service, count int) (*sessions, error) {
	s := &sessions{all: make([]Session, count)}
	err := parallel(count, openParallel, func(i int) (err error) {
		s.all[i], err = service.Open(ctx, i)
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("log in at %s: %w", service.Name(), err), s.close(ctx))
	}
	return s, nil
}

// sessions are those of one measurement.
type sessions struct{ all []Session }

// close logs all out, also after ctx has ended.
func (s *sessions) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeLimit)
	defer cancel()
	return parallel(len(s.all), openParallel, func(i int) error {
		if s.all[i] == nil {
			return nil
		}
		return s.all[i].Close(ctx)
	})
}

// parallel calls do for 0 to count-1, so many at once, and returns the first error when all have ended.
func parallel(count, atOnce int, do func(i int) error) error {
	var all errgroup.Group
	all.SetLimit(atOnce)
	for i := range count {
		all.Go(func() error { return do(i) })
	}
	return all.Wait()
}

// warmUp lets each caller use its own locks once, so that a cache has them.
func (s *sessions) warmUp(ctx context.Context, load Load) error {
	return parallel(load.Callers, load.Callers, func(i int) error {
		c := newCaller(load, i)
		for range ownNames {
			if err := c.turn(ctx, s.all[i%len(s.all)], &histogram{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// run lets the callers work for a time, each at least once, and returns how long each pair took.
func (s *sessions) run(ctx context.Context, load Load, length time.Duration) (*measured, error) {
	began := time.Now()
	times := make([]histogram, min(load.Callers, histograms))
	err := parallel(load.Callers, load.Callers, func(i int) error {
		c := newCaller(load, i)
		for {
			if err := c.turn(ctx, s.all[i%len(s.all)], &times[i%len(times)]); err != nil || time.Since(began) >= length {
				return err
			}
		}
	})
	m := &measured{length: time.Since(began)}
	for i := range times {
		m.times.merge(&times[i])
	}
	return m, err
}

// measured is what callers did in some time.
type measured struct {
	times    histogram
	length   time.Duration
	messages float64 // that the nodes sent meanwhile; may be not a number
}

// add adds what they did in another slice of time.
func (m *measured) add(other *measured) {
	m.times.merge(&other.times)
	m.length += other.length
	m.messages += other.messages
}

// rate returns the pairs per second.
func (m *measured) rate() float64 { return float64(m.times.count) / m.length.Seconds() }

// caller is one that locks and unlocks.
type caller struct {
	names  []string
	random *rand.Rand // nil to take the names in their order
	shared int
	next   int
	pairs  uint64 // that the next turn does
}

func newCaller(load Load, number int) *caller {
	c := &caller{shared: load.Shared, pairs: 1}
	count, format := ownNames, fmt.Sprintf("own/%d/%%d", number)
	if load.Names > 0 {
		count, format = load.Names, "common/%d"
		c.random = rand.New(rand.NewPCG(1, uint64(number)))
	}
	for i := range count {
		c.names = append(c.names, fmt.Sprintf(format, i))
	}
	return c
}

// turn does one pair, or several if they are quick, and counts them.
func (c *caller) turn(ctx context.Context, session Session, times *histogram) error {
	began := time.Now()
	for range c.pairs {
		name, shared := c.names[c.next], false
		if c.next++; c.next == len(c.names) {
			c.next = 0
		}
		if c.random != nil && len(c.names) > 1 {
			name = c.names[c.random.IntN(len(c.names))]
		}
		if c.shared > 0 {
			shared = rand.IntN(100) < c.shared
		}
		if err := session.Pair(ctx, name, shared); err != nil {
			return err
		}
	}
	each := time.Since(began) / time.Duration(c.pairs)
	times.add(each, c.pairs)
	c.pairs = 1
	if each < quick {
		c.pairs = quickPairs
	}
	return nil
}
