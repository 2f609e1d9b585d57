//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func (w *world) wantDrop(lockspace string, want error) {
	w.t.Helper()
	_, err := w.admin(w.Master()).DropValues(w.t.Context(), &gulmv1.DropValuesRequest{Lockspace: []byte(lockspace), Operator: "alice"})
	if !errors.Is(gulmerr.FromStatus(err), want) {
		w.t.Fatalf("drop %q: %v, want %v", lockspace, err, want)
	}
}

func (u *user) joinKeeping(name string) *client.Lockspace {
	u.w.t.Helper()
	ls, err := u.node.Join(u.w.t.Context(), name, client.JoinOptions{KeepValues: true})
	if err != nil {
		u.w.t.Fatal(err)
	}
	return ls
}

// leaveValue creates a lockspace that only a value keeps.
func (u *user) leaveValue(name string) {
	u.w.t.Helper()
	ls := u.joinKeeping(name)
	u.w.writeValue(ls, "version", "7")
	if err := ls.Leave(u.w.t.Context()); err != nil {
		u.w.t.Fatal(err)
	}
}

func TestDropValues_TheyAreNotValidAfterwards(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		u := w.boot("n1")
		u.leaveValue("orders")
		u.leaveValue("other")
		before := u.take("r", client.EX).Token()
		w.wantDrop("fs", gulmerr.ErrInUse)
		w.wantDrop("", gulmerr.ErrInvalid)
		w.wantDrop(strings.Repeat("x", 65), gulmerr.ErrInvalid)
		_, err := w.admin(w.others(w.Master())[0]).DropValues(t.Context(), &gulmv1.DropValuesRequest{Lockspace: []byte("orders"), Operator: "alice"})
		if !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNotMaster) {
			t.Errorf("at a standby: %v", err)
		}
		w.wantDrop("orders", nil)
		w.wantDrop("orders", gulmerr.ErrNoLockspace)
		if got := w.scrape(w.Master()); got["gulm_lockspaces"] != 2 || got["gulm_resources"] != 2 {
			t.Errorf("%v lockspaces and %v resources are left", got["gulm_lockspaces"], got["gulm_resources"])
		}

		w.KillServer(w.Master())
		ls := u.joinKeeping("orders")
		w.wantValue(ls, "version", notValid)
		w.writeValue(ls, "version", "8")
		w.wantValue(ls, "version", "8")
		w.wantValue(u.joinKeeping("other"), "version", "7")
		w.wantValue(u.joinKeeping("new"), "version", "")
		if after := w.lockValue(ls, "version", client.EX).Token(); after <= before {
			t.Errorf("token %d follows %d", after, before)
		}
	})
}

// visit logs a host in and out.
func (w *world) visit(core gulmv1.CoreServiceClient, host string) {
	w.t.Helper()
	id := fmt.Appendf(nil, "%16s", host)
	reply, err := core.Login(w.t.Context(), &gulmv1.LoginRequest{Cluster: "sim", Node: host, BootId: "a", LoginId: id})
	if err == nil {
		_, err = core.Logout(w.t.Context(), &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: id, Node: host})
	}
	if err != nil {
		w.t.Fatalf("%s: %v", host, err)
	}
}

func TestS9_HostsAndLockspacesComeAndGo(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		u := w.boot("n1")
		w.configure("nodes {", `nodes { unfenced = ["ci-*", "n2"]`)
		core, admin := w.core(w.Master()), w.admin(w.Master())
		w.visit(core, "n2")
		time.Sleep(2 * time.Minute) // the first rehearsal adds series
		type sizes struct{ records, lockspaces, resources, filter, statusNodes, series int }
		done := 0
		after := func(total int) (x sizes) {
			for ; done < total; done++ {
				name := fmt.Sprint("ci-", done)
				w.visit(core, name)
				u.leaveValue(name)
				if _, err := admin.DropValues(t.Context(), &gulmv1.DropValuesRequest{Lockspace: []byte(name), Operator: "alice"}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(5 * time.Second)
			w.view(w.Master(), func(s *state.State) {
				x.records, x.filter = len(s.Members().Nodes()), len(s.Locks().Counters().Dropped)
			})
			x.lockspaces, x.resources = w.counts().Lockspaces, w.counts().Resources
			x.statusNodes, x.series = len(w.status(w.Master()).GetNodes()), len(w.scrape(w.Master()))
			return x
		}
		early, late := after(proctest.Size(120, 2_000)), after(proctest.Size(300, 20_000))
		if early != late || late.records != 102 {
			t.Errorf("first %+v, then %+v", early, late)
		}
		t.Logf("after %d: %+v", done, late)
		for name, kept := range map[string]bool{"n2": true, "ci-0": false, fmt.Sprint("ci-", done-1): true} {
			if n := w.member(name); (n.Name != "") != kept || kept && n.State != member.LoggedOut {
				t.Errorf("%s: %+v", name, n)
			}
		}
		w.visit(core, "ci-0")
	})
}
