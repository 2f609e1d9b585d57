//go:build e2e

package demo

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// lineWriter is the demo's output. The story does not continue until the function has returned.
type lineWriter func(line string)

func (w lineWriter) Write(p []byte) (int, error) {
	w(string(p))
	return len(p), nil
}

// tellDisturbed runs a story and calls disturb after each line that it prints.
func tellDisturbed(ctx context.Context, t *testing.T, opt Options, disturb func(c *cluster, line string)) (*report, error) {
	t.Helper()
	proctest.SharePriority(t)
	c, err := newCluster(t.TempDir(), setupOf(opt))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Close()
		for _, name := range slices.Concat(c.Servers, c.Nodes) {
			if p := c.Process(name); t.Failed() && p != nil {
				t.Logf("%s:\n%s", name, p.Log())
			}
		}
	})
	r := &report{began: time.Now(), out: lineWriter(func(line string) {
		t.Log(strings.TrimSpace(line))
		disturb(c, line)
	})}
	return r, (&story{report: r, c: c}).tell(ctx, opt)
}

// checkStory runs a story, which must reach its end and keep all promises. It returns the text of the timeline.
func checkStory(t *testing.T, opt Options, disturb func(c *cluster, line string)) (timeline string) {
	t.Helper()
	r, err := tellDisturbed(t.Context(), t, opt, disturb)
	if err != nil || !r.allKept() {
		t.Fatalf("error %v, promises %+v", err, r.Promises)
	}
	if opt.ShowLease && r.Lease.Unprotected == 0 {
		t.Errorf("the lease has let no late write through: %+v", r.Lease)
	}
	for _, e := range r.Timeline {
		timeline += e.Text + "\n"
	}
	return timeline
}

var stories = map[string]Options{"fence and lease": {ShowLease: true}, "recovery": {Story: StoryRecovery}}

func TestStories(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	for name, opt := range stories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkStory(t, opt, func(*cluster, string) {})
		})
	}
}

// On a loaded machine the master has started the agent by the time it is killed. Nothing reports the agent's
// exit then, so n2 may log in only after the agent's timeout and the settle time.
func TestStory_MasterKilledWhileAgentRuns(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	timeline := checkStory(t, Options{}, func(c *cluster, line string) {
		if !strings.Contains(line, "expires n2") {
			return
		}
		status, err := c.waitForStatus(t.Context(), "the agent", func(s *gulmv1.StatusReply) bool {
			return len(nodeOf(s, "n2").GetFence().GetAttempts()) > 0
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(fenceDelay * time.Second / 2)
		// The agent goes on, and switches n2 off behind the master's back.
		if err := errors.Join(c.Process(status.GetServer()).Signal(syscall.SIGSTOP), c.proc("n2").waitForEnd(stepLimit)); err != nil {
			t.Fatal(err)
		}
	})
	for _, want := range []string{"it finds the pending fence of n2", "n2 cannot log in yet"} {
		if !strings.Contains(timeline, want) {
			t.Errorf("the timeline does not say %q", want)
		}
	}
}

// turningPoint matches the events after which a story depends on what the cluster does next.
var turningPoint = regexp.MustCompile(` s  (granted|stopped|expired|killed|lease) `)

// A stall is longer than a node may be silent. While the servers stall, nodes doubt their locks; while only
// the demo does, the cluster runs ahead of the story.
func TestStories_Stalls(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	const stall = (heartbeatRate*(allowedMisses+1) + fenceDelay + 1) * time.Second
	signalServers := func(c *cluster, s syscall.Signal) {
		for _, name := range c.Servers {
			if p := c.Process(name); p != nil {
				_ = p.Signal(s) // the story kills and stops servers
			}
		}
	}
	for name, opt := range stories {
		for _, stalled := range []string{"demo", "servers"} {
			t.Run(name+", "+stalled, func(t *testing.T) {
				t.Parallel()
				checkStory(t, opt, func(c *cluster, line string) {
					if !turningPoint.MatchString(line) {
						return
					}
					if stalled == "servers" {
						signalServers(c, syscall.SIGSTOP)
						defer signalServers(c, syscall.SIGCONT)
					}
					time.Sleep(stall)
				})
			})
		}
	}
}

// An interrupt ends a wait for a node, which would otherwise last until stepLimit.
func TestStory_Interrupted(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := tellDisturbed(ctx, t, Options{}, func(c *cluster, line string) {
		if strings.Contains(line, "n2 requests the lock") {
			if err := c.proc("n1").Signal(syscall.SIGSTOP); err != nil {
				t.Error(err)
			}
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the story ends with %v", err)
	}
}
