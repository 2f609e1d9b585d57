package status

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica"
)

func TestSteadiness_BeginsAgainAtAQuickRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h steadiness
		look := func(start uint64) time.Time {
			h.note(replica.Status{Leading: true, Peers: []replica.PeerStatus{{Name: "lk2", Start: 7}, {Name: "lk3", Start: start}}}, nil)
			time.Sleep(time.Second)
			return time.Now()
		}
		before := look(1)
		after := look(2)
		look(2)
		if h.covers("lk3", before) {
			t.Error("a failed connection from before the restart is blamed on the network")
		}
		if !h.covers("lk3", after) || !h.covers("lk2", before) {
			t.Error("a failed connection to a server that has been running ever since is not shown")
		}
	})
}
