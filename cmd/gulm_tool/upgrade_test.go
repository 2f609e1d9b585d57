//go:build e2e

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// TestUpgrade: the operator sees what an upgrade waits for, and finishes it.
func TestUpgrade(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	script := func(reply *gulmv1.UpgradeReply) {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Upgrade = reply })
	}
	programs := func(last uint32) []*gulmv1.ServerProgram {
		return []*gulmv1.ServerProgram{
			{Name: "lk1", Level: 7, Version: "v1.3.0"},
			{Name: "lk2", Level: 7, Version: "v1.3.0"},
			{Name: "lk3", Level: last, Version: fmt.Sprintf("v1.%d.0", last-4)},
		}
	}

	script(&gulmv1.UpgradeReply{Level: 7, Version: "v1.3.0", Servers: programs(7), RaiseInMs: -1})
	golden(t, c, "upgrade/none.txt", 0, on(c, "upgrade", "status"))
	script(&gulmv1.UpgradeReply{
		Level: 6, Servers: programs(6), NextLevel: 7, NextVersion: "v1.3.0", RaiseInMs: -1,
		Obstacle: "not all lock servers run v1.3.0 or newer yet: upgrade lk3 (v1.2.0) first",
	})
	golden(t, c, "upgrade/older.txt", 0, on(c, "upgrade", "status"))
	golden(t, c, "upgrade/older.json", 0, on(c, "upgrade", "status", "--json"))

	script(&gulmv1.UpgradeReply{Level: 6, Servers: programs(7), NextLevel: 7, NextVersion: "v1.3.0", RaiseInMs: 431_900})
	golden(t, c, "upgrade/soon.txt", 0, on(c, "upgrade", "status"))
	golden(t, c, "upgrade/hold.txt", 0, on(c, "upgrade", "hold"))
	script(&gulmv1.UpgradeReply{Level: 6, Servers: programs(7), NextLevel: 7, NextVersion: "v1.3.0", RaiseInMs: -1, HeldBy: "anna"})
	golden(t, c, "upgrade/held.txt", 0, on(c, "upgrade", "status"))

	golden(t, c, "upgrade/not_confirmed.txt", 1, typing(c, "no\n", "upgrade", "finish"))
	golden(t, c, "upgrade/finished.txt", 0, typing(c, "yes\n", "upgrade", "finish"))
	golden(t, c, "upgrade/finished.json", 0, on(c, "upgrade", "finish", "--yes", "--json"))
	finish := fmt.Sprintf("FinishUpgrade operator:%q level:7", tool.Operator())
	got := slices.DeleteFunc(c.Servers[0].Requests(), func(r string) bool { return r != finish })
	if len(got) != 2 {
		t.Errorf("requests %q, want %q twice", c.Servers[0].Requests(), finish)
	}

	refusal := gulmerr.New(gulmerr.ErrWrongState, "not all lock servers run v1.3.0 or newer yet: upgrade lk3 (v1.2.0) first")
	c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"FinishUpgrade": refusal} })
	golden(t, c, "upgrade/refused.txt", gulmerr.ExitRefused, on(c, "upgrade", "finish", "--yes"))
}

func TestUpgradeStatus_FindsWhatIsTooOld(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	const oldest = oldestLevel
	for name, x := range map[string]struct {
		cluster, lk3 uint32
		want         string
	}{
		"ready":                     {oldest, oldest, ""},
		"ready, one server is down": {oldest, 0, ""},
		"not finished":              {oldest - 1, oldest, "gulm_tool upgrade finish"},
		"older server":              {oldest - 1, oldest - 1, "upgrade lk3 (v0.5.0) to 0.6.0"},
		"unknown server":            {oldest - 1, 0, "upgrade lk3 (version unknown) to 0.6.0"},
	} {
		c.Servers[0].Set(func(s *tooltest.Script) {
			s.Upgrade = &gulmv1.UpgradeReply{Level: x.cluster, Servers: []*gulmv1.ServerProgram{
				{Name: "lk1", Level: oldest, Version: "v0.6.0"}, {Name: "lk3", Level: x.lk3, Version: fmt.Sprintf("v0.%d.0", x.lk3)},
			}}
		})
		for _, args := range [][]string{{"upgrade", "status"}, {"upgrade", "status", "--json"}} {
			r := on(c, args...)
			if (r.Code == 0) != (x.want == "") || !strings.Contains(r.Stderr, x.want) || !strings.Contains(r.Stdout, "lk1") {
				t.Errorf("%s, %v: %+v", name, args, r)
			}
		}
	}
}
