//go:build e2e

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
)

// typing runs gulm_tool while the operator types an answer.
func typing(c *tooltest.Cluster, answer string, args ...string) tooltest.Result {
	return tooltest.Run(Main, answer, append([]string{"--config", c.Dir}, args...)...)
}

// TestServerReplace: the disk that was shown is let in, once the operator has typed the
// server's name.
func TestServerReplace(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "server/replaced.txt", 0, typing(c, "lk2\n", "server", "replace", "lk2"))
	golden(t, c, "server/replaced.json", 0, on(c, "server", "replace", "lk2", "--yes", "--json"))
	golden(t, c, "server/not_confirmed.txt", 1, typing(c, "lk3\n", "server", "replace", "lk2"))

	show := fmt.Sprintf("ReplaceServer server:\"lk2\" operator:%q", tool.Operator())
	admit := fmt.Sprintf("ReplaceServer server:\"lk2\" generation:\"0f1e2d3c4b5a69788796a5b4c3d2e1f0\" operator:%q", tool.Operator())
	if got := c.Servers[0].Requests(); !slices.Equal(got, []string{show, admit, show, admit, show}) {
		t.Errorf("requests %q", got)
	}

	refusal := gulmerr.New(gulmerr.ErrWrongState, "server lk2 does not answer: connection refused; start it, with an empty data directory only if its disk is lost")
	c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"ReplaceServer": refusal} })
	golden(t, c, "server/refused.txt", gulmerr.ExitRefused, on(c, "server", "replace", "lk2"))

	noMaster(c) // as after the loss of two disks of three
	golden(t, c, "server/no_master.txt", gulmerr.ExitNoQuorum, on(c, "server", "replace", "lk2", "--timeout", runsOut))
}

// TestFound: the first server that is not left out founds the cluster. If there was one
// before, the operator types its name.
func TestFound(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "found/done.txt", 0, typing(c, "farm7\n", "found", "--without", "lk1"))
	golden(t, c, "found/done.json", 0, on(c, "found", "--former", "farm7", "--json"))
	golden(t, c, "found/not_confirmed.txt", 1, typing(c, "farm8\n", "found"))
	if r := on(c, "found", "--without", "lk1,lk2,lk3"); r.Code != gulmerr.ExitUsage {
		t.Errorf("%+v", r)
	}
	if a, b := len(c.Servers[0].Requests()), len(c.Servers[1].Requests()); a != 3 || b != 2 {
		t.Errorf("%d requests to lk1, %d to lk2: %q", a, b, c.Servers[1].Requests())
	}

	refusal := gulmerr.New(gulmerr.ErrWrongState, "server lk3 does not answer (connection refused): start it, or leave it out with --without lk3")
	c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"FoundCluster": refusal} })
	golden(t, c, "found/refused.txt", gulmerr.ExitRefused, on(c, "found"))
}

// TestRecover: the operator names the servers that are off, in the command or when asked.
func TestRecover(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	emptyDisks(c.Servers[1])
	c.Servers[2].Stop()
	golden(t, c, "recover/done.txt", 0, typing(c, "lk2 lk3\n", "recover", "--from", "lk1"))
	golden(t, c, "recover/not_confirmed.txt", 1, typing(c, "lk2\n", "recover", "--from", "lk1"))
	golden(t, c, "recover/done.json", 0, on(c, "recover", "--from", "lk1", "--off", "lk2", "--off", "lk3", "--json"))
	refusal := gulmerr.New(gulmerr.ErrWrongState, "server lk2 answers and has data")
	c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"RecoverCluster": refusal} })
	golden(t, c, "recover/refused.txt", gulmerr.ExitRefused, on(c, "recover", "--from", "lk1"))
	for _, args := range [][]string{{}, {"--from", "lk1", "--from-file", "x"}, {"--from", "lk1", "--on", "lk2"}, {"--from", "lk9"}} {
		if r := on(c, append([]string{"recover"}, args...)...); r.Code != gulmerr.ExitUsage {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

// TestStateSave: the state of the server that knows most is saved, and a new cluster begins with the file.
func TestStateSave(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	for i, s := range c.Servers {
		s.Set(func(s *tooltest.Script) { s.Status.CommitIndex, s.Status.AppliedIndex = []uint64{7, 9, 8}[i], 0 })
	}
	file := filepath.Join(t.TempDir(), "farm.state")
	golden(t, c, "state/saved.txt", 0, on(c, "state", "save", file))
	if got, err := os.ReadFile(file); err != nil || string(got) != "state of lk2" {
		t.Errorf("the file has %q, %v", got, err)
	}
	emptyDisks(c.Servers...)
	if r := on(c, "recover", "--from-file", file, "--on", "lk3", "--off", "lk2,lk3"); r.Code != 0 {
		t.Errorf("%+v", r)
	}
	want := fmt.Sprintf("RecoverCluster off:\"lk2\" off:\"lk3\" operator:%q saved:true data:\"state of lk2\"", tool.Operator())
	if got := c.Servers[2].Requests(); !slices.Contains(got, want) {
		t.Errorf("requests %q", got)
	}

	for _, s := range c.Servers {
		s.Set(func(s *tooltest.Script) {
			s.Refuse = map[string]error{"SaveState": gulmerr.New(gulmerr.ErrWrongState, "it has no data of a cluster")}
		})
	}
	if r := on(c, "state", "save", file); r.Code != gulmerr.ExitRefused {
		t.Errorf("%+v", r)
	}
	if left, _ := filepath.Glob(file + "*"); len(left) != 1 {
		t.Errorf("left are %q", left)
	}
}
