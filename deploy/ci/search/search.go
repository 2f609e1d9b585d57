package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"
)

// search shares a time equally among its targets, but gives a third of it to the simulator.
type search struct {
	targets []*target
	exact   bool
	corpus  string

	mu       sync.Mutex
	out      io.Writer
	failures []string
	reached  reach
}

// run starts no test after the time has passed, but lets those finish that have started: one of them may be hanging.
func (s *search) run(ctx context.Context, limit time.Duration) {
	workers := runtime.GOMAXPROCS(0)
	// Half a share, so that every target gets a turn although some tests take longer than theirs.
	turn := min(max(limit*time.Duration(workers)/time.Duration(2*len(s.targets)), time.Second), time.Minute).Round(time.Second)
	deadline := time.Now().Add(limit)
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for t := s.next(deadline); t != nil; t = s.next(deadline) {
				began := time.Now()
				var result outcome
				if t.isFuzz() {
					result = t.fuzz(ctx, turn, s.corpus)
				} else {
					result = t.trySeed(ctx, s.newSeed(t), s.exact)
				}
				if ctx.Err() != nil {
					return
				}
				s.record(t, result, time.Since(began))
			}
		})
	}
	group.Wait()
}

// next reserves the target that is furthest behind its share, if there is time left.
func (s *search) next(deadline time.Time) *target {
	s.mu.Lock()
	defer s.mu.Unlock()
	var total time.Duration
	for _, t := range s.targets {
		total += t.spent
	}
	var least *target
	for _, t := range s.targets {
		if t.reserved || t.failed || t.skipped {
			continue
		}
		if t.name == simulator && t.spent < total/3 {
			least = t
			break
		}
		if least == nil || t.spent < least.spent {
			least = t
		}
	}
	if least == nil || time.Now().After(deadline) {
		return nil
	}
	least.reserved = least.name != simulator // which can use all CPUs
	return least
}

// newSeed leaves room above it: tests count up from the seed, and some convert it to int.
func (s *search) newSeed(t *target) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return 1<<20 + t.seeds.IntN(1<<30)
}

func (s *search) record(t *target, result outcome, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.reserved, t.spent, t.skipped, t.failed = false, t.spent+took, result.skipped, t.failed || result.replay != ""
	if t.name == simulator {
		s.reached.add(result.output)
	}
	switch {
	case result.replay != "":
		text := fmt.Sprintf("FAILED %v, %s\n    %s\n", t, keep(t, result.output), result.replay)
		s.failures = append(s.failures, text)
		fmt.Fprint(s.out, text)
	case !t.skipped:
		t.passed++
	}
}

// keep saves the output of a failure and says where, or returns the output itself: the failure may not recur.
func keep(t *target, output string) string {
	file, err := os.CreateTemp("", "gulm-search-"+t.name+"-*.log")
	if err == nil {
		defer file.Close()
		_, err = file.WriteString(output)
	}
	if err != nil {
		return fmt.Sprintf("output (%v):\n%s", err, output)
	}
	return "output in " + file.Name()
}

// report prints what each target did, and returns an error if one has failed.
func (s *search) report() error {
	tried := 0
	for _, t := range s.targets {
		state := "ok"
		switch {
		case t.failed:
			state = "FAILED"
		case t.skipped:
			state = "skipped"
		case t.passed == 0:
			state = "not run"
		}
		if t.failed || t.passed > 0 {
			tried++
		}
		fmt.Fprintf(s.out, "%-8s %5d runs passed %5.0f s  %v\n", state, t.passed, t.spent.Seconds(), t)
	}
	s.reached.print(s.out)
	fmt.Fprintf(s.out, "\n%d of %d targets ran\n%s", tried, len(s.targets), strings.Join(s.failures, ""))
	if len(s.failures) > 0 {
		return fmt.Errorf("%d failed; the command below each repeats it", len(s.failures))
	}
	if tried == 0 {
		return errors.New("nothing was searched")
	}
	return nil
}
