//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// bootWithJournal boots a member of the lockspace "data" that tells a journal.
func (w *world) bootWithJournal(name string, journal int) *user {
	w.t.Helper()
	u := w.boot(name)
	ls, err := u.node.Join(w.t.Context(), "dlm:data", client.JoinOptions{})
	if err != nil {
		w.t.Fatal(err)
	}
	kernel := client.Internal().Kernel(ls)
	err = kernel.EnterViews(w.t.Context(), func(v machine.View) {
		_ = kernel.ConfirmView(w.t.Context(), v, journal) // fails when the node has failed
	})
	if err != nil {
		w.t.Fatal(err)
	}
	time.Sleep(expiry)
	return u
}

func (u *user) showStorage(use string, storage *gulmv1.KernelStorage) {
	driver := client.Internal().Machine(u.node).Kernel()
	driver.ShowKernelUses(map[string]string{"dlm:data": use}, false)
	if storage != nil {
		driver.ShowKernelStorage(map[string]*gulmv1.KernelStorage{"dlm:data": storage})
	}
}

func (u *user) showLegs(inSync, written uint64) {
	u.showStorage("MD md0", &gulmv1.KernelStorage{LegsInSync: inSync, LegsWritten: written})
}

func TestStatus_JournalThatAMemberDoesNotKnow(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		const mounted = "GFS2 /srv"
		first := w.bootWithJournal("n1", 0)
		w.bootWithJournal("n2", 1).showStorage(mounted, nil) // as any later mount, and any daemon of 0.6.0
		added := w.bootWithJournal("n3", 2)
		for _, c := range []struct {
			name, use string
			journals  uint32
			isProblem bool
		}{
			{"spare journal", mounted, 3, false},
			{"mount that is about to fail", "", 2, false},
			{"spectator", names.MarkSpectator(mounted), 2, false},
			{"added journal", mounted, 2, true},
			{"after a new mount", mounted, 0, false},
		} {
			t.Log(c.name)
			first.showStorage(mounted, &gulmv1.KernelStorage{Journals: c.journals})
			added.showStorage(c.use, nil)
			time.Sleep(expiry)
			if !c.isProblem {
				w.checkHeadline("", diagnosis.Well)
			} else if p := w.checkHeadline(diagnosis.KindJournalUnknown, diagnosis.Warning); p.Node != "n1" || !strings.Contains(p.Effect, "n3 uses journal 2") {
				t.Errorf("%+v", p)
			}
		}
	})
}

func TestStatus_ReplayThatAMemberCannotDo(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		client.Internal().Machine(w.bootWithJournal("n1", 0).node).ShowWaits([]machine.NodeWait{{Kind: machine.WaitCannotReplay, Lockspace: "dlm:data", Text: "blocked"}})
		time.Sleep(expiry)
		p := w.checkHeadline(diagnosis.KindNodeCannotReplay, diagnosis.Stopped)
		if got := p.Steps[len(p.Steps)-1].Command; got != "gulm_tool expire --reason journal n1" {
			t.Errorf("the way out is %q", got)
		}
	})
}

