//go:build e2e

package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// TestPages_showRealStatus compares the first page of the manual with a real run, folded as on a terminal, apart from numbers and alignment.
func TestPages_showRealStatus(t *testing.T) {
	h := newDevHost(t, "tmp")
	page, err := os.ReadFile("../../deploy/docs/development.md")
	if err != nil {
		t.Fatal(err)
	}
	_, want, _ := strings.Cut(string(page), "```text\n")
	want, _, _ = strings.Cut(want, "```")
	h.env = append(h.env, "COLUMNS=")
	var folded strings.Builder
	fmt.Fprint(tool.NewScreen(tool.Page{Writer: &folded}), h.run(0, "A single lock server has no redundancy.", "--", "gulm_tool", "status"))
	got := folded.String()

	varying := regexp.MustCompile(` *\d[\d.]*( m?s\b)? *| +`)
	if varying.ReplaceAllString(got, " ") != varying.ReplaceAllString(want, " ") || regexp.MustCompile(`.{81}`).MatchString(got) {
		t.Errorf("the command prints:\n%s\ndevelopment.md shows:\n%s", got, want)
	}
}

func TestLists(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "nodes/list.txt", 0, on(c, "node", "list"))
	c.Servers[2].Stop()
	golden(t, c, "server/list.txt", 0, on(c, "server", "list"))
	noMaster(c)
	golden(t, c, "server/list_no_master.txt", gulmerr.ExitNoQuorum, on(c, "server", "list"))
}

func TestStatus_standbyThatTheMasterDoesNotHear(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	for _, isHeard := range []bool{true, false} {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Servers[2].Reachable = isHeard })
		r := on(c, "status")
		if (r.Code == 0) != isHeard || strings.Contains(r.Stdout, "does not hear it") == isHeard || strings.Contains(r.Stdout, "no vote") {
			t.Errorf("heard: %v, %+v", isHeard, r)
		}
	}
}

// TestStatus_causeOnce: a cause that every server reports is printed once.
func TestStatus_causeOnce(t *testing.T) {
	const cause = "server lk3 has a peculiar disk"
	c := tooltest.Start(t, 3, nil)
	for _, server := range c.Servers {
		server.Set(func(s *tooltest.Script) {
			s.Status.Servers[2].NoVote = true
			if server.Name != "lk3" {
				s.Status.RefusalReasons = map[string]string{"lk3": cause}
			}
			s.Status.Waits = []*gulmv1.Wait{{Kind: string(diagnosis.KindEmptyDirectory), Server: server.Name, Text: cause}}
		})
	}
	for range 2 {
		if r := on(c, "status"); r.Code == 0 || strings.Count(r.Stdout, "peculiar") != 1 || strings.Contains(r.Stdout, "not ready") || r.Stderr != "" {
			t.Errorf("%+v", r)
		}
		noMaster(c)
	}
}

func TestLocks_orderAndName(t *testing.T) {
	dir, address, _ := realServer(t)
	eventually(t, "a master", func(r tooltest.Result) bool { return r.Code == 0 }, "--config", dir, "status")
	space := login(t.Context(), t, "fs01", address)
	old, reply := tooltest.Start(t, 1, nil), &gulmv1.LocksReply{} // it ignores whole_name
	for _, name := range []string{"job2", "job1", "job", "a"} {
		if _, err := space.Lock(t.Context(), name, client.EX); err != nil {
			t.Fatal(err)
		}
		reply.Resources = append(reply.Resources, &gulmv1.Resource{Lockspace: "jobs", Name: []byte(name)})
	}
	old.Servers[0].Set(func(s *tooltest.Script) { s.Locks = []*gulmv1.LocksReply{reply} })
	for line, want := range map[string]string{"locks": `"a" "job" "job1" "job2"`, "locks job --limit 1": `"job"`, "locks jo": ""} {
		for _, config := range []string{dir, old.Dir} {
			r := run(append(strings.Fields(line), "--config", config)...)
			if got := strings.Join(regexp.MustCompile(`"\w+"`).FindAllString(r.Stdout, -1), " "); r.Code != 0 || got != want {
				t.Errorf("want %s: %+v", want, r)
			}
		}
	}
}

func TestRun_flockOptions(t *testing.T) {
	for option, want := range map[string]string{"-n": "--wait 0", "--nonblock": "--wait 0", "-c": "sh -c COMMAND"} {
		r := run("run", option, "true")
		if r.Code != runcmd.ExitFailed || !strings.Contains(r.Stderr, want) || !strings.Contains(run("help", "run").Stdout, want) {
			t.Errorf("want %q here and in the help: %+v", want, r)
		}
	}
}

func TestRun_warnsOfNullMode(t *testing.T) {
	out := newDevHost(t, "tmp").run(0, "NL excludes no one", "--", "sh", "-ec", "for m in NL PR EX; do gulm_tool run --mode $m true; done 2>&1")
	if strings.Count(out, "warning") != 1 {
		t.Errorf("want one warning:\n%s", out)
	}
}

// TestUpgrade_finishReleasesHold: without an upgrade there is nothing else to finish.
func TestUpgrade_finishReleasesHold(t *testing.T) {
	newDevHost(t, "tmp").run(0, "no upgrade to finish", "--", "sh", "-ec",
		"gulm_tool upgrade hold; gulm_tool upgrade finish; ! gulm_tool upgrade finish 2>&1")
}
