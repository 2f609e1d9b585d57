package voters

import (
	"slices"
	"testing"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
)

// A server with a full disk answers and may have all entries, but the others cannot commit with it.
func TestFullDisk_IsNoRedundancy(t *testing.T) {
	for level, counts := range map[replica.SpaceLevel]bool{replica.SpaceUnknown: true, replica.SpaceLow: true, replica.SpaceFull: false} {
		peers := []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true},
			{Name: "lk2", Voter: true, Space: replica.Space{Level: level}},
			{Name: "lk3", Voter: true},
		}
		l := lineup{self: "lk1", peers: peers}
		for what, got := range map[string]bool{
			"a quorum without lk3": tenure.QuorumWithout(replica.Status{Peers: peers}, "lk3", nil, tenure.ContactLimit),
			"lk3 may be removed":   l.checkWithout("lk3") == nil,
			"lk2 is not named":     !slices.Contains(l.catchingUp(0), "lk2"),
		} {
			if got != counts {
				t.Errorf("level %d: %s: %v", level, what, got)
			}
		}
	}
}
