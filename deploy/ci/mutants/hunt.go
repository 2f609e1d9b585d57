package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// The first round spends about this much time on a mutant in the tests of its own package, and in those of each other package.
// Most mutants are noticed by then. The next round keeps the rest from exhausting one package before they have met the likely tests of
// the others. The last round has no limit, so that the result does not depend on the machine's speed.
const (
	ownBudget   = 4 * time.Second
	otherBudget = time.Second
	nextBudget  = 8 * time.Second
)

// hunt looks for a test that notices each mutant.
type hunt struct {
	quick   bool
	targets []*target

	mu sync.Mutex // for out, successes and hints
	// out gets the progress and the results.
	out io.Writer
	// successes counts how many mutants of a source file each test has noticed.
	successes map[success]int
	hints     hints
}

type success struct {
	test *test
	file string
}

// target is a mutant during the hunt. One goroutine at a time works on it.
type target struct {
	*mutant
	// number is its number in the overlay.
	number int
	// passed has the tests that did not notice it.
	passed  map[*test]bool
	noticed bool
}

func newHunt(out io.Writer, mutants []*mutant, o options) *hunt {
	h := &hunt{out: out, quick: o.quick, successes: map[success]int{}, hints: readHints(o.hints)}
	for i, m := range mutants {
		h.targets = append(h.targets, &target{mutant: m, number: i + 1, passed: map[*test]bool{}})
	}
	return h
}

func (h *hunt) run(ctx context.Context, suites []*suite) error {
	for _, s := range suites {
		if err := h.followHints(ctx, s); err != nil {
			return err
		}
	}
	own := func(s *suite, t *target) time.Duration {
		switch {
		case t.simulation != "":
			return math.MaxInt64
		case path.Dir(t.file) == s.dir:
			return ownBudget
		}
		return 0
	}
	each := func(budget time.Duration) func(*suite, *target) time.Duration {
		return func(*suite, *target) time.Duration { return budget }
	}
	rounds := []func(*suite, *target) time.Duration{own, each(otherBudget)}
	if !h.quick {
		rounds = append(rounds, each(nextBudget), each(math.MaxInt64))
	}
	for _, budget := range rounds {
		for _, s := range suites {
			if err := h.searchSuite(ctx, s, budget); err != nil {
				return err
			}
		}
	}
	return nil
}

// followHints tries those tests of a suite that have noticed a mutant in an earlier run, each on that mutant.
func (h *hunt) followHints(ctx context.Context, s *suite) error {
	var due []*target
	testOf, hinted := map[*target]string{}, map[string]bool{}
	for _, t := range h.targets {
		if last := h.hints[hintKey(t.mutant)]; last.Dir == s.dir {
			due = append(due, t)
			testOf[t], hinted[last.Test] = last.Test, true
		}
	}
	if len(due) == 0 {
		return nil
	}
	if err := h.survey(ctx, s, func(name string) bool { return hinted[name] }); err != nil {
		return err
	}
	return inParallel(ctx, due, func(ctx context.Context, t *target) error {
		candidates := slices.DeleteFunc(h.candidates(s, t), func(c *test) bool { return c.name != testOf[t] })
		return h.search(ctx, s, t, candidates, math.MaxInt64)
	})
}

// searchSuite tries the tests of a suite on the mutants that have survived so far.
func (h *hunt) searchSuite(ctx context.Context, s *suite, budget func(*suite, *target) time.Duration) error {
	due := slices.DeleteFunc(slices.Clone(h.targets), func(t *target) bool {
		isForOtherSuite := t.simulation != "" && !strings.HasPrefix(t.simulation, s.dir+" ")
		return t.noticed || isForOtherSuite || budget(s, t) == 0 || !slices.Contains(s.links, path.Dir(t.file))
	})
	if len(due) == 0 {
		return nil
	}
	if err := h.survey(ctx, s, func(string) bool { return true }); err != nil {
		return err
	}
	return inParallel(ctx, due, func(ctx context.Context, t *target) error {
		return h.search(ctx, s, t, h.candidates(s, t), budget(s, t))
	})
}

