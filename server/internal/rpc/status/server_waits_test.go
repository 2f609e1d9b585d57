package status

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
)

// TestStalls: each state is reported if it lasts, and not while its number moves.
func TestStalls(t *testing.T) {
	const limit = 100
	for _, test := range []struct {
		kind diagnosis.Kind
		// look returns a status and a log size, after so many steps of progress.
		look func(steps uint64) (replica.Status, uint64)
	}{
		{diagnosis.KindCommitStalled, func(steps uint64) (replica.Status, uint64) {
			return replica.Status{Leading: true, InFlight: 3, AppliedIndex: steps}, 0
		}},
		{diagnosis.KindLagging, func(steps uint64) (replica.Status, uint64) {
			return replica.Status{Leading: true, CommitIndex: 5000, Peers: []replica.PeerStatus{{Name: "lk2", Voter: true, MatchIndex: steps}}}, 0
		}},
		{diagnosis.KindLogSize, func(steps uint64) (replica.Status, uint64) { return replica.Status{}, limit + steps%2 }},
	} {
		synctest.Test(t, func(t *testing.T) {
			var h waitHistory
			kinds := func(steps uint64) (all []diagnosis.Kind) {
				s, size := test.look(steps)
				for _, w := range h.stalls(s, size, limit) {
					all = append(all, diagnosis.Kind(w.GetKind()))
				}
				return all
			}
			for steps := range uint64(100) {
				time.Sleep(watchPeriod)
				if got := kinds(steps); got != nil {
					t.Fatalf("with progress: %v", got)
				}
			}
			time.Sleep(oversizeLimit)
			if got := kinds(99); !slices.Equal(got, []diagnosis.Kind{test.kind}) {
				t.Errorf("without progress: %v, want %s", got, test.kind)
			}
			if got := kinds(100); got != nil {
				t.Errorf("after progress: %v", got)
			}
		})
	}
}

// TestRejections: only limits count, and only for a while.
func TestRejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r rejections
		r.noteStreamEnd("n1", gulmerr.ErrNotMaster)
		if got := r.waits("lk1"); got != nil {
			t.Errorf("without a limit: %v", got)
		}
		r.noteStreamEnd("n2", gulmerr.ErrLimit)
		r.noteConnection()
		if got := r.waits("lk1"); len(got) != 2 || got[0].GetServer() != "lk1" || got[1].GetNode() != "n2" {
			t.Errorf("after two rejections: %v", got)
		}
		time.Sleep(rejectionTime)
		if got := r.waits("lk1"); got != nil {
			t.Errorf("later: %v", got)
		}
	})
}