func TestStatus_MembersWithDifferentLegs(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.bootWithJournal("n1", machine.NoJournal), w.bootWithJournal("n2", machine.NoJournal)
		w.bootWithJournal("n3", machine.NoJournal).showStorage("MD md0", nil) // a daemon of 0.6.0
		for _, c := range []struct {
			name   string
			n1, n2 [2]uint64 // in sync, written
			want   []string
		}{
			{"healthy", [2]uint64{0b11, 0b11}, [2]uint64{0b11, 0b11}, nil},
			{"one lacks a leg", [2]uint64{0b01, 0b01}, [2]uint64{0b11, 0b11}, []string{"MD md0 lacks leg 1 on n1."}},
			{"both lack it", [2]uint64{0b01, 0b01}, [2]uint64{0b01, 0b01}, nil},
			{"one rebuilds it", [2]uint64{0b01, 0b11}, [2]uint64{0b01, 0b01}, nil},
			{"the other only writes to it", [2]uint64{0b11, 0b11}, [2]uint64{0b01, 0b11}, nil},
			{"split", [2]uint64{0b01, 0b01}, [2]uint64{0b10, 0b10}, []string{"lacks leg 1 on n1.", "lacks leg 0 on n2."}},
			{"half of a RAID10", [2]uint64{0b0101, 0b0101}, [2]uint64{0b1111, 0b1111}, []string{"lacks leg 1 and leg 3 on n1."}},
			{"one cannot tell", [2]uint64{0b01, 0b01}, [2]uint64{0, 0}, nil},
		} {
			t.Log(c.name)
			n1.showLegs(c.n1[0], c.n1[1])
			n2.showLegs(c.n2[0], c.n2[1])
			time.Sleep(expiry)
			if c.want == nil {
				w.checkHeadline("", diagnosis.Well)
				time.Sleep(time.Minute)
				continue
			}
			w.checkHeadline(diagnosis.KindLegsDiffer, diagnosis.Handled)
			time.Sleep(time.Minute)
			p := w.checkHeadline(diagnosis.KindLegsDiffer, diagnosis.Stopped)
			if slices.ContainsFunc(c.want, func(want string) bool { return !strings.Contains(p.Effect, want) }) || strings.Contains(p.Effect, "n3") {
				t.Errorf("%s: %s", c.name, p.Effect)
			}
		}
	})
}

// A problem shows only its first sentences. If they hid one side of a split, the operator would fail a leg with the only copy of writes.
func TestStatus_SplitOfManyNodesShowsBothSides(t *testing.T) {
	const nodes = 7
	bubble(t, gulmtest.ClusterOptions{Nodes: nodes}, func(t *testing.T, w *world) {
		for n := 1; n < nodes; n++ {
			w.bootWithJournal(fmt.Sprint("n", n), machine.NoJournal).showLegs(0b01, 0b01)
		}
		w.bootWithJournal("n7", machine.NoJournal).showLegs(0b10, 0b10)
		time.Sleep(time.Minute)
		p := w.checkHeadline(diagnosis.KindLegsDiffer, diagnosis.Stopped)
		if !strings.Contains(p.Effect, "lacks leg 1 on n1, n2, n3, n4, n5, n6.") || !strings.Contains(p.Effect, "lacks leg 0 on n7.") {
			t.Error(p.Effect)
		}
	})
}

// The last report of a node that has failed with its site still has the leg of that site.
func TestStatus_LegsOfASilentNodeAreNoAlarm(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.bootWithJournal("n1", machine.NoJournal), w.bootWithJournal("n2", machine.NoJournal)
		n1.showLegs(0b11, 0b11)
		n2.showLegs(0b11, 0b11)
		time.Sleep(time.Minute)
		w.disconnect("n2")
		n1.showLegs(0b01, 0b01)
		for range 20 {
			time.Sleep(expiry / 10)
			for _, record := range w.status(w.Master()).GetWaits() {
				if record.GetKind() == string(diagnosis.KindLegsDiffer) {
					t.Fatal(record)
				}
			}
		}
	})
}

func TestStatus_NamesMembersWithUnknownLegs(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		check := func(when string, after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			w.checkHeadline("", diagnosis.Well)
			var named []string
			for _, notice := range w.Diagnose().Notices() {
				if notice.Kind == "legs_unknown" {
					named = append(named, notice.Nodes...)
				}
			}
			if !slices.Equal(named, want) {
				t.Errorf("%s: the notice names %q, want %q", when, named, want)
			}
		}
		older := w.bootWithJournal("n1", machine.NoJournal)
		older.showStorage("MD md0", nil) // a daemon of 0.6.0
		check("only one member", time.Minute)
		n2, n3 := w.bootWithJournal("n2", machine.NoJournal), w.bootWithJournal("n3", machine.NoJournal)
		n2.showLegs(0b11, 0b11)
		n3.showLegs(0, 0)
		check("n3 starts the array", expiry, "n1")
		check("n3 cannot read its legs", time.Minute, "n1", "n3")
		older.showLegs(0b11, 0b11)
		n3.showLegs(0b11, 0b11)
		check("all have told their legs", time.Minute)
		n2.showLegs(0, 0)
		check("n2 stops the array", expiry)
		for _, u := range []*user{older, n2, n3} {
			u.showStorage("GFS2 /srv", &gulmv1.KernelStorage{})
		}
		check("a file system", time.Minute)
	})
}
