package replica

import "github.com/hashicorp/raft"

// storeVote writes the candidate before the term of the vote. If the process ends in between, only the vote of a past
// term has changed, which no candidate can ask for any more.
func storeVote(s raft.StableStore, term uint64, candidate []byte) error {
	if err := s.Set([]byte(raftVoteKey), candidate); err != nil {
		return err
	}
	return s.SetUint64([]byte(raftVoteTermKey), term)
}

// orderedVotes swaps raft's two writes of a vote. raft writes the term first: a crash in between would turn the previous
// vote into one of the new term, which raft repeats to that candidate without comparing the logs.
type orderedVotes struct {
	raft.StableStore
	term uint64 // of the vote whose candidate comes with raft's next call; only raft's main goroutine votes
}

// SetUint64 implements raft.StableStore.
func (s *orderedVotes) SetUint64(key []byte, val uint64) error {
	if string(key) != raftVoteTermKey {
		return s.StableStore.SetUint64(key, val)
	}
	s.term = val
	return nil
}

// Set implements raft.StableStore.
func (s *orderedVotes) Set(key, val []byte) error {
	if string(key) != raftVoteKey {
		return s.StableStore.Set(key, val)
	}
	return storeVote(s.StableStore, s.term, val)
}
