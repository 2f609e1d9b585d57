package election

import (
	"testing"

	"github.com/hashicorp/raft"
)

// TestAhead_NewDiskGetsEverything: what the old disk of a follower had does not count for the new one.
func TestAhead_NewDiskGetsEverything(t *testing.T) {
	has := uint64(0) // on the follower's disk
	a := &ahead{
		committed: func() uint64 { return 0 },
		send: func(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
			if resp.Term, resp.Success = args.Term, args.PrevLogEntry <= has; resp.Success {
				has = args.PrevLogEntry + uint64(len(args.Entries))
			}
			return nil
		},
	}
	ask := func(prev uint64, entries ...*raft.Log) bool {
		var resp raft.AppendEntriesResponse
		if err := a.append("b", "b", &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: prev, Entries: entries}, &resp); err != nil {
			t.Fatal(err)
		}
		return resp.Success
	}
	first, second := &raft.Log{Index: 1, Term: 1}, &raft.Log{Index: 2, Term: 1}

	if !ask(0, first, second) || has != 2 {
		t.Fatalf("the follower has %d entries, want 2", has)
	}
	has = 0
	if ask(2) {
		t.Fatal("an empty disk continues the log")
	}
	if !ask(0, first, second) || has != 2 {
		t.Errorf("the new disk has %d entries, want 2", has)
	}
}
