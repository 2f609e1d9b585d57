package election

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// viewOf reads one row for each of the servers a (the master), b, c, ...: its streaks to all of them, with "!" if the Raft port
// fails too, and "asked" at the end. A row may be "down", or empty for an older version.
func viewOf(rows string) ReachView {
	v := ReachView{Master: "a", Reports: map[string]ReachReport{}, Checked: true}
	for i, row := range strings.Split(rows, "|") {
		v.Voters++
		row, asked := strings.CutSuffix(strings.TrimSpace(row), "asked")
		if row == "down" {
			continue
		}
		r := ReachReport{Asked: asked}
		for j, field := range strings.Fields(row) {
			field, noRaft := strings.CutSuffix(field, "!")
			n, _ := strconv.Atoi(field)
			r.Set(string(rune('a'+j)), Path{Streak(n), noRaft})
		}
		v.Reports[string(rune('a'+i))] = r
	}
	return v
}

func TestView_Successors(t *testing.T) {
	for _, c := range []struct{ name, rows, want string }{
		{"healthy", ". 8 8 | 8 . 8 | 8 8 .", ""},
		{"standbys can forward", ". 8 8 | 8 . 8 asked | 8 8 . asked", ""},
		{"two lost packets", ". 8 8 | -1 . 8 | -1 8 .", ""},
		{"and a node agrees", ". 8 8 | -1 . 8 asked | -1 8 .", "bc"},
		{"one lost packet and a node", ". 8 8 | -1 . 8 asked | 0 8 .", ""},
		{"two of four lose a packet", ". 8 8 8 8 | -1 . 8 8 8 asked | -1 8 . 8 8 | 8 8 8 . 8 | 8 8 8 8 .", ""},
		{"busy", ". 8 8 | -3! . 8 | -3! 8 .", ""},
		{"deaf without nodes", ". 8 8 | -8! . 8 | -8! 8 .", ""},
		{"deaf with a node", ". 8 8 | -8! . 8 asked | -8! 8 .", "bc"},
		{"lossy master", ". -1 1 | -1 . 8 asked | -2 8 .", "bc"},
		{"lossy standby", ". 2 8 | -3 . 2 asked | 8 3 .", ""},
		{"loss everywhere", ". 1 2 | -2 . 3 asked | -1 2 . asked", ""},
		{"soon after another incident", ". 2 2 | -3 . 2 asked | -3 2 .", "bc"},
		{"one path, unused", ". 8 8 | -8 . 8 | 8 8 .", ""},
		{"one path, needed", ". 8 8 | -2 . 8 asked | 8 8 .", "bc"},
		{"one path both ways", ". -2 8 | -2 . 8 asked | 8 8 .", "c"},
		{"a standby cannot dial", ". 8 8 | -8! . -8! asked | 8 8 .", ""},
		{"a standby is down", ". 8 0 | -2 . -8! asked | down", "b"},
		{"and the master cannot vote", ". 8 0 | -2! . -8! asked | down", ""},
		{"two deaf", ". 8 -2 | -2 . -2 asked | -2 8 .", "b"},
		{"all deaf", ". -8 -8 | -8 . -8 asked | -8 -8 . asked", ""},
		{"old standbys", ". 8 8 | | ", ""},
		{"one old standby", ". 8 8 | -2! . 8 asked | ", "bc"},
		{"half of four", ". 8 8 8 8 | -8 . 8 8 8 | -8 8 . 8 8 | 8 8 8 . 8 | 8 8 8 8 .", ""},
		{"three of four", ". 8 8 8 8 | -8 . 8 8 8 | -8 8 . 8 8 | -8 8 8 . 8 asked | 8 8 8 8 .", "bcde"},
	} {
		if got := strings.Join(viewOf(c.rows).Successors(), ""); got != c.want {
			t.Errorf("%s: successors %q, want %q", c.name, got, c.want)
		}
	}
}

func TestView_OldProbesProveNothing(t *testing.T) {
	v := viewOf(". 8 8 | -1 . -1 asked | -1 -1 .")
	v.Checked = false
	if got := v.Successors(); len(got) > 0 || !v.IsUndecided() {
		t.Errorf("successors %q, undecided %v", got, v.IsUndecided())
	}
}

