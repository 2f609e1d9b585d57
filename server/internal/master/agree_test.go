package master

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/server/internal/replica"
)

// TestCompareStates: which server is right, as the states of all of them show.
func TestCompareStates(t *testing.T) {
	// This server had the digest 10*index at each index from 5 to 9.
	digestAt := func(index uint64) (uint64, bool) { return 10 * index, index >= 5 && index <= 9 }
	peer := func(name string, applied, digest uint64) replica.PeerStatus {
		return replica.PeerStatus{Name: name, Voter: true, Applied: applied, Digest: digest}
	}
	gone := peer("lk3", 9, 90)
	gone.LastContact = -time.Second
	learner := peer("lk4", 9, 1)
	learner.Voter = false

	for _, test := range []struct {
		name             string
		peers            []replica.PeerStatus
		agreed, outvoted bool
		text             string
	}{
		{"alone", nil, true, false, "state of lk1"},
		{"all the same, at other indexes", []replica.PeerStatus{peer("lk2", 8, 80), peer("lk3", 9, 90)}, true, false, "lk1, lk2, lk3"},
		{"one differs", []replica.PeerStatus{peer("lk2", 8, 80), peer("lk3", 9, 91)}, true, false, "differs from that of lk3"},
		{"both others differ, alike", []replica.PeerStatus{peer("lk2", 9, 91), peer("lk3", 9, 91)}, false, true, "lk2, lk3"},
		{"both others differ, at other indexes", []replica.PeerStatus{peer("lk2", 8, 81), peer("lk3", 9, 91)}, false, false, "lk2, lk3"},
		{"all three differ", []replica.PeerStatus{peer("lk2", 9, 91), peer("lk3", 9, 92)}, false, false, "lk2, lk3"},
		{"one differs, one is away", []replica.PeerStatus{peer("lk2", 9, 91), gone}, false, false, "lk3 must answer"},
		{"one the same, one is away", []replica.PeerStatus{peer("lk2", 9, 90), gone}, true, false, "lk3 must answer"},
		{"not as far yet", []replica.PeerStatus{peer("lk2", 6, 60), gone}, false, false, "lk2, lk3 must answer"},
		{"too old to compare", []replica.PeerStatus{peer("lk2", 4, 0), gone}, false, false, "lk2, lk3 must answer"},
		{"without a vote", []replica.PeerStatus{peer("lk2", 9, 90), gone, learner}, true, false, "state of lk1, lk2;"},
	} {
		self := replica.PeerStatus{Name: "lk1", Voter: true, Self: true}
		c := compareStates(append([]replica.PeerStatus{self}, test.peers...), 7, digestAt)
		if c.agreed() != test.agreed || c.outvoted != test.outvoted || !strings.Contains(c.disagreement().String(), test.text) {
			t.Errorf("%s: agreed %v, outvoted %v, %q", test.name, c.agreed(), c.outvoted, c.disagreement().String())
		}
	}
}
