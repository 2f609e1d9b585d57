package pinning_test

import (
	"cmp"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// bounded returns a rule with three servers, and bounds that are enough for every counterexample.
func bounded(r rule) *rule {
	r.servers, r.entries, r.terms = maxServers, 4, 2
	r.change = cmp.Or(r.change, paused)
	return &r
}

func TestRule_NoWatchdogOfAnExposedMachineCounts(t *testing.T) {
	proctest.Long(t)
	bounds := []rule{{entries: 4, terms: 2}, {entries: 5, terms: 2}, {entries: 4, terms: 3}}
	for _, r := range bounds {
		r.servers, r.change = maxServers, paused
		story, worlds := r.counterexample()
		if story != nil {
			t.Errorf("S2 is broken: %v", story)
		}
		t.Logf("%d entries, %d terms: %d worlds", r.entries, r.terms, worlds)
	}
}

// A rule for pauses alone does keep a lost pause from mattering. TestRule_NeedsEachPart has what it misses.
func TestRule_WaitingForAllServersCoversAPause(t *testing.T) {
	proctest.Long(t)
	if story, _ := bounded(rule{pausesOnly: true}).counterexample(); story != nil {
		t.Errorf("S2 is broken: %v", story)
	}
}

// The rule is of no use unless a watchdog counts after a loss, and a pinned machine can get rid of it.
func TestRule_Reaches(t *testing.T) {
	proctest.Long(t)
	r := bounded(rule{})
	for name, goal := range map[string]func(*world) bool{
		"a proof after a loss": func(w *world) bool {
			_, proves := r.provesFor(w)
			return proves && w.logs[0].entries[0].pin == unpinned && w.bad[0]
		},
		"a pause": func(w *world) bool {
			return w.exposed && w.logs[0].entries[0].pin == counts && w.logs[0].state().dog == paused
		},
	} {
		if story, _ := r.search(goal); story == nil {
			t.Errorf("%s is impossible", name)
		}
	}
}

func TestRule_NeedsEachPart(t *testing.T) {
	proctest.Long(t)
	single := bounded(rule{})
	single.servers = 1
	for name, c := range map[string]struct {
		rule *rule
		want string
	}{
		"only pauses wait for every server":   {bounded(rule{pausesOnly: true, change: loggedOut}), "logout"},
		"a pause is accepted":                 {bounded(rule{change: paused, allowsChange: true}), "pause"},
		"a logout is accepted":                {bounded(rule{change: loggedOut, allowsChange: true}), "logout"},
		"a voided promise is accepted":        {bounded(rule{change: voided, allowsChange: true}), "void"},
		"the idle mode is accepted":           {bounded(rule{change: idle, allowsChange: true}), "idle mode"},
		"a longer timeout is accepted":        {bounded(rule{change: longerTimeout, allowsChange: true}), "longer timeout"},
		"a longer expiry time is accepted":    {bounded(rule{change: longerExpiry, allowsChange: true}), "longer expiry"},
		"a join without a watchdog":           {bounded(rule{joinsUncovered: true}), "join"},
		"a removed node loses its pin":        {bounded(rule{forgetsPin: true}), "removal"},
		"a marked pin does not bind":          {bounded(rule{markedIsFree: true}), "mark"},
		"a pin counts before all have it":     {bounded(rule{countsAtOnce: true}), "count"},
		"a pin is dropped before all know":    {bounded(rule{dropsAtOnce: true}), "drop"},
		"an earlier master's mark is settled": {bounded(rule{anyTerm: true}), "election"},
		"a pin counts with two bad disks":     {bounded(rule{twoBadDisks: true}), "loss"},
		"a pin counts with a single server":   {single, "loss"},
	} {
		t.Run(name, func(t *testing.T) {
			story, _ := c.rule.counterexample()
			if text := strings.Join(story, ", "); !strings.Contains(text, c.want) {
				t.Errorf("the counterexample is %q, want one with %q", text, c.want)
			}
			t.Log(story)
		})
	}
}