func TestView_Unreachable(t *testing.T) {
	for rows, want := range map[string]bool{
		". -2 8 | 8 . 8 | 8 -1 .": true,
		". -2 8 | | ":             true,
		". -8 -8 | | ":            false,
		". -1 8 | | ":             false,
		". -8 -8 | 8 . 8 | 8 8 .": false,
		". 0 8 | 8 . 8 | 8 -8 .":  false,
	} {
		if got := viewOf(rows).IsUnreachable("b"); got != want {
			t.Errorf("%s: unreachable = %v", rows, got)
		}
	}
}

func TestView_CutOff(t *testing.T) {
	for rows, want := range map[string]string{
		". 8 8 | -3 . 8 | -3 8 .": "bc",
		". 8 8 | -2 . 8 | -1 8 .": "",
		". 1 8 | -4 . 1 | 8 2 .":  "",
		". 8 8 | -8 . 8 | 8 8 .":  "b",
	} {
		if got := strings.Join(viewOf(rows).CutOff("a"), ""); got != want {
			t.Errorf("%s: cut off %q, want %q", rows, got, want)
		}
	}
}

// With any lasting set of blocked paths among three servers, handovers end.
func TestView_NoCircle(t *testing.T) {
	names := []string{"a", "b", "c"}
	for blocked := range 1 << 9 {
		v := ReachView{Reports: map[string]ReachReport{}, Voters: 3, Checked: true}
		for i, from := range names {
			r := ReachReport{Asked: true}
			for j, to := range names {
				if i != j {
					r.Set(to, Path{Client: Steady - 2*Steady*Streak(blocked>>(3*i+j)&1)})
				}
			}
			v.Reports[from] = r
		}
		var follow func(masters []string)
		follow = func(masters []string) {
			v.Master = masters[len(masters)-1]
			for _, next := range v.Successors() {
				if slices.Contains(masters, next) {
					t.Fatalf("paths %09b: %v, then %s again", blocked, masters, next)
				}
				follow(append(masters, next))
			}
		}
		follow([]string{"a"})
	}
}

func TestRestraint_BoundsEachIncident(t *testing.T) {
	const expiry = 6 * time.Second
	var r Restraint
	now, term := time.Unix(0, 0), uint64(1)
	minute := func(suspects bool, termsPerSecond uint64) (attempts int, held time.Duration) {
		for range 60 {
			now, term = now.Add(time.Second), term+termsPerSecond
			r.Observe(now, term, suspects, expiry)
			if suspects && r.Attempt(now, expiry) {
				attempts++
			}
			if r.Holds(now, expiry) {
				held += time.Second
			}
		}
		return attempts, held
	}
	for range 2 {
		if _, held := minute(false, 0); held > expiry/lingerShare {
			t.Errorf("held for %v without a suspicion", held)
		}
		if attempts, held := minute(true, 0); attempts != maxAttempts || held != maxHold*expiry {
			t.Errorf("%d attempts, held for %v", attempts, held)
		}
		minute(false, 1)
		if attempts, _ := minute(true, 0); attempts != 0 {
			t.Errorf("%d more attempts, although no term has lasted", attempts)
		}
	}
}

func TestRestraint_EarlierBlipLeavesTheHold(t *testing.T) {
	const expiry = 6 * time.Second
	var r Restraint
	now := time.Unix(0, 0)
	for range 2 {
		now = now.Add(maxHold * expiry)
		if r.Observe(now, 1, true, expiry); !r.Holds(now, expiry) || r.Holds(now.Add(expiry), expiry) {
			t.Errorf("want a short hold: %+v", r)
		}
	}
}

func TestView_CutOffBetweenStandbys(t *testing.T) {
	for rows, want := range map[string]string{
		". 8 8 | 8 . 8 | 8 8 .":  "",
		". 8 8 | 8 . 8 | 8 -3 .": "",
		". 8 8 | 8 . 8 | 8 -8 .": "c",
		". 8 8 | 8 . 8 | 8 8! .": "c",
	} {
		if got := strings.Join(viewOf(rows).CutOff("b"), ""); got != want {
			t.Errorf("%s: cut off %q, want %q", rows, got, want)
		}
	}
}
