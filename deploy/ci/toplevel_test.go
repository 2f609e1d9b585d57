package ci

import (
	"slices"
	"strings"
	"testing"
)

// TestLayers_FixedTopLevel: the owner has fixed the top-level directories, and every package needs a row in layers.
func TestLayers_FixedTopLevel(t *testing.T) {
	fixed := []string{"server", "client", "fence", "ccs", "proto", "cmd", "deploy"}
	for _, r := range layers {
		if top, _, _ := strings.Cut(r.pattern, "/"); !slices.Contains(fixed, top) {
			t.Errorf("%s is outside the top-level directories %v", r.pattern, fixed)
		}
	}
}