// survey runs the wanted tests of a suite without a mutant, unless it has done so before.
func (h *hunt) survey(ctx context.Context, s *suite, wanted func(name string) bool) error {
	if !s.built {
		names, err := s.build(ctx)
		if err != nil {
			return err
		}
		s.built, s.unsurveyed = true, names
	}
	names := slices.DeleteFunc(slices.Clone(s.unsurveyed), func(name string) bool { return !wanted(name) })
	s.unsurveyed = slices.DeleteFunc(s.unsurveyed, wanted)
	return inParallel(ctx, names, func(ctx context.Context, name string) error {
		t, err := s.survey(ctx, name)
		h.mu.Lock()
		defer h.mu.Unlock()
		if err != nil {
			fmt.Fprintf(h.out, "%s %s is left out, because it does not pass without a mutant: %v\n", s.dir, name, err)
		} else {
			s.tests = append(s.tests, t)
		}
		return ctx.Err()
	})
}

func (h *hunt) search(ctx context.Context, s *suite, t *target, candidates []*test, budget time.Duration) error {
	var spent time.Duration
	for _, candidate := range candidates {
		if spent > 0 && spent+candidate.took > budget {
			continue
		}
		spent += candidate.took
		result, err := s.try(ctx, candidate, t.number)
		if err != nil {
			return err
		}
		if result != passes {
			h.mu.Lock()
			defer h.mu.Unlock()
			t.noticed = true
			h.successes[success{candidate, t.file}]++
			h.hints[hintKey(t.mutant)] = hint{s.dir, candidate.name}
			fmt.Fprintf(h.out, "ok       %s: %s %s %s\n", t, s.dir, candidate.name, result)
			return nil
		}
		t.passed[candidate] = true
	}
	return nil
}

// candidates returns the tests that reach a mutant and have not been tried, the most promising first. A test is promising if it is
// quick, has noticed other mutants of the file, and reaches parts of the function that few other tests reach.
func (h *hunt) candidates(s *suite, t *target) []*test {
	candidates := slices.DeleteFunc(slices.Clone(s.tests), func(c *test) bool {
		isOtherTest := t.simulation != "" && t.simulation != s.dir+" "+c.name
		return !c.reaches[t.number] || t.passed[c] || isOtherTest
	})
	promise := map[*test]float64{}
	for _, neighbour := range h.targets {
		if neighbour.file != t.file || neighbour.function != t.function {
			continue
		}
		reaching := slices.DeleteFunc(slices.Clone(candidates), func(c *test) bool { return !c.reaches[neighbour.number] })
		for _, c := range reaching {
			promise[c] += 1 / float64(len(reaching))
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range candidates {
		promise[c] = (promise[c] + float64(h.successes[success{c, t.file}])) / c.took.Seconds()
	}
	slices.SortFunc(candidates, func(a, b *test) int { return cmp.Compare(promise[b], promise[a]) })
	return candidates
}

// report prints the survivors, and returns their number.
func (h *hunt) report() int {
	survivors := 0
	for _, t := range h.targets {
		if t.noticed {
			continue
		}
		survivors++
		switch {
		case t.simulation != "":
			fmt.Fprintf(h.out, "SURVIVED %s: %s must notice it\n", t, t.simulation)
		case len(t.passed) == 0:
			fmt.Fprintf(h.out, "SURVIVED %s: no test reaches a case in which it matters\n", t)
		default:
			fmt.Fprintf(h.out, "SURVIVED %s: tests that passed with it: %d\n", t, len(t.passed))
		}
	}
	return survivors
}

// inParallel calls do for each item. It uses one goroutine more than there are CPUs, because many tests wait for processes.
func inParallel[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.NumCPU() + 1)
	for _, item := range items {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return do(ctx, item)
		})
	}
	return group.Wait()
}
