package voters

import (
	"slices"
	"testing"

	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

func TestCatchingUp_NamesOnlyServersThatAreToStay(t *testing.T) {
	l := lineup{
		self: "lk1", away: []string{"logged out"},
		peers: []replica.PeerStatus{{Name: "lk1", Voter: true, Self: true}, {Name: "logged out", Voter: true}, {Name: "no vote"}},
		disks: state.Disks{Admitted: []state.Disk{{Server: "admitted"}}, Replacements: []state.Replacement{{Disk: state.Disk{Server: "let in"}}}},
	}
	for _, staying := range [][]string{{"logged out", "no vote", "admitted", "let in"}, nil} {
		l.servers = append([]string{"lk1"}, staying...)
		if got := l.catchingUp(0); !slices.Equal(got, staying) {
			t.Errorf("%q, want %q", got, staying)
		}
	}
}
