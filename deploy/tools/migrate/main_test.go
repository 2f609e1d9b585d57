package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

func TestRun_CommandLine(t *testing.T) {
	for args, want := range map[string]int{"--help": 0, "": 2, "--force": 2, "--config c --server s --to t": 2, "old --config /dev/null --server s --to t": 1} {
		var out strings.Builder
		if got := run(t.Context(), strings.Fields(args), nil, &out, &out); got != want || out.Len() == 0 {
			t.Errorf("%q: exit status %d, want %d:\n%s", args, got, want, &out)
		}
	}
}

func TestBuildReader_NamesTheMissingHistory(t *testing.T) {
	if _, err := buildReader(t.Context(), filepath.Join(t.TempDir(), "missing"), t.TempDir()); err == nil || !strings.Contains(err.Error(), "--source") {
		t.Error(err)
	}
}

func TestChooseNewest(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a, b *disk)
		want   string // the server, or a part of the error
	}{
		"longer log":         {func(_, b *disk) { b.Index++ }, "lk2"},
		"newer term":         {func(a, b *disk) { a.Term, b.Index = 3, 100 }, "lk1"},
		"met through lk3":    {func(a, b *disk) { delete(a.Peers, "lk2"); delete(b.Peers, "lk1") }, "lk1"},
		"started since":      {func(_, b *disk) { b.Starts, b.Lives = 3, []string{"newer", "life", "older"} }, "lk1"},
		"never met":          {func(a, b *disk) { a.Peers, b.Peers = nil, nil }, "no disk in common"},
		"other name":         {func(_, b *disk) { b.Cluster = "other" }, "belongs to cluster other"},
		"other disk":         {func(_, b *disk) { b.Generation = "other" }, "different clusters"},
		"restored":           {func(_, b *disk) { b.Starts = 1 }, "outdated copy"},
		"restored, started":  {func(_, b *disk) { b.Lives[0] = "other" }, "outdated copy"},
		"five servers":       {func(a, _ *disk) { a.Voters = append(a.Voters, "lk4", "lk5") }, "no majority"},
		"one without a vote": {func(a, _ *disk) { a.Voters = []string{"lk1", "lk3"} }, "no majority"},
	} {
		newDisk := func(server, other string) *disk {
			return &disk{
				Cluster: "c", Server: server, Generation: server, Starts: 2, Lives: []string{"life", "older"}, Term: 2, Index: 10,
				Voters: []string{"lk1", "lk2", "lk3"}, Peers: map[string]peer{other: {other, "life", 2}, "lk3": {"lk3", "life", 2}},
			}
		}
		a, b := newDisk("lk1", "lk2"), newDisk("lk2", "lk1")
		c.change(a, b)
		got, err := chooseNewest([]*disk{a, b}, "c")
		if err == nil && got.Server != c.want || err != nil && (strings.HasPrefix(c.want, "lk") || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %+v, %v, want %s", name, got, err, c.want)
		}
	}
}

// withRanges returns a state in which each of some owners writes byte 0 of a file.
func withRanges(file oldFile, owners int) *oldState {
	old := &oldState{}
	img := &old.Image
	img.Index, img.Term, img.LastSession, img.Counters.Token, img.Counters.Lockspace = 9, 1, 1, 1, 1
	img.Nodes = []oldNode{{Name: "n1", BootID: "boot", State: member.LoggedIn, Number: 1, Incarnation: 1}}
	img.Sessions = []struct{ Session oldSession }{{oldSession{Number: 1, Incarnation: 1, Node: "n1", LoginID: member.LoginID{1}}}}
	img.Spaces = append(img.Spaces, lock.SpaceState{Number: 1, Name: "app", Members: []lock.Session{1}})
	for i := range owners {
		r := oldRange{Token: 1, Kind: byterange.Write}
		r.Owner.Session, r.Owner.Number = 1, uint64(i)
		file.Ranges = append(file.Ranges, r)
	}
	file.Lockspace = 1
	old.Files = []oldFile{file}
	return old
}

func TestConvert_NamesWhatHasNoForm(t *testing.T) {
	longest := []byte(strings.Repeat("k", 249))
	for want, old := range map[string]*oldState{
		"":                  withRanges(oldFile{Name: longest, Gulm: true}, 1),
		"is held in parts":  withRanges(oldFile{Name: append(longest, 'k'), Gulm: true}, 1),
		`file "overlapped"`: withRanges(oldFile{Name: []byte("overlapped")}, 2), // as a recovery could
	} {
		c, err := convert(old)
		if err == nil {
			_, err = c.state(state.Disks{})
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestWrite_RejectsPartsOfSeveralHolders(t *testing.T) {
	for holders, want := range map[int]string{1: "", 2: "several holders"} {
		old := withRanges(oldFile{Name: []byte("key"), Gulm: true}, holders)
		if holders == 2 {
			img := &old.Image
			img.LastSession, img.Spaces[0].Members = 2, []lock.Session{1, 2}
			img.Nodes = append(img.Nodes, oldNode{Name: "n2", BootID: "boot", State: member.LoggedIn, Number: 2, Incarnation: 1})
			img.Sessions = append(img.Sessions, struct{ Session oldSession }{oldSession{Number: 2, Incarnation: 1, Node: "n2", LoginID: member.LoginID{2}}})
			r := &old.Files[0].Ranges[1]
			r.Owner.Session, r.Start, r.End = 2, 1, 1
		}
		c, err := convert(old)
		if err == nil {
			_, err = write(t.Context(), filepath.Join(t.TempDir(), "new"), "c", "lk1", c)
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%d holders: %v, want %q", holders, err, want)
		}
	}
}

func TestWrite_IsAtomic(t *testing.T) {
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	parent := t.TempDir()
	for want, ctx := range []context.Context{interrupted, t.Context()} {
		c, err := convert(withRanges(oldFile{Name: []byte("f")}, 1))
		if err != nil {
			t.Fatal(err)
		}
		_, err = write(ctx, filepath.Join(parent, "new"), "c", "lk1", c)
		if left, _ := os.ReadDir(parent); !errors.Is(err, ctx.Err()) || len(left) != want || want == 1 && left[0].Name() != "new" {
			t.Errorf("%v; there is %v", err, left)
		}
	}
}
