package election

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestVerify_OldAnswersDoNotCount: an answer that was on its way before the
// question proves nothing about now, however late it is read. raft itself takes
// it, and a master that was paused would tell a node that it is safe.
func TestVerify_OldAnswersDoNotCount(t *testing.T) {
	tr := &followers{}
	counted := answerNote{Counts: true}
	peers := []Peer{{Name: "b"}, {Name: "c"}}
	asked := time.Now()
	before, after := asked.Add(-time.Minute), asked.Add(time.Millisecond)
	accept := &raft.AppendEntriesResponse{Term: 7, Success: true}
	count := func(want int, what string) {
		t.Helper()
		if got := tr.AskedSince(peers, 7, asked); got != want {
			t.Errorf("%s: %d of 2 confirm, want %d", what, got, want)
		}
	}
	count(0, "no follower was asked")
	_ = tr.record("b", &raft.AppendEntriesRequest{Term: 7}, accept, counted, before)
	count(0, "an answer to an old request")
	_ = tr.record("b", &raft.AppendEntriesRequest{Term: 7}, accept, counted, after)
	count(1, "an answer to a new request")
	_ = tr.record("b", &raft.AppendEntriesRequest{Term: 7}, accept, counted, before)
	count(1, "an old one that comes later")
	_ = tr.record("c", &raft.AppendEntriesRequest{Term: 6}, &raft.AppendEntriesResponse{Term: 6, Success: true}, counted, after)
	count(1, "an answer in an earlier term")
	_ = tr.record("c", &raft.AppendEntriesRequest{Term: 7}, &raft.AppendEntriesResponse{Term: 8}, counted, after)
	count(1, "a refusal by a newer term")
	_ = tr.record("c", &raft.AppendEntriesRequest{Term: 7}, accept, counted, asked)
	count(2, "an answer to a request begun in the same moment")
}
