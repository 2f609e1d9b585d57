package route

import (
	"slices"
	"testing"
)

func TestSilentServers(t *testing.T) {
	got := silentServers([]string{"lk1-b:40040"})
	if got.GetNumber() != 0 || got.GetIncarnation() != 0 || !slices.Equal(got.GetAddresses(), []string{"lk1-b:40040"}) {
		t.Errorf("got %v", got)
	}
}
