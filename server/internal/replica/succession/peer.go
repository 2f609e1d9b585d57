package succession

import (
	"time"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/storage"
)

// PeerStatus is one server of the log's configuration.
type PeerStatus struct {
	Name  string
	Voter bool
	Self  bool
	// Of the leader only: time since the peer's last answer (negative: none in
	// this term) and the index up to which its log is known to agree.
	LastContact time.Duration
	MatchIndex  uint64
	// Doubtful as in replica.Status, as far as this server has heard of the peer. Counts: its
	// acknowledgements count for this leader, as those of a doubtful server do that has
	// helped to win the term.
	Doubtful, Counts bool
	// Behind: the peer has answered, but has acknowledged no entry of this term since its start. A server also answers while its
	// writes hang or fail.
	Behind bool
	// Hung: the peer has reported that its writes take guard.HungAfter or longer.
	Hung bool
	// Applied is the last command that the peer's machine has applied, as of its last
	// answer, and Digest the machine's digest there.
	Applied, Digest uint64
	// Node: a node daemon is logged in on the peer's machine, or has ended without a logout.
	Node bool
	// SeenTerm and SeenIndex are replica.Config.Seen of the peer, unless Node is set.
	SeenTerm, SeenIndex uint64
	// Boot is replica.Config.Boot of the peer, as of its last answer.
	Boot election.Boot
	// Level and Release are those of the peer's program, as it has told this server last; 0 if it
	// has not since this one started.
	Level   uint32
	Release string
	// Start is the number of the start that the peer has shown with them.
	Start uint64
	// Dir and Space are the peer's data directory and its free space. The leader hears of them, and so does a
	// server that stands for election. A peer whose disk is full answers, but counts for no majority.
	Dir   string
	Space storage.Space
}

// MustCatchUp reports whether the leader cannot rely on a peer for a majority yet, although it may answer.
func (p PeerStatus) MustCatchUp() bool { return p.Behind || p.Hung || (p.Doubtful && !p.Counts) }
