//go:build e2e

package server_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
)

// space joins another lockspace.
func (u *user) space(name string, opt client.JoinOptions) *client.Lockspace {
	u.w.t.Helper()
	ls, err := u.node.Join(u.w.t.Context(), name, opt)
	if err != nil {
		u.w.t.Fatal(err)
	}
	return ls
}

func (w *world) lockValue(ls *client.Lockspace, name string, mode client.Mode) *client.Lock {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Minute)
	defer cancel()
	l, err := ls.Lock(ctx, name, mode, client.Value)
	if err != nil {
		w.t.Fatalf("lock %s: %v", name, err)
	}
	return l
}

func (w *world) unlockWith(l *client.Lock, value string) {
	w.t.Helper()
	l.SetValue([]byte(value))
	if err := l.UnlockWait(w.t.Context(), client.Value); err != nil {
		w.t.Fatal(err)
	}
}

// writeValue returns when the servers have acknowledged the write.
func (w *world) writeValue(ls *client.Lockspace, name, value string) {
	w.t.Helper()
	w.unlockWith(w.lockValue(ls, name, client.EX), value)
}

// notValid stands for any block with ValueNotValid in wantValue.
const notValid = "(not valid)"

func (w *world) wantValue(ls *client.Lockspace, name, want string) {
	w.t.Helper()
	l := w.lockValue(ls, name, client.PR)
	got := string(bytes.TrimRight(l.Value(), "\x00"))
	if l.Status()&client.ValueNotValid != 0 {
		got = notValid
	}
	if got != want {
		w.t.Errorf("value block of %s: %q, want %q", name, got, want)
	}
	if err := l.UnlockWait(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// loseEntries loses what f commits, with one bad disk. Of three servers, one standby is cut off during f, the other one
// forgets, and the master stays off.
func (w *world) loseEntries(f func()) {
	w.t.Helper()
	w.agree()
	master := w.Master()
	forgetful := master
	if others := w.others(master); len(others) > 0 {
		forgetful = others[0]
		w.Net.Partition(others[1:], []string{master, forgetful})
	}
	disk := w.CopyDisk(forgetful)
	f()
	if forgetful != master {
		w.PowerOffServer(master)
	}
	w.ForgetSince(forgetful, disk)
	w.Net.HealAll()
	w.AwaitMaster(time.Minute)
}

// TestDoubt_ValuesAreInvalidAfterLoss: no block whose write may be lost is read as valid, until it is written again.
func TestDoubt_ValuesAreInvalidAfterLoss(t *testing.T) {
	for name, servers := range map[string]int{"one server": 1, "three servers": 3} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: servers, Nodes: 2, Settings: "fence_start_delay = 10"}, valuesAfterLoss)
		})
	}
}

func valuesAfterLoss(t *testing.T, w *world) {
	a, b := w.boot("n1"), w.boot("n2")
	keep := client.JoinOptions{KeepValues: true}
	written, kept := a.space("kept", keep), b.space("kept", keep)
	for _, name := range []string{"old", "first", "queued", "holder"} {
		b.take(name, client.NL)
	}
	w.writeValue(a.Lockspace, "old", "v1")
	w.writeValue(written, "idle", "v1")
	holder, blocker := w.lockValue(b.Lockspace, "holder", client.EX), w.lockValue(b.Lockspace, "queued", client.EX)
	queued := make(chan *client.Lock, 1)
	go func() {
		l, _ := b.Lock(t.Context(), "queued", client.PR, client.Value)
		queued <- l
	}()
	time.Sleep(time.Second)

	w.loseEntries(func() {
		w.writeValue(a.Lockspace, "old", "v2")
		w.writeValue(a.Lockspace, "first", "v2")
		w.writeValue(written, "idle", "v2")
		w.writeValue(written, "unknown", "v2")
	})

	a = w.bootAfterFence("n1")
	for _, name := range []string{"old", "first"} {
		w.wantValue(b.Lockspace, name, notValid)
		w.writeValue(a.Lockspace, name, "v3")
		w.wantValue(b.Lockspace, name, "v3")
	}
	for _, name := range []string{"idle", "unknown"} {
		w.wantValue(kept, name, notValid)
		w.wantValue(kept, name, notValid) // also after its last lock has gone
		w.writeValue(kept, name, "v3")
		w.wantValue(kept, name, "v3")
	}
	if err := blocker.Unlock(); err != nil {
		t.Fatal(err)
	}
	if l := <-queued; l == nil || l.Status()&client.ValueNotValid == 0 {
		t.Error("a request that waited during the loss has no grant, or a valid block")
	}
	w.unlockWith(holder, "held")
	w.wantValue(b.Lockspace, "holder", "held")
	w.wantValue(b.Lockspace, "new resource", "")
}

