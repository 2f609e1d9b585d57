package locks

import (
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
