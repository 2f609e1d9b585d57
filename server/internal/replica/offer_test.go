//go:build e2e

package replica

import (
	"errors"
	"testing"
	"time"

	"lock_gulmd/server/internal/replica/succession"
)

// Under load the slowest server is always behind, and it may be the only one that reaches a fence device.
func TestOfferLeadership_WaitsForAServerThatIsBehind(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.disks[p.b.name].stallOnce(50 * time.Millisecond)
		p.propose(p.a, "late")
		if _, err := p.a.r.succession.Handover.FindSuccessor(p.a.r.leadershipNow(), succession.BlockedWork, []string{p.c.name}); !errors.Is(err, succession.ErrBehind) {
			t.Fatalf("%s is not behind: %v", p.b.name, err)
		}
		must(t, p.a.r.OfferLeadership(t.Context(), p.b.name))
		if leader := p.leader(); leader != p.b {
			t.Errorf("%s leads", leader.name)
		}
	})
}
