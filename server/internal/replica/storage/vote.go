package storage

import "github.com/hashicorp/raft"

// StoreVote writes the candidate before the term of the vote. If the process ends in between, only the vote of a past
// term has changed, which no candidate can ask for any more.
func StoreVote(s raft.StableStore, term uint64, candidate []byte) error {
	if err := s.Set([]byte(VoteKey), candidate); err != nil {
		return err
	}
	return s.SetUint64([]byte(VoteTermKey), term)
}

// OrderedVotes swaps raft's two writes of a vote. raft writes the term first: a crash in between would turn the previous
// vote into one of the new term, which raft repeats to that candidate without comparing the logs.
type OrderedVotes struct {
	raft.StableStore
	term uint64 // of the vote whose candidate comes with raft's next call; only raft's main goroutine votes
}

// SetUint64 implements raft.StableStore.
func (s *OrderedVotes) SetUint64(key []byte, val uint64) error {
	if string(key) != VoteTermKey {
		return s.StableStore.SetUint64(key, val)
	}
	s.term = val
	return nil
}

// Set implements raft.StableStore.
func (s *OrderedVotes) Set(key, val []byte) error {
	if string(key) != VoteKey {
		return s.StableStore.Set(key, val)
	}
	return StoreVote(s.StableStore, s.term, val)
}

// TermKey is the key under which raft keeps its term; it panics when that
// cannot be written.
const TermKey = "CurrentTerm"

// The other keys of raft's beside raftTermKey.
const (
	VoteTermKey = "LastVoteTerm"
	VoteKey     = "LastVoteCand"
)
