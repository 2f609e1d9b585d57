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
	"lock_gulmd/server/diagnosis"
)

// TestFencePauseAndResume: both calls go to the master with the operator's name. A pause
// requires a reason; resuming without a pause changes nothing.
func TestFencePauseAndResume(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "fence/pause.txt", 0, on(c, "fence", "pause", "--reason", "switch upgrade"))
	golden(t, c, "fence/resume.json", 0, on(c, "fence", "resume", "--json"))
	golden(t, c, "fence/no_reason.txt", gulmerr.ExitUsage, on(c, "fence", "pause"))
	golden(t, c, "fence/no_verb.txt", gulmerr.ExitUsage, on(c, "fence"))
	want := []string{
		fmt.Sprintf("PauseFencing reason:\"switch upgrade\" operator:%q", tool.Operator()),
		fmt.Sprintf("ResumeFencing operator:%q", tool.Operator()),
	}
	if got := c.Servers[0].Requests(); !slices.Equal(got, want) {
		t.Errorf("requests %q, want %q", got, want)
	}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Refuse = map[string]error{"ResumeFencing": gulmerr.New(gulmerr.ErrNotPending, "automatic fencing is not paused")}
	})
	golden(t, c, "fence/not_paused.txt", 0, on(c, "fence", "resume"))
}

// TestFenceResume_AsksBeforeNodesAreFenced: the question names each node that is given to the fence
// agents when the pause ends. Without such a node it is not asked.
func TestFenceResume_AsksBeforeNodesAreFenced(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	resume := func(answer string, args ...string) tooltest.Result {
		return tooltest.Run(Main, answer, append([]string{"--config", c.Dir, "fence", "resume"}, args...)...)
	}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Breaker = &gulmv1.Breaker{Paused: true, Reason: "3 of 6 nodes vanished within 30s", MissingNodes: []string{"fs02", "fs03"}}
		s.Status.PendingFences = []*gulmv1.Fence{{Node: "fs01"}, {Node: "fs02"}}
	})
	golden(t, c, "fence/resume_unsure.txt", gulmerr.ExitCode(gulmerr.ErrCanceled), resume(""))
	if r := resume("yes\n", "--json"); r.Code != gulmerr.ExitFailed || r.Stdout != "" {
		t.Errorf("another word: %+v", r)
	}
	if got := c.Servers[0].Requests(); len(got) != 0 {
		t.Fatalf("resumed without a confirmation: %q", got)
	}

	for _, r := range []tooltest.Result{resume("farm7\n"), resume("", "--yes")} {
		if r.Code != 0 {
			t.Errorf("%+v", r)
		}
	}
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Breaker.MissingNodes, s.Status.PendingFences = nil, nil })
	if r := resume(""); r.Code != 0 {
		t.Errorf("no node is missing: %+v", r)
	}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Waits = []*gulmv1.Wait{{Kind: string(diagnosis.KindNotReturned), Node: "fs04"}}
	})
	if r := resume(""); r.Code == 0 || !strings.Contains(r.Stdout, "may still run: fs04") {
		t.Errorf("a node has not returned since quorum was lost: %+v", r)
	}
}

// TestStatus_Paused: status shows a pause first, and fence devices that would fail.
func TestStatus_Paused(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Breaker = &gulmv1.Breaker{
			Paused: true, Reason: "4 of 6 nodes vanished within 30s", SinceMs: 1_700_000_000_000, Trips: 1, Missing: 4, LoggedIn: 6,
		}
		s.Status.FaultyFences = []string{"fs01", "lk2"}
	})
	golden(t, c, "fence/status.txt", 0, on(c, "status"))
	golden(t, c, "fence/status.json", 0, on(c, "status", "--json"))
}
