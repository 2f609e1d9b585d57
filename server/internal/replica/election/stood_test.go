package election

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/replica/storage"
)

func TestStanding_stoodInVain(t *testing.T) {
	for name, c := range map[string]struct {
		vote    string
		endTerm uint64
		trusted bool
		want    bool
	}{
		"no entry of its term":   {"a", 6, true, true},
		"it has led":             {"a", 7, true, false},
		"it follows a later one": {"a", 8, true, false},
		"vote for another":       {"b", 6, true, false},
		"after a power failure":  {"a", 6, false, false},
	} {
		mark := Mark{Trusted: c.trusted, VoteTerm: 7, Vote: HashName([]byte(c.vote)), End: storage.Position{Term: c.endTerm, Index: 1}}
		if got := NewStanding(NoMark{}, mark, "", false, time.Now()).stoodInVain("a"); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}
