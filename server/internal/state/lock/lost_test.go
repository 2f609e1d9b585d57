package lock

import (
	"fmt"
	"strings"
	"testing"
)

// playLines runs the commands of a story, separated by semicolons, and returns the last output. It continues with a restored
// snapshot after each.
func playLines(t *testing.T, p *player, lines string) (out string) {
	t.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		var err error
		if out, err = p.do(strings.TrimSpace(line)); err == nil {
			p.table, err = restored(p.table)
		}
		if err != nil || strings.HasPrefix(out, "refused") {
			t.Fatalf("%s: %s%v", line, out, err)
		}
	}
	return out
}

// newWriters returns a table of a level with three sessions in a lockspace with the given options.
func newWriters(t *testing.T, level int, options string) *player {
	t.Helper()
	p := &player{table: newTable(), tally: storyTally{}}
	playLines(t, p, fmt.Sprintf("at 1; level %d; open 1 2; open 3 node=1; join 1 s %[2]s; join 2 s %[2]s; join 3 s %[2]s", level, options))
	return p
}

func wantInvalid(t *testing.T, p *player, lines string, want bool) {
	t.Helper()
	if out := playLines(t, p, lines); !strings.Contains(out, "granted") || strings.Contains(out, "not valid") != want {
		t.Errorf("level %d: %s: %swant a grant with ValNotValid: %v", p.table.level, lines, out, want)
	}
}

func TestLostValue_FirstWriterEnds(t *testing.T) {
	for name, c := range map[string]struct{ options, flags, end string }{
		"fence":           {"", "", "fail 1; close 1; fenced 1"},
		"acknowledgement": {"", "", "fail 1; close 1; acknowledged 1"},
		"lease":           {"policy=2 lease=1000", "", "fail 1; lease-ended 1 1"},
		"journal":         {"", "", "fail 1 jid=0; close 1; fenced 1; replayed 1 0"},
		"withdrawal":      {"", "", "withdraw 1 1; drop 1"},
		"forced leave":    {"", "", "leave 1 1 force"},
		"logout":          {"", "", "close 1"},
		"daemon restart":  {"", "", "release-earlier 1/2 1"},
		"purged orphan":   {"", "persistent", "close 1; purge 1"},
		"fenced orphan":   {"", "persistent", "close 1; fail 1; fenced 1"},
		"adopted orphan":  {"", "persistent", "close 1; lock 3/1 r MODE orphan; unlock 3/1"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, held := range []string{"EX valblk", "EX", "PW", "PR valblk"} {
				for level := 1; level <= 3; level++ {
					lines := "lock 1/1 r " + held + " " + c.flags + ";" + strings.ReplaceAll(c.end, "MODE", held[:2]) + "; lock 2/1 r EX valblk"
					lost := level == 3 && held[:2] != "PR"
					wantInvalid(t, newWriters(t, level, c.options), "lock 2/9 r NL;"+lines, lost)
					wantInvalid(t, newWriters(t, level, c.options), lines, false) // a write would be gone as well

					p := newWriters(t, level, c.options+" keep")
					wantInvalid(t, p, lines, lost)
					wantInvalid(t, p, "unlock 2/1; lock 2/1 r EX valblk", lost)
					wantInvalid(t, p, "lock 2/2 other EX valblk", false)
					wantInvalid(t, p, "unlock 2/1 valblk value=new; lock 2/1 r PR valblk", false)
				}
			}
		})
	}
}

func TestLostValue_ConversionCannotWrite(t *testing.T) {
	const written = "lock 1/1 r EX; convert 1/1 PW valblk value=old; lock 2/1 r CR;"
	for level := 2; level <= 3; level++ {
		wantInvalid(t, newWriters(t, level, ""), written+"convert 2/1 EX valblk; convert 1/1 EX convdeadlk", level == 3)
		wantInvalid(t, newWriters(t, level, ""), written+
			"lock 3/1 r NL; convert 3/1 PR; convert 1/1 EX quecvt nodlckwt altpr valblk value=new; cancel 3/1; convert 3/1 PR valblk", level == 3)
		wantInvalid(t, newWriters(t, level, ""), "lock 1/1 r PR; lock 2/1 r PR; convert 2/1 EX valblk; convert 1/1 EX convdeadlk", false)
	}
}

