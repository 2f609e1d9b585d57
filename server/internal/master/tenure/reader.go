package tenure

import (
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Source is what any lock server can read, with or without a term.
type Source interface {
	// View calls read while the state does not change. read must not call View or Servers.
	View(read func(*state.State))
	// Cluster returns the configuration in use.
	Cluster() *ccs.Config
	// Servers returns what the replicated log knows of the lock servers.
	Servers() replica.Status
}

// Reader answers common questions from a Source.
type Reader struct{ Source }

// Sessions returns the numbers of a node's sessions.
func (r Reader) Sessions(node string) (all []uint64) {
	r.View(func(s *state.State) {
		for x := range s.Members().SessionsOf(node) {
			all = append(all, x.Number)
		}
	})
	return all
}

// Node returns a node as the state has it, with its own list of attempts.
func (r Reader) Node(name string) (n member.Node, known bool) {
	r.View(func(s *state.State) {
		n, known = s.Members().Node(name)
		n.Fence.Attempts = slices.Clone(n.Fence.Attempts)
	})
	return n, known
}

// ServerContacts returns how long ago each server was heard of in this term; this
// server is heard of now.
func (r Reader) ServerContacts() map[string]time.Duration {
	ages := map[string]time.Duration{}
	for _, p := range r.Servers().Peers {
		switch {
		case p.Self:
			ages[p.Name] = 0
		case p.LastContact >= 0:
			ages[p.Name] = p.LastContact
		}
	}
	return ages
}

// IsVoter reports whether a node is a lock server that counts for the quorum.
func (r Reader) IsVoter(node string) bool {
	return slices.ContainsFunc(r.Servers().Peers, func(p replica.PeerStatus) bool { return p.Name == node && p.Voter })
}

// Follows reports whether another server has answered to the log of the present term lately.
func (r Reader) Follows(server string) bool {
	return slices.ContainsFunc(r.Servers().Peers, func(p replica.PeerStatus) bool {
		return p.Name == server && !p.Self && p.LastContact >= 0 && p.LastContact < ContactLimit
	})
}
