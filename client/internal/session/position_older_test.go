package session

import (
	"testing"
	"testing/synctest"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// A server of release 0.3.0 judges the programs only with a heartbeat, and takes the positions of its own doubt for lost after the next one.
func TestPosition_StaysDuringADoubt(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, _ string) {
		session := streamSession{s.ls.node}
		s.hold(EX)
		synctest.Wait()
		wantErr(t, s.ls.node.WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Index: 9}), nil)
		told := func() [3]uint64 {
			m := session.Attach()
			return [3]uint64{m.GetAttach().GetSeenTerm(), m.GetVouch().GetLeft().GetTerm(), m.GetVouch().GetLeft().GetIndex()}
		}
		s.attach("term: 2 applied: 2 seen_index: 2 doubt: true", nil)
		wantEqual(t, "in doubt", told(), [3]uint64{1, 1, 9})
		wantErr(t, s.ls.node.WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Index: 10}), ErrUnavailable)
		s.attach("term: 2 applied: 2 seen_index: 2", nil)
		wantEqual(t, "after it", told(), [3]uint64{2, 2, 9})
	})
}
