//go:build e2e

package server_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestLeasesOnly_DeadMachineIsNoLogout(t *testing.T) {
	opt := leasesOnly(1, 3)
	opt.AlertProgram = filepath.Join(t.TempDir(), "alert")
	if err := os.WriteFile(opt.AlertProgram, []byte("#!/bin/sh\necho $GULM_ALERT_KIND >>\"$0.$GULM_ALERT_NODE\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	bubble(t, opt, func(t *testing.T, w *world) {
		dying, whole := w.bootIdle("n1", withPrograms()).leased(), client.Range{Owner: 1, End: 9, Kind: client.RangeWrite}
		dying.take("r", client.EX)
		if _, err := dying.RangeLock(t.Context(), "f", whole); err != nil {
			t.Fatal(err)
		}
		w.bootIdle("n2", withPrograms())
		stopping := w.bootIdle("n3", withPrograms()).leased()
		waiting := stopping.enqueue("r", client.EX)
		ranged := make(chan error, 1)
		go func() {
			_, err := stopping.RangeLock(t.Context(), "f", whole)
			ranged <- err
		}()
		w.Node("n1").Kill()
		w.Node("n2").Kill()
		w.awaitState("n1", member.Expired, lease)
		causes := w.Server("lk1").Picture(t.Context()).Waits.Causes
		if len(causes) != 1 || causes[0].Title != "n1 failed" || causes[0].Blocked != 2 || !strings.Contains(causes[0].Note, "lease") {
			t.Errorf("the requests wait for %+v", causes)
		}
		waiting.granted(2 * lease)
		if err := errors.Join(<-ranged, stopping.node.Logout(t.Context())); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)

		const failed, clean = "node_logged_in node_expired leases_ended", "node_logged_in node_logged_out"
		for node, want := range map[string]string{"n1": failed, "n2": failed, "n3": clean} {
			alerts, err := os.ReadFile(opt.AlertProgram + "." + node)
			if events := w.historyOf(node); events != want || strings.Join(strings.Fields(string(alerts)), " ") != want {
				t.Errorf("%s: events %q, alerts %q, %v", node, events, alerts, err)
			}
			if n := w.member(node); (n.State == member.LoggedOut) != (want == clean) {
				t.Errorf("%s is in state %v", node, n.State)
			}
		}
		if p := w.Server("lk1").Picture(t.Context()); len(p.Incidents) != 3 || len(p.Problems) != 2 { // one is the first election
			t.Errorf("the console has %+v and %+v", p.Incidents, p.Problems)
		}
	})
}

// shownTexts returns the sentences of the status, the console and the events of each running server.
func (w *world) shownTexts() (texts []string) {
	for _, name := range w.servers() {
		if w.Server(name) == nil {
			continue
		}
		texts = append(texts, w.status(name).GetWaitingFor()...)
		picture := w.Server(name).Picture(w.t.Context())
		for _, p := range picture.Problems {
			texts = append(texts, p.Title, p.Effect, fmt.Sprint(p.Steps))
		}
		for _, x := range picture.Incidents {
			texts = append(texts, x.Title, x.Story, fmt.Sprint(x.Steps))
		}
		w.view(name, func(s *state.State) {
			texts = append(texts, s.InUse("n1"))
			for _, e := range s.Events() {
				texts = append(texts, e.Describe())
			}
		})
	}
	return texts
}

// A text may say that there is no fence, and nothing else about one.
func TestLeasesOnly_NoTextAwaitsAFence(t *testing.T) {
	fence := regexp.MustCompile(`(?i)\bfenc(e|ing)|keep their locks`)
	denial := regexp.MustCompile(`without a fence|no fence|no machine is fenced|not fenced by agents|nothing is expired or fenced`)
	returns := func(w *world, hardware string) {
		w.Node("n1").Kill()
		time.Sleep(time.Second)
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			_, _ = boot.Dial(ctx, withPrograms(), func(c *client.Config) { c.Machine = hardware }) // the test checks the node's state
			<-ctx.Done()
		})
	}
	for name, fault := range map[string]func(*world){
		"reboot":        func(w *world) { returns(w, "n1") },
		"other machine": func(w *world) { returns(w, "another") },
		"power cut": func(w *world) {
			w.cutAllPower()
			w.StartAll()
			returns(w, "")
		},
		"recovery": func(w *world) {
			survivor, lost := w.wipeMajority()
			w.StartServer(lost[0])
			time.Sleep(3 * time.Second)
			w.recover(survivor, nil, lost...)
			returns(w, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, leasesOnly(3, 2), func(t *testing.T, w *world) {
				var seen sync.Map
				check := func(text string) {
					if _, again := seen.LoadOrStore(text, true); !again && fence.MatchString(denial.ReplaceAllString(text, "")) {
						t.Error(text)
					}
				}
				w.logs.on(func(e entry) { check(e.Message + " " + e.Attrs["err"] + " " + e.Attrs["reason"]) })
				w.bootIdle("n1", withPrograms()).leased().take("a", client.EX)
				w.bootIdle("n2").leased().take("b", client.EX)
				fault(w)
				for range 25 {
					time.Sleep(2 * time.Second)
					for _, text := range w.shownTexts() {
						check(text)
					}
				}
				if n := w.member("n1"); n.State != member.LoggedIn || n.Incarnation < 2 {
					t.Errorf("n1 has not returned: %+v", n)
				}
			})
		})
	}
}
