package locks

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestProgramWords_minimumHold(t *testing.T) {
	s := &gulmv1.Session{Process: "report", Program: &gulmv1.Program{Pid: 7, User: "root"}, Keepers: &gulmv1.Keepers{HoldUntilMs: 1_790_000_000_000}}
	const want = "report[7] of root, finished; minimum hold until 2026-09-21T14:13:20Z"
	if got := ProgramWords(s); got != want || ProgramToJSON(s).HoldUntilMs != 1_790_000_000_000 {
		t.Errorf("%s, want %s; %+v", got, want, ProgramToJSON(s))
	}
}

func TestLocks_NamesEndHoldOnlyForFinishedJobs(t *testing.T) {
	list := &List{sessions: map[uint64]*gulmv1.Session{1: {Keepers: &gulmv1.Keepers{HoldUntilMs: 1}}}}
	for l, want := range map[*gulmv1.Lock]bool{{Session: 1}: true, {Hold: true, Retained: true}: true, {Session: 2}: false, {Session: 1, Retained: true}: false} {
		list.Resources = []*gulmv1.Resource{{Lockspace: "jobs", Name: []byte("a b"), Locks: []*gulmv1.Lock{l}}}
		var out strings.Builder
		if err := printLocks(&out, list); err != nil || strings.Contains(out.String(), "gulm_tool end-hold --lockspace jobs 'a b'") != want {
			t.Errorf("%v: %v\n%s", l, err, &out)
		}
	}
}
