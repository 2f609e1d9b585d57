//go:build e2e

package console

import (
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestPicture: each situation is named in one sentence, also by a standby and without a master, and the waits lead
// from the causes to the requests.
func TestPicture(t *testing.T) {
	for _, s := range situations {
		if !proctest.Full() && s.name != "replay" {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			p := play(t, 10, s.story).answer("lk3", "")
			if got := p.Problems[0].Title; got != s.title {
				t.Errorf("it says %q, want %q", got, s.title)
			}
			if s.name != "trouble" {
				return
			}
			var causes []string
			for _, c := range p.Waits.Causes {
				causes = append(causes, c.Title)
			}
			if want := []string{"n3 failed, not fenced", "Journal of n2", "n7 holds it and runs"}; !slices.Equal(causes, want) {
				t.Errorf("causes %q, want %q", causes, want)
			}
			var incidents []string
			for _, x := range p.Incidents {
				if x.Node != "" {
					incidents = append(incidents, x.Title)
				}
			}
			slices.Sort(incidents)
			want := []string{
				"Lock server lk1 failed and is not back", "n2 failed; its journal is being replayed", "n3 failed and cannot be fenced", "n8 failed and is back",
			}
			if !slices.Equal(incidents, want) {
				t.Errorf("incidents %q, want %q", incidents, want)
			}
		})
	}
}