func TestLostValue_LocksFromBeforeTheLevel(t *testing.T) {
	for lines, lost := range map[string]bool{
		"lock 1/1 r EX; level 3; close 1":          true,
		"lock 1/1 r EX; level 3; unlock 1/1":       false,
		"lock 1/1 r EX; fail 1; level 3; fenced 1": true,
		"lock 1/1 r PR; fail 1; level 3; fenced 1": false,

		"lock 1/1 r EX; convert 1/1 EX persistent valblk value=old; close 1; level 3; lock 3/1 r EX orphan; unlock 3/1":     true,
		"lock 1/1 r EX; fail 1 jid=0; fenced 1; lock 2/1 r EX recovery; unlock 2/1 valblk value=new; level 3; replayed 1 0": false,
	} {
		wantInvalid(t, newWriters(t, 2, "keep"), lines+"; lock 2/1 r PR valblk", lost)
	}
}

// Below level 3 the successor's request overwrites the block with valid zeros.
func TestLostValue_SuccessorReads(t *testing.T) {
	for _, c := range []struct {
		level       int
		held, takes string
		want        string
	}{
		{3, "EX", "lock 3/1 r EX valblk", `, value not valid, value "old"`},
		{3, "EX", "lock 3/1 r PR valblk", `, value not valid, value "old"`},
		{3, "PW", "lock 2/1 r CR; lock 3/1 r EX valblk; unlock 2/1", `, value not valid, value "old"`},
		{3, "PR", "lock 3/1 r CR valblk", `token 3, value "old"`},
		{2, "EX", "lock 3/1 r PR valblk; lock 2/1 r PR valblk", `token 4, value ""`},
	} {
		p := newWriters(t, c.level, "")
		playLines(t, p, "lock 1/1 r EX; convert 1/1 "+c.held+" valblk value=old")
		p.table.SetSuccessor(1, "app")
		p.table.SetSuccessor(3, "app")
		p.table.Close(1)
		var out string
		for line := range strings.SplitSeq(c.takes, "; ") { // a table's snapshot has no successors
			var err error
			if out, err = p.do(line); err != nil {
				t.Fatal(err)
			}
		}
		if !strings.Contains(out, c.want) {
			t.Errorf("%+v: %s", c, out)
		}
	}
}

func TestLostValue_ManyNamesLeaveNoResources(t *testing.T) {
	const names = releaseStep + 100
	p := newWriters(t, 3, "keep")
	for i := range ID(names) {
		p.table.Lock(1, LockRequest{ID: i + 1, Lockspace: 1, Name: fmt.Append(nil, "lost", i), Mode: EX})
	}
	for p.table.Close(1); p.table.Releasing() > 0; {
		p.table.ReleaseRetained()
	}
	playLines(t, p, "close 2; close 3; open 4; join 4 s keep")
	if n := p.table.Counts().Resources + p.table.values.Used(); n != 0 {
		t.Errorf("%d records are left", n)
	}
	invalid := func(prefix string) (n int) {
		for i := range names {
			if p.table.Lock(4, LockRequest{ID: 1, Lockspace: 1, Name: fmt.Append(nil, prefix, i), Mode: PR, Flags: ValBlk}).Status == ValNotValid {
				n++
			}
			unlock(p.table, 4)
		}
		return n
	}
	if lost, others := invalid("lost"), invalid("other"); lost != names || others > names/200 {
		t.Errorf("of %d names each, %d lost ones and %d others are not valid", names, lost, others)
	}
}

func TestLostValue_Snapshot(t *testing.T) {
	if got, want := lostBits(resourceHash(1, []byte("r"))), [4]uint16{45051, 17336, 64717, 62077}; got != want {
		t.Errorf("a name has the bits %v, in existing snapshots %v", got, want)
	}
	p := newWriters(t, 3, "keep")
	playLines(t, p, "lock 1/1 r EX; lock 1/2 q EX; lock 2/1 q NL; close 1") // restores the intact snapshot
	for want, damage := range map[string]func(*snapshot){
		"1 bytes of lost names":    func(s *snapshot) { s.spaces[0].LostNames = []byte{1} },
		"8192 bytes of lost names": func(s *snapshot) { s.spaces[0].KeepValues = false },
		"no value block":           func(s *snapshot) { s.level = 2 },
	} {
		s := snapshotOf(p.table)
		damage(&s)
		if _, err := s.restore(Limits{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
