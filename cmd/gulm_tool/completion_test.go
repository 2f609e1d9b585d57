package main

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestCompletion asks as the scripts of "gulm_tool completion" do. The last line is a number for the shell: 4 means that
// files are no answer.
func TestCompletion(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Lockspaces = &gulmv1.LockspacesReply{Lockspaces: []*gulmv1.LockspaceInfo{{Lockspace: "farm7:data"}, {Lockspace: "gfs01"}}}
	})
	for line, want := range map[string]string{
		"nodeinfo ":          "lk1 lk2 lk3 fs01 :4",
		"node remove fs01 ":  "lk1 lk2 lk3 :4",
		"locks --node ":      "lk1 lk2 lk3 fs01 :4",
		"locks --lockspace ": "farm7:data gfs01 :4",
		"journals ":          "farm7:data gfs01 :4",
		"shutdown ":          "lk1 lk2 lk3 :4",
		"status --server ":   "lk1 lk2 lk3 :4",
		"fence ":             "list pause rehearse resume show :4",
		"config diff ":       ":0",
		"version ":           ":4",
	} {
		r := on(c, append([]string{"__completeNoDesc"}, strings.Split(line, " ")...)...)
		if got := strings.Join(strings.Fields(r.Stdout), " "); got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
	if r := run("completion", "bash"); !strings.Contains(r.Stdout, "complete -o default -F __start_gulm_tool gulm_tool\n") {
		t.Errorf("lines of the script are folded: %+v", r)
	}
}
