package tenure

import (
	"testing"

	"lock_gulmd/server/internal/replica"
)

// TestQuorumWithout_doubtfulServer: a doubtful server counts only for the master that it has elected.
func TestQuorumWithout_doubtfulServer(t *testing.T) {
	for _, counts := range []bool{false, true} {
		s := replica.Status{Peers: []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true},
			{Name: "lk2", Voter: true, Doubtful: true, Counts: counts},
			{Name: "lk3", Voter: true, LastContact: -1},
		}}
		if got := QuorumWithout(s, "lk3", nil, ContactLimit); got != counts {
			t.Errorf("acknowledgements count: %v, quorum without lk3: %v", counts, got)
		}
	}
}

func TestQuorumWithout_serverThatAnswersButStoresNothing(t *testing.T) {
	for _, behind := range []bool{false, true} {
		s := replica.Status{Peers: []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true},
			{Name: "lk2", Voter: true, Counts: true, Behind: behind},
			{Name: "lk3", Voter: true, Counts: true},
		}}
		if got := QuorumWithout(s, "lk3", nil, ContactLimit); got == behind {
			t.Errorf("lk2 is behind: %v, quorum without lk3: %v", behind, got)
		}
	}
}
