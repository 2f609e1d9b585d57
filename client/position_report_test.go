//go:build e2e

package client

import (
	"testing"
	"testing/synctest"

	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Containers of one host share its hardware.
func TestMachineSeen_HasNoHardwareOfAContainer(t *testing.T) {
	for _, container := range []bool{false, true} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			cfg := c.config("n1")
			cfg.Machine, cfg.Container = "serial", &container
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			defer n.Close()
			attach := n.core.Stream.Session.Attach()
			wantEqual(t, "without hardware", attach.GetMachine().GetHardware() == "", container)
		})
	}
}

func TestPosition_StaysUnknownUntilAnIndex(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, dir string) {
		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Replies: []*gulmv1.Reply{{}}}), nil)
		s.attach("term: 2 applied: 1", nil)
		wantEqual(t, "before an index", positionIn(dir), unknownPosition)
		s.accept("index: 5")
		wantEqual(t, "after it", positionIn(dir), [2]uint64{2, 5})

		s.attach("term: 2 applied: 1", nil)
		(*field[*logpos.Record](Internal().Machine(s.ls.node), "record")).Close()
		wantErr(t, s.receive("index: 6"), ErrClosed)
	})
}

func TestAttach_ForgetsWhatWasForAnotherMaster(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		const first, second = "term: 1 seen_index: 2 applied: 3", "term: 2 seen_index: 2 applied: 3"
		wantErr(t, s.hold(EX).Weaken(PR, nil), nil)
		s.attach("term: 1 seen_index: 2 applied: 2", nil)
		wantEqual(t, "has seen more before a reply", s.attach("term: 1 seen_index: 2 applied: 2", nil).GetSeenMore(), false)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
		s.attach(first, nil)
		wantEqual(t, "has seen more of the first master", s.attach(second, nil).GetSeenMore(), true)
		wantEqual(t, "has seen more of the second", s.attach(second, nil).GetSeenMore(), false)

		n := s.ls.node
		synctest.Wait()
		answers := field[[]*gulmv1.KernelLocks](Internal().Machine(n).Kernel(), "answers")
		*answers = []*gulmv1.KernelLocks{{}}
		s.attach(second, nil)
		wantEqual(t, "parts of an answer to the former stream", len(*answers), 0)
	})
}

func TestPrograms_NeedARunDirectory(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{}), ErrInvalid)
	})
}
