package gulmtest

import (
	"runtime/debug"
	"slices"
	"testing"
)

func TestDeal_eachCardBeforeAnyComesAgain(t *testing.T) {
	cards := []int{1, 2, 3, 4, 5, 6}
	deal := func(seed uint64) []int { return Deal((&Seed{N: seed}).Rand("deck"), cards, 14) }
	got := deal(1)
	if len(got) != 14 || !slices.Equal(got, deal(1)) || slices.Equal(got, deal(2)) {
		t.Fatalf("seed 1: %v, again %v; seed 2: %v", got, deal(1), deal(2))
	}
	for round := range slices.Chunk(got[:12], len(cards)) {
		if !slices.Equal(slices.Sorted(slices.Values(round)), cards) {
			t.Errorf("a round has %v", round)
		}
	}
}

func TestBuildArguments(t *testing.T) {
	info := &debug.BuildInfo{Path: "example.org/m/a/b.test", Main: debug.Module{Path: "example.org/m"}, Settings: []debug.BuildSetting{
		{Key: "-race", Value: "true"}, {Key: "-tags", Value: "e2e,nextlevel"}, {Key: "GOOS", Value: "linux"},
	}}
	for want, info := range map[string]*debug.BuildInfo{"-race -tags e2e,nextlevel ./a/b": info, "./...": {}} {
		if got := buildArguments(info); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
