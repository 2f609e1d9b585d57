//go:build e2e

package server_test

import (
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Each moment from the admission of a disk to its vote has the same answer, and the next lost disk is replaced again.
func TestReplace_RepetitionChangesNothing(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		master := w.Master()
		name, admin := w.others(master)[0], w.admin(master)
		admitted := func(server string) string {
			t.Helper()
			_, err := admin.ReplaceServer(t.Context(), &gulmv1.ReplaceServerRequest{Server: server})
			generation := gulmerr.Meta(gulmerr.FromStatus(err), gulmerr.MetaAdmittedDisk)
			if generation != "" && strings.Contains(err.Error(), "data directory") {
				t.Errorf("advice for a healthy server: %v", err)
			}
			return generation
		}
		if admitted(master) == "" {
			t.Error("the master has no admitted disk")
		}
		for range 2 {
			old := admitted(name)
			w.WipeServer(name)
			if admitted(name) != "" {
				t.Fatal("a server that is down counts as replaced")
			}
			w.StartServer(name)
			w.letIn(name)
			disk := admitted(name)
			if old == "" || disk == "" || disk == old {
				t.Fatalf("disk %q was replaced by %q", old, disk)
			}
			for range 100 {
				time.Sleep(20 * time.Millisecond)
				if got := admitted(name); got != disk {
					t.Fatalf("disk %q, want %q", got, disk)
				}
			}
			w.awaitVoters()
			w.awaitServers()
		}
		if n := len(w.logs.find("new disk admitted")); n != 2 {
			t.Errorf("%d admissions", n)
		}
	})
}

func TestResume_RepetitionAddsNoEntry(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		admin, resume := w.admin(w.Master()), &gulmv1.ResumeFencingRequest{Operator: "alice"}
		if _, err := admin.PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "alice", Reason: "work"}); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.ResumeFencing(t.Context(), resume); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		before := w.Server(w.Master()).Status().LastIndex
		_, err := admin.ResumeFencing(t.Context(), resume)
		if after := w.Server(w.Master()).Status().LastIndex; !is(err, gulmerr.ErrNotPending) || after != before {
			t.Errorf("%v; the log ended at %d, and now at %d", err, before, after)
		}
	})
}
