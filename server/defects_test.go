//go:build e2e

package server_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

func TestConfigure_RejectsWhatCannotFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		for _, c := range []struct{ old, changed, want string }{
			{`port = "n2"`, `plug = "N1"`, "same outlet"},
			{`port = "n2"`, `port = "n2" action = "off"`, "does not reboot"},
			{"fence_sim", "fence_dummy", "only pretends"},
		} {
			for _, dry := range []bool{true, false} {
				req := w.edited(c.old, c.changed)
				req.DryRun = dry
				if _, err := w.apply(req); !is(err, gulmerr.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%+v: %v", c, err)
				}
			}
		}
		if got := w.configure(`port = "n2"`, `plug = "other"`).GetVersion(); got != 2 {
			t.Errorf("version %d", got)
		}
	})
}

func TestS2_StoredDefectProvesNothing(t *testing.T) {
	for kind, c := range map[diagnosis.Kind]struct{ right, wrong string }{
		diagnosis.KindSharedOutlet:  {`port = "n2"`, `plug = "n1"`},
		diagnosis.KindFencePretends: {`"fence_sim" proves = "power"`, `"fence_dummy"`},
	} {
		files := func(text []byte) []byte { return bytes.Replace(text, []byte(c.right), []byte(c.wrong), 1) }
		bubble(t, gulmtest.ClusterOptions{Rewrite: files, Proves: "power"}, func(t *testing.T, w *world) {
			w.boot("n1")
			w.boot("n2")
			w.checkShown(kind, diagnosis.Warning)
			reply, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{Node: "n1"})
			if err != nil || reply.GetOutlets()[0].GetAlarm() == "" {
				t.Errorf("%s: device test: %v, %v", kind, reply, err)
			}
			if got := w.configure("nodes {", "nodes {\n\n").GetWarnings(); len(got) > 0 {
				t.Errorf("%s: new after its line has moved: %q", kind, got)
			}

			w.kill("n2")
			time.Sleep(10 * time.Minute)
			w.awaitState("n2", member.Expired, time.Second)
			w.configure(c.wrong, c.right)
			w.awaitState("n2", member.Fenced, 10*time.Minute)
		})
	}
}