// TestDoubt_ValuesStayValidIfNothingIsLost: the missing server shows that it has no later entries.
func TestDoubt_ValuesStayValidIfNothingIsLost(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		kept := w.boot("n1").space("kept", client.JoinOptions{KeepValues: true})
		w.writeValue(kept, "r", "v1")
		resent := w.lockValue(kept, "resent", client.EX)
		w.agree()
		master := w.Master()
		w.PowerOffServer(master)
		resent.SetValue([]byte("v1"))
		if err := resent.Unlock(client.Value); err != nil {
			t.Fatal(err)
		}
		w.ForgetSince(w.others(master)[0], w.CopyDisk(w.others(master)[0]))
		if !w.status(w.AwaitMaster(time.Minute)).GetInDoubt() {
			t.Fatal("no doubt is open")
		}
		time.Sleep(2 * expiry)
		w.StartServer(master)
		w.wantValue(kept, "r", "v1")
		w.wantValue(kept, "resent", "v1")
		w.wantValue(kept, "unwritten", "")
	})
}

// forgetEverywhere loses what f commits on all disks. All servers answer again, so no doubt is opened.
func (w *world) forgetEverywhere(f func()) {
	w.t.Helper()
	w.agree()
	disks := map[string]*replica.Memory{}
	for _, name := range w.servers() {
		disks[name] = w.CopyDisk(name)
	}
	f()
	for _, name := range w.servers() {
		w.PowerOffServer(name)
		w.SetDisk(name, disks[name])
	}
	w.StartAll()
	w.AwaitMaster(time.Minute)
}

// TestForgottenByAll_ValuesAreInvalid: no doubt is opened, and a node that has seen more of the log reveals the loss.
func TestForgottenByAll_ValuesAreInvalid(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 1}, func(t *testing.T, w *world) {
		kept := w.boot("n1").space("kept", client.JoinOptions{KeepValues: true})
		w.writeValue(kept, "r", "v1")
		w.forgetEverywhere(func() { w.writeValue(kept, "r", "v2") })
		w.wantValue(w.bootAfterFence("n1").space("kept", client.JoinOptions{KeepValues: true}), "r", notValid)
	})
}

func TestValue_SpoiledBeforeFirstWrite(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 1}, func(t *testing.T, w *world) {
		a := w.boot("n1")
		a.take("r", client.NL)
		w.wantValue(a.Lockspace, "r", "")
		if err := w.lockValue(a.Lockspace, "r", client.EX).UnlockWait(t.Context(), client.SpoilValue); err != nil {
			t.Fatal(err)
		}
		w.wantValue(a.Lockspace, "r", notValid)
	})
}

// TestLevel_NewClusterHasItBeforeItServes: otherwise a failover in its first second would leave it at level 1 for ten minutes.
func TestLevel_NewClusterHasItBeforeItServes(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		if got := w.level(); got != codec.Newest {
			t.Errorf("level %d, want %d", got, codec.Newest)
		}
	})
}

// TestDoubt_ResentWriteIsNotValid: the servers had applied a write whose reply did not arrive, and a later one of another
// node. Both are lost. The first is sent again, and must not pass for the newest.
func TestDoubt_ResentWriteIsNotValid(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		a.take("r", client.NL)
		l := w.lockValue(a.Lockspace, "r", client.EX)
		w.loseEntries(func() {
			w.Net.CutOneWay("lk1", "n1")
			l.SetValue([]byte("v1"))
			if err := l.Unlock(client.Value); err != nil {
				t.Fatal(err)
			}
			w.writeValue(b.Lockspace, "r", "v2")
			w.Net.Break("lk1", "n1") // the reply must not arrive later
		})
		b = w.bootAfterFence("n2")
		w.wantValue(b.Lockspace, "r", notValid)
		w.writeValue(a.Lockspace, "r", "v3")
		w.wantValue(b.Lockspace, "r", "v3")
		w.wantFenced("n2")
	})
}
