package locks

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestProgramWords_NamesKeepers(t *testing.T) {
	s := &gulmv1.Session{Process: "sh", Program: &gulmv1.Program{Pid: 7, User: "root"}}
	if got := ProgramWords(s); got != "sh[7] of root" {
		t.Errorf("a running program: %s", got)
	}
	s.Keepers = &gulmv1.Keepers{Count: 9}
	for pid, name := range []string{"rsync", "ssh", "cat", "a\x1b[2J"} {
		s.Keepers.Processes = append(s.Keepers.Processes, &gulmv1.Keeper{Pid: uint32(10 + pid), Name: []byte(name)})
	}
	if got, want := ProgramWords(s), "sh[7] of root, finished; kept by rsync[10] ssh[11] cat[12] and 6 more"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if j := ProgramToJSON(s); j.KeeperCount != 9 || len(j.Keepers) != 4 || j.Keepers[1] != (KeeperJSON{11, "ssh"}) {
		t.Errorf("JSON: %+v", j)
	}
	s.Keepers.Processes = s.Keepers.Processes[3:]
	if got := ProgramWords(s); strings.Contains(got, "\x1b") || !strings.Contains(got, "[13]") {
		t.Errorf("a name with an escape: %q", got)
	}
}
