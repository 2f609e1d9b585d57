package election

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

func TestStanding_PledgeEndsWithItsVote(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	for what, change := range map[string]func(s *Standing){
		"":                          func(*Standing) {},
		"a vote in the next term":   func(s *Standing) { s.noteVoteTerm(8) },
		"another candidate":         func(s *Standing) { s.noteVote(b) },
		"a late pledge":             func(s *Standing) { s.noteVoteTerm(8); s.pledge(7, a) },
		"a pledge to another":       func(s *Standing) { s.noteVote(b); s.pledge(7, a) },
		"a clean stop and a reboot": func(s *Standing) { s.mark = s.Stopped() },
		"a full disk":               func(s *Standing) { s.Room.SetNeeded(1) },
	} {
		s := &Standing{keeper: NoMark{}, mark: Mark{VoteTerm: 7, Vote: HashName(a)}}
		s.pledge(7, a)
		change(s)
		if s.answer(7, a).Counts != (what == "") || s.answer(8, a).Counts || s.answer(7, b).Counts {
			t.Errorf("%q: wrong acknowledgements count with %+v", what, s.mark)
		}
	}
}

func TestStanding_LeavesNoStaleMark(t *testing.T) {
	dir := t.TempDir()
	stored := func() Mark {
		k, err := OpenMark(dir, "data")
		must(t, err)
		defer func() { must(t, k.Close()) }()
		m, _ := LoadMark(k.Load, Mark{Start: 1})
		return m
	}
	k, err := OpenMark(dir, "data")
	must(t, err)
	var failed error
	s := &Standing{keeper: k, Fail: func(err error) { failed = err }}
	for i := range uint64(3) {
		end := storage.Position{Term: 1, Index: i + 1}
		if s.NoteInstalled(end); stored().End != end {
			t.Errorf("the mark is %+v, want the end %+v", stored(), end)
		}
	}
	closed := k.f
	must(t, closed.Close())
	if s.noteTerm(2); stored() != (Mark{}) || failed != nil {
		t.Errorf("after a failed write the mark is %+v, %v", stored(), failed)
	}
	s.keeper = &markFile{path: dir, f: closed} // a directory with a file cannot be removed
	if s.noteTerm(3); failed == nil {
		t.Error("the server continues with a mark that it can neither write nor remove")
	}
}

func TestMark_RaiseBlocksASecondVote(t *testing.T) {
	for _, lone := range []bool{false, true} {
		disk, m := raft.NewInmemStore(), Mark{Term: 3, VoteTerm: 3}
		must(t, m.Raise(disk, Mark{Term: 6, VoteTerm: 5}, lone))
		term, err1 := disk.GetUint64([]byte(storage.TermKey))
		voted, err2 := disk.GetUint64([]byte(storage.VoteTermKey))
		vote, err3 := disk.Get([]byte(storage.VoteKey))
		must(t, errors.Join(err1, err2, err3))
		if term < 6 || term > DoubtJump != lone || voted != 5 || !bytes.Equal(vote, UnknownVote) {
			t.Errorf("lone: %v; term %d, vote for %q in term %d", lone, term, vote, voted)
		}
	}
}
