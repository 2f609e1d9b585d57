package statetest

import (
	"flag"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestCheck_SeedFixesCases(t *testing.T) {
	explicit := flag.Lookup("rapid.seed").Value.String() != "0"
	draw := func(seed uint64) (drawn []uint64) {
		CheckProperty(t, seed, 20, func(t *rapid.T) { drawn = append(drawn, rapid.Uint64().Draw(t, "n")) })
		return drawn
	}
	for _, seed := range []uint64{0, 7} {
		if a, b := draw(seed), draw(seed); !slices.Equal(a, b) {
			t.Errorf("seed %d gave %v, then %v", seed, a, b)
		}
	}
	if same := slices.Equal(draw(7), draw(1000)); same != explicit {
		t.Errorf("two seeds give the same cases: %v; -rapid.seed is set: %v", same, explicit)
	}
	t.Setenv("RAPID_SEED", "1000")
	if !slices.Equal(draw(7), draw(8)) {
		t.Error("the test's seed replaces the user's")
	}
}
