package arrival

import (
	"testing"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state/member"
)

// The first term on the stored data of an older release cannot put the boot into the log.
func TestFindBoot_CountsWithoutARecordInTheState(t *testing.T) {
	onDesk(t, func(r *rig, _ rigtest.LockServers) {
		r.Settings.TrustReboot = true
		r.Login("n1", func(req *member.LoginRequest) { req.Hardware = "uuid=1 kind=virtual mac=2" })
		s := r.State()
		for firstTerm, want := range map[uint64]bool{s.Term(): false, s.Term() + 1: true} {
			self := replica.PeerStatus{Self: true}
			self.Boot.FirstTerm = firstTerm
			r.Want("the cluster has booted", r.FindBoot(s, []replica.PeerStatus{self}), want)
			r.Want("the reboot of a virtual machine is proof", r.WhyNoProofFor(s, "n1") == "", want)
		}
		r.Want("the record", s.ClusterBoot().Term, uint64(0))
	})
}
