package status

import (
	"fmt"
	"strings"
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
		text := fmt.Sprintf("an answer of lock server %s, for another %v: its vote is missing, and the disks of the others may have forgotten locks; after that a master is elected without it",
			strings.Join(s.Awaited, ", "), max(s.AwaitedUntil.Sub(now), 0).Round(time.Second))
		out = append(out, diagnosis.KindElectionDelayed.Wait(text, 0))
	}
	for _, p := range s.Peers {
		if p.Doubtful && p.LastContact < master.ContactLimit { // one that has fallen silent is down
			text := fmt.Sprintf("lock server %s to catch up: its disk may have lost log entries", p.Name)
			out = append(out, serverWait(diagnosis.KindCatchingUp, p.Name, text))
		}
	}
	return out
}
