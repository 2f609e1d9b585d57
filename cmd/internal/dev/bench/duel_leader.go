package bench

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// An address is a small value. No leader can announce more than maxValueBytes.
	smallValueBytes, largeValueBytes, maxValueBytes = 16, 400, 512
	// vacanciesPerRound share the time of a round. A round's result is the median of these, or of changesPerRound.
	vacanciesPerRound, changesPerRound = 3, 7
)

// vacancy measures how long the last watcher takes to see the only candidate lead.
func (d *duels) vacancy(ctx context.Context) error {
	return d.leader(ctx, "leader after a vacancy", d.scale, smallValueBytes, d.vacancies)
}

// change measures how long the last watcher takes to see a successor: with a large value, and with many watchers.
func (d *duels) change(ctx context.Context) error {
	if err := d.leader(ctx, "change of leader", d.scale, min(largeValueBytes*d.scale, maxValueBytes), d.changes); err != nil {
		return err
	}
	return d.leader(ctx, "change of leader", 100*d.scale, smallValueBytes, d.changes)
}

// leader adds the row of an election.
func (d *duels) leader(ctx context.Context, work string, watchers, bytes int, round func(context.Context, *election) (float64, error)) error {
	watching, stop := context.WithCancel(ctx)
	all, watching := errgroup.WithContext(watching)
	work = fmt.Sprintf("%s, %d bytes, seen by %s", work, bytes, countOf(watchers, "watcher"))
	err := d.against(watching, work, "1 x", func(service JobService) side {
		e := &election{JobService: service, name: "election" + strconv.Itoa(len(d.rows)), watchers: watchers, bytes: bytes, all: all, ctx: watching}
		e.watch()
		return func(ctx context.Context) (float64, error) { return round(ctx, e) }
	})
	cause := context.Cause(watching) // of a watcher or a candidate that has failed
	stop()
	_ = all.Wait() // the others only report that they were stopped
	return cmp.Or(cause, err)
}

// vacancies times the way from the start of the only candidate.
func (d *duels) vacancies(ctx context.Context, e *election) (float64, error) {
	times := make([]float64, 0, vacanciesPerRound)
	leader := e.stand()
	if err := leader.awaitSeen(ctx); err != nil {
		return 0, err
	}
	for range vacanciesPerRound {
		leader.resignAndWait()
		if err := sleep(ctx, d.slice/vacanciesPerRound); err != nil {
			return 0, err
		}
		began := time.Now()
		leader = e.stand()
		if err := leader.awaitSeen(ctx); err != nil {
			return 0, err
		}
		times = append(times, milliseconds(time.Since(began)))
	}
	leader.resignAndWait()
	return median(times), nil
}

// changes times the way from the resignation of a leader whose successor is waiting.
func (d *duels) changes(ctx context.Context, e *election) (float64, error) {
	times := make([]float64, 0, changesPerRound)
	leader := e.stand()
	if err := leader.awaitSeen(ctx); err != nil {
		return 0, err
	}
	for range changesPerRound {
		next := e.stand()
		if err := d.awaitWaiting(ctx, e, e.name, 1); err != nil {
			return 0, err
		}
		began := time.Now()
		close(leader.resign)
		if err := next.awaitSeen(ctx); err != nil {
			return 0, err
		}
		times = append(times, milliseconds(time.Since(began)))
		leader = next
	}
	leader.resignAndWait()
	return median(times), nil
}

// election has the watchers and candidates of one service.
type election struct {
	JobService
	name            string
	watchers, bytes int
	// all runs the watchers and candidates. They end with ctx.
	all *errgroup.Group
	ctx context.Context

	stood      int
	candidates sync.Map // by value
}

// candidate stands in an election once.
type candidate struct {
	// unseenBy counts the watchers that have not seen it lead. seen is closed at 0.
	unseenBy            atomic.Int64
	seen, resign, ended chan struct{}
}

// watch starts the watchers.
func (e *election) watch() {
	for number := range e.watchers {
		e.all.Go(func() error {
			var last *candidate // a service may repeat a value
			return e.Watch(e.ctx, e.name, number, func(value string) {
				found, _ := e.candidates.Load(value)
				if c, ok := found.(*candidate); ok && c != last {
					last = c
					if c.unseenBy.Add(-1) == 0 {
						close(c.seen)
					}
				}
			})
		})
	}
}

// stand starts a candidate with a value of its own.
func (e *election) stand() *candidate {
	e.stood++
	value := strconv.Itoa(e.stood)
	value += strings.Repeat("v", e.bytes-len(value))
	c := &candidate{seen: make(chan struct{}), resign: make(chan struct{}), ended: make(chan struct{})}
	c.unseenBy.Store(int64(e.watchers))
	e.candidates.Store(value, c)
	e.all.Go(func() error {
		defer close(c.ended)
		return e.Lead(e.ctx, e.name, value, func() { _ = await(e.ctx, c.resign) })
	})
	return c
}

func (c *candidate) awaitSeen(ctx context.Context) error { return await(ctx, c.seen) }

func (c *candidate) resignAndWait() {
	close(c.resign)
	<-c.ended
}

// await waits until a channel is closed.
func await(ctx context.Context, closed <-chan struct{}) error {
	select {
	case <-closed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
