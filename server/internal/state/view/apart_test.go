package view

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// pairsOf returns each pair of n members for which choose returns true.
func pairsOf(n int, choose func(a, b int) bool) (pairs [][2]uint32) {
	for a := 1; a <= n; a++ {
		for b := a + 1; b <= n; b++ {
			if choose(a, b) {
				pairs = append(pairs, [2]uint32{uint32(a), uint32(b)})
			}
		}
	}
	return pairs
}

func numbersTo(n int) (all []uint32) {
	for i := range n {
		all = append(all, uint32(i+1))
	}
	return all
}

func TestSeparate_Cases(t *testing.T) {
	all := func(int, int) bool { return true }
	for _, c := range []struct {
		name  string
		n     int
		apart func(a, b int) bool
		want  []uint32
		ok    bool
	}{
		{"whole network", 4, func(int, int) bool { return false }, nil, true},
		{"two members", 2, all, []uint32{2}, true},
		{"one cable of three", 3, func(a, b int) bool { return a == 1 && b == 2 }, []uint32{2}, true},
		{"first member alone", 4, func(a, _ int) bool { return a == 1 }, []uint32{1}, true},
		{"halves", 4, func(a, b int) bool { return a <= 2 && b > 2 }, []uint32{3, 4}, true},
		{"larger part", 5, func(a, b int) bool { return a <= 2 && b > 2 }, []uint32{1, 2}, true},
		{"no switch, three members", 3, all, nil, false},
		{"no switch, 64 members", 64, all, nil, false},
		{"halves of 64", 64, func(a, b int) bool { return a <= 32 && b > 32 }, numbersTo(64)[32:], true},
		{"too many members", 65, func(a, b int) bool { return a == 1 && b == 2 }, nil, false},
	} {
		got, ok := Separate(numbersTo(c.n), pairsOf(c.n, c.apart))
		if ok != c.ok || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v; want %v, %v", c.name, got, ok, c.want, c.ok)
		}
	}
}

// TestSeparate_BruteForce compares the group with the best of all groups.
func TestSeparate_BruteForce(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	none := 0
	for range 5000 {
		n := 1 + rng.IntN(9)
		share := rng.Float64()
		apart := pairsOf(n, func(int, int) bool { return rng.Float64() < share*share })
		best, size := 0, n+1
		for group := range 1 << n {
			connected := !slices.ContainsFunc(apart, func(p [2]uint32) bool { return group&(1<<(p[0]-1)) == 0 && group&(1<<(p[1]-1)) == 0 })
			if count := bits.OnesCount(uint(group)); connected && (count < size || count == size && group > best) {
				best, size = group, count
			}
		}
		var want []uint32
		for i := range n {
			if size <= n/2 && best&(1<<i) != 0 {
				want = append(want, uint32(i+1))
			}
		}
		if size > n/2 {
			none++
		}
		members := numbersTo(n)
		rng.Shuffle(n, func(i, j int) { members[i], members[j] = members[j], members[i] })
		if got, ok := Separate(members, apart); ok != (size <= n/2) || !slices.Equal(got, want) {
			t.Fatalf("%d members, apart %v: %v, %v; want %v", n, apart, got, ok, want)
		}
	}
	if proctest.FixedSeeds() && none < 100 {
		t.Errorf("the network was at fault only %d times", none)
	}
}

// mostConnected returns the size of the largest group among the present members that all reach each other.
// Such a group has any given member, or one that this member does not reach.
func mostConnected(apart *[64]uint64, present uint64, known map[uint64]int) int {
	if n, ok := known[present]; ok || present == 0 {
		return n
	}
	choice := present
	for i := range apart {
		if c := (apart[i] | 1<<i) & present; present&(1<<i) != 0 && bits.OnesCount64(c) < bits.OnesCount64(choice) {
			choice = c
		}
	}
	best := 0
	for i := range apart {
		if choice&(1<<i) != 0 {
			best = max(best, 1+mostConnected(apart, present&^(apart[i]|1<<i), known))
		}
	}
	known[present] = best
	return best
}

// TestSeparate_Bounded: in graphs of 64 members that need many steps the group is the smallest that is enough, and
// there is none if that is more than half.
func TestSeparate_Bounded(t *testing.T) {
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < proctest.Size[uint64](4, 20); seed++ {
		rng := rand.New(rand.NewPCG(seed, 2))
		share := []float64{0.03, 0.05, 0.08, 0.15}[seed%4]
		pairs := pairsOf(64, func(int, int) bool { return rng.Float64() < share })
		group, ok := Separate(numbersTo(64), pairs)
		var apart [64]uint64
		for _, p := range pairs {
			apart[p[0]-1] |= 1 << (p[1] - 1)
			apart[p[1]-1] |= 1 << (p[0] - 1)
			if ok && !slices.Contains(group, p[0]) && !slices.Contains(group, p[1]) {
				t.Errorf("seed %d: without %v, members %v still do not reach each other", seed, group, p)
			}
		}
		least := 64 - mostConnected(&apart, ^uint64(0), map[uint64]int{})
		if ok != (least <= 32) || ok && len(group) != least || !ok && group != nil {
			t.Errorf("seed %d: %v, %v; the smallest group has %d members", seed, group, ok, least)
		}
	}
}
