package election

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// answers records an answer of follower b in term 7 to a request that ends at an index.
func (f *followers) answers(index uint64, success bool, n answerNote) error {
	return f.record("b", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: index}, &raft.AppendEntriesResponse{Term: 7, Success: success}, n, time.Now())
}

func TestFollowers_NothingCarriesOverToTheNextTerm(t *testing.T) {
	f := &followers{}
	expect := func(term uint64, want bool) {
		t.Helper()
		if _, known := f.Contact("b", term); known != want || f.IsSettled(term) != want {
			t.Errorf("term %d: known %v, settled %v", term, known, f.IsSettled(term))
		}
	}
	must(t, f.answers(5, true, answerNote{Counts: true}))
	f.Settle(7)
	expect(7, true)
	expect(8, false)
	f.enter(8)
	f.Settle(7)
	expect(8, false)
}

func TestFollowers_ShownLogIsTheFirstOfTheTerm(t *testing.T) {
	f := &followers{}
	for i, term := range []uint64{6, 7, 7} {
		must(t, f.answers(0, true, answerNote{Term: term, End: storage.Position{Index: uint64(i)}}))
	}
	if c, _ := f.Contact("b", 7); c.Shown.Index != 1 {
		t.Errorf("shown: %+v", c.Shown)
	}
}

func TestFollowers_DoubtfulOneNeedsAllItsEntriesAgain(t *testing.T) {
	for _, test := range []struct{ acknowledged, committed uint64 }{{9, 5}, {5, 9}} {
		f, before, after := &followers{}, answerNote{Start: 1, Trusted: true}, answerNote{Start: 2}
		must(t, errors.Join(f.answers(test.acknowledged, true, before), f.answers(9, false, after), f.answers(8, true, after)))
		if err := f.answers(9, true, before); !errors.Is(err, errOldStart) {
			t.Errorf("a late answer of the earlier start: %v", err)
		}
		if f.hasReached("b", 7, 2, test.committed) || f.AskedSince(otherTwo, 7, time.Time{}) > 0 {
			t.Errorf("%+v: it has caught up at entry 8, or confirms the leader", test)
		}
		must(t, f.answers(9, true, after))
		if !f.hasReached("b", 7, 2, test.committed) || f.hasReached("b", 7, 1, test.committed) {
			t.Errorf("%+v: only the second start has caught up at entry 9", test)
		}
	}
}

func TestFollowers_CurrentNeedsAnEntryOfTheTerm(t *testing.T) {
	f, trusted, restarted := &followers{}, answerNote{Start: 1, Trusted: true}, answerNote{Start: 2, Trusted: true}
	entry := func(term uint64) raft.AppendEntriesRequest {
		return raft.AppendEntriesRequest{PrevLogEntry: 4, PrevLogTerm: 6, Entries: []*raft.Log{{Index: 5, Term: term}}}
	}
	for _, step := range []struct {
		what             string
		request          raft.AppendEntriesRequest
		note             answerNote
		success, current bool
	}{
		{what: "heartbeat", note: trusted, success: true},
		{what: "older entry", request: entry(6), note: trusted, success: true},
		{what: "failed write", request: entry(7), note: trusted},
		{what: "entry of the term", request: entry(7), note: trusted, success: true, current: true},
		{what: "later heartbeat", note: trusted, success: true, current: true},
		{what: "restart", note: restarted, success: true},
		{what: "it has kept the entry", request: raft.AppendEntriesRequest{PrevLogEntry: 5, PrevLogTerm: 7}, note: restarted, success: true, current: true},
	} {
		step.request.Term = 7
		must(t, f.record("b", &step.request, &raft.AppendEntriesResponse{Term: 7, Success: step.success}, step.note, time.Now()))
		if c, _ := f.Contact("b", 7); c.Current != step.current {
			t.Errorf("%s: current is %v", step.what, c.Current)
		}
	}
}
