package state_test

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

const (
	islands    = 3
	inhabiters = 3 // sessions of one island
)

// island is what happens in one lockspace, between sessions that use no other.
type island struct {
	*chooser
	number   int
	commands []state.Command
	// answered are the answers, in the order in which the island got them.
	answered answers
}

// newIsland is one whose sessions join nothing but its lockspace. The last one is under
// PolicyLease and has no journals, so that withdrawals and drops are common.
func newIsland(pick source, number int) *island {
	join := state.Request{Name: fmt.Appendf(nil, "gfs%d", number)}
	if number == islands-1 {
		join.Policy = retained.PolicyLease
		join.Lease = 10
	}
	isle := &island{chooser: &chooser{pick: pick, joins: []state.Request{join}}, number: number}
	for k := range inhabiters {
		isle.nodes = append(isle.nodes, fmt.Sprint("n", number, k))
	}
	return isle
}

func (isle *island) session(k int) uint64 { return uint64(2 + isle.number*inhabiters + k) }

func (isle *island) has(s lock.Session) bool {
	return uint64(s) >= isle.session(0) && uint64(s) < isle.session(inhabiters)
}

// archipelago is a state in which the sessions of all islands have joined, and one that stays
// keeps the lockspaces. All that follows is at one index, so that its order does not show there.
func archipelago(t *testing.T, isles []*island) *cluster {
	t.Helper()
	c := newCluster(t, state.Limits{})
	keeper := c.must(login("keeper", "boot1", 1)).Login.Number
	for _, isle := range isles {
		join := isle.joins[0]
		join.Op = state.OpJoin
		c.ask(keeper, join)
		for k, node := range isle.nodes {
			session := c.must(login(node, "boot1", 1)).Login.Number
			if session != isle.session(k) {
				t.Fatalf("session %d, want %d", session, isle.session(k))
			}
			c.ask(session, join)
		}
	}
	c.next++
	return c
}

// next picks what the island does next, nil for nothing this time.
func (isle *island) next(s *state.State) state.Command {
	if isle.pick(10) > 0 {
		b := isle.batch(s, isle.session(isle.pick(inhabiters)))
		// A request with a random operation may join another lockspace, where islands would meet.
		if r := b.Groups[0].Requests[0]; r.Op == state.OpJoin && !slices.Equal(r.Name, isle.joins[0].Name) {
			return nil
		}
		return b
	}

	cycles, _ := s.Locks().Deadlocks(1000, true)
	for i := range cycles {
		if d, ok := cycles[i].Denial(); ok && isle.has(d.Session) {
			return state.Deny{Term: s.Term(), Session: uint64(d.Session), Lock: d.ID, Reason: d.Reason, Since: d.Since, Cycle: d.Cycle}
		}
	}
	var found state.Command
	s.Locks().Watch(0, func(w lock.Watching) bool {
		if w.Timeout != 0 && isle.has(w.Session) {
			found = state.Deny{Term: s.Term(), Session: uint64(w.Session), Lock: w.ID, Since: w.Since, Reason: 5}
		}
		return found == nil || isle.pick(3) > 0
	})
	return found
}

// mixed plays the commands of the islands on one state, in some order between them.
func mixed(t *testing.T, pick source, isles []*island) *cluster {
	t.Helper()
	c := archipelago(t, isles)
	left := make([][]state.Command, len(isles))
	for i, isle := range isles {
		left[i] = isle.commands
		isle.answered = answers{}
	}
	for {
		from := slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return len(left[i]) == 0 })
		if len(from) == 0 {
			break
		}
		i := from[pick(len(from))]
		isles[i].answered.add(c.Apply(c.next, int64(c.next), left[i][0]))
		left[i] = left[i][1:]
	}
	if err := c.Check(); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestLaw_commute: what happens in lockspaces that share no session may come in any order
// between them. Answers and digest differ only in the numbers that count over the whole cluster:
// once each of those is replaced by that of the same grant, or arrival, in the other order, they
// are equal.
func TestLaw_commute(t *testing.T) {
	const seeds, each = 12, 250
	reached := map[string]int{}
	renamed := 0
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < uint64(seeds); seed++ {
		var isles []*island
		for i := range islands {
			isles = append(isles, newIsland(seeded(seed*10+uint64(i)), i))
		}
		for _, isle := range isles {
			alone := archipelago(t, isles)
			for len(isle.commands) < each {
				if c := isle.next(alone.State); c != nil {
					note(reached, c, alone.Apply(alone.next, int64(alone.next), c))
					isle.commands = append(isle.commands, c)
				}
			}
		}

		a := pictureOf(mixed(t, seeded(1000+seed), isles).State)
		var answered []answers
		for _, isle := range isles {
			answered = append(answered, isle.answered)
		}
		for order := range uint64(3) {
			b := pictureOf(mixed(t, seeded(2000+seed*10+order), isles).State)
			n, err := sameButForNumbers(&a, &b, answered, isles)
			if err != nil {
				t.Fatalf("seed %d, order %d: %v", seed, order, err)
			}
			renamed += n
		}
	}
	t.Logf("%d numbers, %v", renamed, reached)
	if proctest.FixedSeeds() && renamed < 1000 {
		t.Errorf("only %d numbers stand for others", renamed)
	}
	everyRequest(t, reached)
}

// sameButForNumbers compares two states, and what islands were answered on the way there. It
// returns how many numbers differ.
func sameButForNumbers(want, got *picture, answered []answers, isles []*island) (int, error) {
	// Entries stand in the order of their numbers, which is another one.
	bySpace := func(a, b retained.Entry) int {
		return cmp.Or(cmp.Compare(a.Lockspace, b.Lockspace), cmp.Compare(a.Number, b.Number))
	}
	slices.SortFunc(want.Image.Retained, bySpace)
	slices.SortFunc(got.Image.Retained, bySpace)
	happenedIn := func(a, b state.Event) int { return cmp.Compare(a.Lockspace, b.Lockspace) }
	slices.SortStableFunc(want.Image.Events, happenedIn)
	slices.SortStableFunc(got.Image.Events, happenedIn)

	differ := 0
	names := map[label]renaming{}
	for _, kind := range []label{tokens, orders, arrivals, entries} {
		r := renaming{}
		names[kind] = r
		for i := range isles {
			if err := r.learn(&isles[i].answered, &answered[i], kind); err != nil {
				return 0, fmt.Errorf("island %d, answers: %w", i, err)
			}
		}
		if err := r.learn(got, want, kind); err != nil {
			return 0, err
		}
		if !r.oneToOne() {
			return 0, fmt.Errorf("two numbers of kind %d have become one", kind)
		}
		for from, to := range r {
			if from != to {
				differ++
			}
		}
		r.apply(got, kind)
	}

	for i, isle := range isles {
		names[tokens].apply(&isle.answered, tokens)
		names[entries].apply(&isle.answered, entries)
		isle.answered.Watched = answered[i].Watched // of the whole table
		if !reflect.DeepEqual(answered[i], isle.answered) {
			return 0, fmt.Errorf("island %d is answered otherwise: %s", i, gocmp.Diff(answered[i], isle.answered))
		}
	}
	byNumber := func(a, b retained.Entry) int { return cmp.Compare(a.Number, b.Number) }
	slices.SortFunc(want.Image.Retained, byNumber)
	slices.SortFunc(got.Image.Retained, byNumber)
	return differ, got.sameAs(want)
}
