package election

import (
	"errors"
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

func TestAhead_SendsOnlyTheNextCommandsOfItsTerm(t *testing.T) {
	for _, test := range []struct {
		next raft.Log
		sent int
	}{
		{raft.Log{Index: 2, Term: 5}, 2},
		{raft.Log{Index: 2, Term: 6}, 1},
		{raft.Log{Index: 3, Term: 5}, 1},
		{raft.Log{Index: 2, Term: 5, Type: raft.LogNoop}, 1},
	} {
		sent, first := 0, []*raft.Log{{Index: 1, Term: 5}}
		a := &ahead{committed: func() uint64 { return 0 }, crew: newCrew(t.Context().Done())}
		a.send = func(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
			sent, resp.Term, resp.Success = sent+1, args.Term, true
			return nil
		}
		must(t, a.append("b", "b", &raft.AppendEntriesRequest{Term: 5, Entries: first}, new(raft.AppendEntriesResponse)))
		a.write(first)
		a.write([]*raft.Log{&test.next})
		if a.close(); sent != test.sent {
			t.Errorf("%+v: %d requests", test.next, sent)
		}
	}
}

func TestAhead_RepeatsOnlyAnAcknowledgementOfTheSameEntry(t *testing.T) {
	for _, test := range []struct {
		success     bool // of the first request, for entry 1 in term 5
		err         error
		term, index uint64 // of the second
		sent        int
	}{
		{true, nil, 5, 1, 1}, {true, nil, 5, 2, 2}, {true, nil, 6, 1, 2}, {true, nil, 4, 1, 2}, {false, nil, 5, 1, 2}, {true, errOldStart, 5, 1, 2},
	} {
		sent := 0
		a := &ahead{send: func(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
			sent, resp.Term, resp.Success = sent+1, args.Term, test.success
			return test.err
		}}
		for _, l := range []*raft.Log{{Index: 1, Term: 5}, {Index: test.index, Term: test.term}} {
			if err := a.append("b", "b", &raft.AppendEntriesRequest{Term: l.Term, Entries: []*raft.Log{l}}, new(raft.AppendEntriesResponse)); !errors.Is(err, test.err) {
				t.Errorf("%+v: %v", test, err)
			}
		}
		if sent != test.sent {
			t.Errorf("%+v: %d requests", test, sent)
		}
	}
}
