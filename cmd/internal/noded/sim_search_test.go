package noded

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

var shrinks = flag.Bool("shrink", true, "shrink a schedule of TestSimulation_anySteps that fails")

// TestSimulation_anySteps draws a cluster and steps from one deck. The checks are listed in server/gulmtest/DESIGN.md.
func TestSimulation_anySteps(t *testing.T) {
	campaign, pairs := gulmtest.NewCampaign(t), &gulmtest.Sometimes{}
	if *schedules >= 200 { // a few schedules do not deal every card
		campaign.Expect("entries lost", "fenced by the servers", "locks of a dead machine moved", "slot taken", "script granted", "leader seen",
			"SIGKILL", "signal of the guard", "reset by the watchdog", "defect left", "holder told", "spare server stopped", "job with a free lock",
			"step on a cue", "repair on a cue", "deadlock broken", "nodes watched", "watchdog suspended", "cluster grown")
		for _, c := range deck {
			campaign.Expect(c.what)
		}
	}
	for seed := range campaign.Seeds(*schedules) {
		s := drawSchedule(seed)
		taken, faults := s.run(t, campaign)
		countPairs(pairs, taken)
		if len(faults) > 0 {
			s.report(t, faults)
		}
	}
	if !t.Failed() {
		t.Logf("pairs: %v", pairs) // for deploy/ci/search
	}
}

// countPairs counts each pair of different kinds once.
func countPairs(pairs *gulmtest.Sometimes, kinds []string) {
	kinds = slices.Compact(slices.Sorted(slices.Values(kinds)))
	for i, a := range kinds {
		for _, b := range kinds[:i] {
			pairs.Hit(a + " + " + b)
		}
	}
}

// TestSimulation_finds the faults that it is there to find.
func TestSimulation_finds(t *testing.T) {
	proctest.Long(t)
	const tries = 400
	for _, f := range []fault{connectionEnd, daemonFirst, timeNamespace} {
		t.Run(string(f), func(t *testing.T) {
			for n := range uint64(tries) {
				s := drawSchedule(&gulmtest.Seed{N: n})
				if s.layout.planted = f; s.layout.lockServers > 1 { // they cost more
					continue
				}
				if _, faults := s.run(t, &gulmtest.Campaign{}); len(faults) > 0 {
					t.Logf("found with seed %d: %s", n, faults[0])
					return
				}
			}
			t.Errorf("not found with %d seeds", tries)
		})
	}
}

// run plays a schedule, and returns the kinds of step that it has taken and the faults that it has found.
func (s schedule) run(t *testing.T, campaign *gulmtest.Campaign) (taken, faults []string) {
	synctest.Test(t, func(t *testing.T) {
		found := &gulmtest.Recorder{TB: t}
		defer func() {
			if r := recover(); r != nil && r != found {
				panic(r)
			}
			faults = found.Errors
		}()
		w := newRoom(newSimulation(found, &gulmtest.Seed{N: s.seed, Campaign: campaign}, proctest.MemoryDir(t), s.layout.planted), s.layout)
		w.play(s.steps)
		taken = w.taken
	})
	return taken, faults
}

// report fails the test with a short schedule that has the same kind of fault.
func (s schedule) report(t *testing.T, faults []string) {
	numbers := regexp.MustCompile(`\S*\d\S*`)
	kind := func(faults []string) string {
		first, _, _ := strings.Cut(strings.Join(faults, "\n"), "\n")
		return numbers.ReplaceAllString(first, "")
	}
	if *shrinks && !*simLog {
		t.Logf("shrinking seed %d: %s", s.seed, faults[0]) // in case the time runs out
		s = shrink(s, func(shorter schedule) bool {
			_, again := shorter.run(t, &gulmtest.Campaign{})
			return kind(again) == kind(faults)
		})
	}
	t.Errorf("%s\nthe schedule, for fixedSchedules:\n%v", strings.Join(faults, "\n"), s)
}

func TestExcuse_coversOneMachineUntilTheClusterIsWell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		campaign := &gulmtest.Campaign{}
		w := newRoom(newSimulation(t, &gulmtest.Seed{Campaign: campaign}, proctest.MemoryDir(t), ""), layout{lockServers: 1})
		defer w.close()
		before := time.Now()
		time.Sleep(time.Second)
		w.excuse("n1", "isolated")
		w.endExcuses(before)
		if !w.isExcused("n1", needlessFence) || w.isExcused("n2", needlessFence) || w.isExcused("n1", secondWriter) {
			t.Errorf("it must cover only a fence of n1: %v", w.excused.open)
		}
		repair := w.damage(&defect{at: []string{"n1"}, undo: func() {}})
		if w.endExcuses(time.Now()); !w.isExcused("n1", needlessFence) {
			t.Error("it has ended beside a defect")
		}
		repair()
		if w.endExcuses(time.Now()); w.isExcused("n1", needlessFence) {
			t.Error("it has not ended")
		}
		if n := campaign.Sometimes.Count("excused needless fence: isolated"); n != 1 {
			t.Errorf("it is counted %d times", n)
		}
	})
}

func TestSimulation_seedFixesTheSchedule(t *testing.T) {
	draw := func(seed uint64) string {
		s := drawSchedule(&gulmtest.Seed{N: seed})
		return fmt.Sprint(s.layout, s.steps)
	}
	if first, again, other := draw(1), draw(1), draw(2); again != first || other == first {
		t.Errorf("seed 1 gives %s and %s, seed 2 gives %s", first, again, other)
	}
}

func TestShrink_KeepsOnlyWhatTheFaultNeeds(t *testing.T) {
	s := schedule{seed: 7, layout: layout{lockServers: 3, recipe: "slots", withSpare: true}}
	for _, c := range deck {
		s.steps = append(s.steps, step{what: c.what, lost: true, pause: time.Second})
	}
	got := shrink(s, func(s schedule) bool {
		return strings.Contains(s.String(), "orphan") && strings.Contains(s.String(), `"blackout"`)
	})
	const want = `schedule{7, layout{lockServers: 3}, []step{
	{what: "orphan", pause: 1000 * ms},
	{what: "blackout", pause: 1000 * ms},
}}`
	if got.String() != want {
		t.Errorf("shrunk to %v", got)
	}
}
