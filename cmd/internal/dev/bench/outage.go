package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/timing"
)

// Servers are the servers of a lock service that may be made to fail.
type Servers interface {
	// WaitReady waits until all servers take part.
	WaitReady(ctx context.Context) error
	// Master returns the name of the serving server.
	Master(ctx context.Context) (string, error)
	// Fail makes a server fail.
	Fail(ctx context.Context, server string, how Fault) error
	// Restart starts a server that has failed.
	Restart(server string) error
	// Close ends all servers and removes their data.
	Close() error
}

// Outages is how long a lock could not be used while masters failed, in milliseconds.
type Outages struct {
	// Service is the name of the service.
	Service string `json:"service"`
	// Fault is kill, stop or shutdown; empty if the masters did not fail by this program.
	Fault string `json:"fault,omitempty"`
	// Each has the longest outage after each fault, in order of time.
	Each    []float64 `json:"each_ms"`
	Median  float64   `json:"median_ms"`
	P99     float64   `json:"p99_ms"`
	Longest float64   `json:"longest_ms"`
}

const (
	// watchPause is the time between two uses of the watched lock.
	watchPause = 2 * time.Millisecond
	// quietTime is how long the lock must be in use again before an outage is over.
	quietTime = 500 * time.Millisecond
	// outageLimit is after which time an outage is an error.
	outageLimit = time.Minute
)

// watch is a lock that is used again and again.
type watch struct {
	began   time.Time
	longest atomic.Int64 // time between two uses
	last    atomic.Int64 // use, since the begin
}

// take returns the longest outage since the last call.
func (w *watch) take() time.Duration { return time.Duration(w.longest.Swap(0)) }

// run uses the lock until ctx ends.
func (w *watch) run(ctx context.Context, session Session) error {
	for {
		if err := session.Pair(ctx, "watched", false); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		now := int64(time.Since(w.began))
		gap := now - w.last.Swap(now)
		w.longest.Store(max(w.longest.Load(), gap))
		time.Sleep(watchPause)
	}
}

// isOver reports whether the lock is in use again.
func (w *watch) isOver() bool { return time.Since(w.began)-time.Duration(w.last.Load()) < quietTime }

// watching calls do while a session of the service uses a lock, and returns the first error of both.
func watching(ctx context.Context, service Service, do func(context.Context, *watch) error) error {
	s, err := open(ctx, service, 1)
	if err != nil {
		return err
	}
	w := &watch{began: time.Now()}
	watched, cancel := context.WithCancelCause(ctx)
	ended := make(chan error, 1)
	go func() {
		err := w.run(watched, s.all[0])
		cancel(err)
		ended <- err
	}()
	err = do(watched, w)
	cancel(nil)
	if lost := <-ended; lost != nil {
		err = fmt.Errorf("the lock was lost: %w", lost)
	}
	return errors.Join(err, s.close(ctx))
}

// measureOutages makes one master after the other fail in the same way.
func measureOutages(ctx context.Context, service Service, servers Servers, how Fault, tries int) (*Outages, error) {
	var outages []time.Duration
	err := watching(ctx, service, func(ctx context.Context, w *watch) error {
		for range tries {
			outage, err := failOnce(ctx, w, servers, how)
			if err != nil {
				return err
			}
			outages = append(outages, outage)
		}
		return servers.WaitReady(ctx)
	})
	if err != nil {
		return nil, err
	}
	return newOutages(service.Name(), string(how), outages), nil
}

// failOnce makes the master fail when all servers take part, and returns the longest outage that followed.
func failOnce(ctx context.Context, w *watch, servers Servers, how Fault) (time.Duration, error) {
	if err := servers.WaitReady(ctx); err != nil {
		return 0, err
	}
	if err := sleep(ctx, time.Second); err != nil { // lets the servers settle
		return 0, err
	}
	master, err := servers.Master(ctx)
	if err != nil {
		return 0, err
	}
	w.take()
	if err := servers.Fail(ctx, master, how); err != nil {
		return 0, err
	}
	for began := time.Now(); time.Since(began) < 2*quietTime || !w.isOver(); {
		if time.Since(began) > outageLimit {
			return 0, fmt.Errorf("no lock within %v after %s of %s", outageLimit, how, master)
		}
		if err := sleep(ctx, quietTime/10); err != nil {
			return 0, err
		}
	}
	return w.take(), servers.Restart(master)
}

// newOutages sums them up.
func newOutages(service, fault string, outages []time.Duration) *Outages {
	o := &Outages{Service: service, Fault: fault, Each: []float64{}}
	for _, d := range outages {
		o.Each = append(o.Each, milliseconds(d))
	}
	if sorted := slices.Sorted(slices.Values(o.Each)); len(sorted) > 0 {
		o.Median, o.P99, o.Longest = sorted[len(sorted)/2], sorted[len(sorted)*99/100], sorted[len(sorted)-1]
	}
	return o
}

// sleep waits for d, or returns why ctx has ended before.
func sleep(ctx context.Context, d time.Duration) error {
	if !timing.Sleep(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// printOutages prints them with a bar for each.
func printOutages(w io.Writer, o *Outages) error {
	if _, err := fmt.Fprintf(w, "%s: median %s, longest %s\n\n", o.Service, inUnits(o.Median), inUnits(o.Longest)); err != nil {
		return err
	}
	rows := [][]string{{"FAULT", "OUTAGE"}}
	for i, ms := range o.Each {
		rows = append(rows, []string{fmt.Sprintf("%s %d", o.Fault, i+1), inUnits(ms), bar(ms / o.Longest)})
	}
	return tool.Table(w, "", rows)
}
