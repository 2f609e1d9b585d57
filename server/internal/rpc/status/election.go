package status

import (
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
)

// waitForServers names the lock servers that an election waits for, and those that have
// to catch up before they count, one sentence each.
func waitForServers(s replica.Status, now time.Time) (out []*gulmv1.Wait) {
	if len(s.Awaited) > 0 && !s.AwaitedUntil.IsZero() {
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindElectionDelayed, Names: s.Awaited, Time: max(s.AwaitedUntil.Sub(now), 0)}.Wait())
	}
	for _, p := range s.Peers {
		if p.Doubtful && p.LastContact < master.ContactLimit { // one that has fallen silent is down
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindCatchingUp, Server: p.Name}.Wait())
		}
	}
	return out
}
