package succession

import (
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
)

// This file finds the servers that would cure a slow link of the leader. Raft bears delays that keep all nodes in jeopardy.

// closerFactor is how many times as long as that of a near server the leader's probe takes, at least.
const closerFactor = 2

// IsCloser reports whether this standby reaches a majority, itself included, much sooner than its leader.
func (pr *Probes) IsCloser() bool {
	last, _, _ := pr.read()
	return last.closer && last.term == pr.Raft.CurrentTerm()
}

// isCloser compares the probes of one round, so a delay of all links or of this machine does not count.
func (r round) isCloser(leader string, others []election.Peer, voters int) bool {
	near := 1
	for _, o := range others {
		if p := r.paths[o.Name]; p.Client > 0 && !p.NoRaft && closerFactor*p.took < r.paths[leader].took {
			near++
		}
	}
	return near > voters/2
}

// closerServers returns none unless this leader is slow to reach a majority, and a node has turned to a standby. Each is closer to a
// majority than to this server, so a lasting delay cannot pass the role back.
func (h *Handover) closerServers(l Leadership) (closer []string) {
	if !l.Leading {
		return nil
	}
	others, voters := h.Transport.Others()
	prompt, isAsked := 1, false
	for _, o := range others {
		c, known := h.Transport.Contact(o.Name, l.Term)
		if !known || !c.Counts || time.Since(c.When) >= h.Pace.Lease() {
			continue
		}
		isAsked = isAsked || c.Reach.Asked
		if h.Transport.RoundTrip(o.Name) <= timing.SlowRoundTrip(h.Pace.Expiry()) {
			prompt++
		} else if c.Closer {
			closer = append(closer, o.Name)
		}
	}
	if !isAsked || prompt > voters/2 {
		return nil
	}
	return closer
}
