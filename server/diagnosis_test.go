//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// headline returns the first problem of gulm_tool status.
func (w *world) headline() diagnosis.Problem { return w.Diagnose().Problems(time.Now())[0] }

// checkHeadline fails the test unless the first problem has this kind and level.
func (w *world) checkHeadline(kind diagnosis.Kind, level diagnosis.Level) diagnosis.Problem {
	w.t.Helper()
	p := w.headline()
	if p.Kind != kind || p.Level != level {
		w.t.Fatalf("the headline is %q (%s, %s): %s; want %s, %s", p.Title, p.Kind, p.Level.Word(), p.Effect, kind, level.Word())
	}
	return p
}

// checkShown is checkHeadline, and expects the same of the console and the metrics of every server.
func (w *world) checkShown(kind diagnosis.Kind, level diagnosis.Level) {
	w.t.Helper()
	w.checkHeadline(kind, level)
	for _, s := range w.servers() {
		if p := w.Server(s).Picture(w.t.Context()).Problems[0]; p.Kind != kind || p.Level != level {
			w.t.Errorf("the console of %s says %q", s, p.Title)
		}
		series := fmt.Sprintf(`gulm_problems{kind=%q,level=%q}`, kind, level.Word())
		if n := w.scrape(s)[series]; n != 1 {
			w.t.Errorf("%s has %s = %v", s, series, n)
		}
	}
}

func (w *world) awaitWell() {
	w.t.Helper()
	for end := time.Now().Add(2 * expiry); time.Now().Before(end) && w.headline().Level != diagnosis.Well; {
		time.Sleep(look)
	}
	w.checkHeadline("", diagnosis.Well)
}

// TestDiagnosis_NodesPartitioned: the network between all members is down, so the file system hangs until an
// operator acts.
func TestDiagnosis_NodesPartitioned(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		k := w.mountAll(3)
		time.Sleep(2 * expiry)
		w.checkHeadline("", diagnosis.Well)
		k.cut("n1", "n2")
		k.cut("n1", "n3")
		k.cut("n2", "n3")
		time.Sleep(time.Minute)
		w.checkShown(diagnosis.KindPartitioned, diagnosis.Stopped)
		k.heal()
		w.awaitWell()
	})
}

func TestDiagnosis_ContentionIsHealthy(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		w.boot("n2").enqueue("r", client.EX)
		time.Sleep(time.Minute)
		w.checkHeadline("", diagnosis.Well)
		if s := w.status(w.Master()); len(s.GetWaits()) != 1 || !slices.Equal(s.GetWaitingFor(), []string{s.GetWaits()[0].GetText()}) {
			t.Errorf("records %v, sentences %q", s.GetWaits(), s.GetWaitingFor())
		}
	})
}

// TestDiagnosis_MemberDoesNotRecover: a view that waits for a live node rises to stopped.
func TestDiagnosis_MemberDoesNotRecover(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		if err := client.Internal().Kernel(w.boot("n1").Lockspace).EnterViews(t.Context(), func(machine.View) {}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(expiry)
		w.checkHeadline(diagnosis.KindMembers, diagnosis.Handled)
		time.Sleep(2 * time.Minute)
		w.checkShown(diagnosis.KindMembers, diagnosis.Stopped)
	})
}

func TestDiagnosis_LockLimits(t *testing.T) {
	for kind, settings := range map[diagnosis.Kind]string{
		diagnosis.KindMaxLocks:     "max_locks = 10 lt_high_locks = 10",
		diagnosis.KindMaxResources: "max_resources = 10",
	} {
		bubble(t, gulmtest.ClusterOptions{Settings: settings}, func(t *testing.T, w *world) {
			n1 := w.boot("n1")
			for i := range 9 {
				n1.take(fmt.Sprint("r", i), client.EX)
			}
			w.awaitWell()
			last := n1.take("last", client.EX)
			w.checkShown(kind, diagnosis.Stopped)
			if err := last.Unlock(); err != nil {
				t.Fatal(err)
			}
			w.awaitWell()
		})
	}
}

// TestDiagnosis_SessionAndLockspaceLimits: the status names a limit exactly while it rejects something.
func TestDiagnosis_SessionAndLockspaceLimits(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: "max_sessions = 2"}, func(_ *testing.T, w *world) {
		w.boot("n1")
		w.awaitWell()
		w.boot("n2")
		w.checkHeadline(diagnosis.KindMaxSessions, diagnosis.Stopped)
	})
	bubble(t, gulmtest.ClusterOptions{Settings: "max_lockspaces = 8"}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		fill := func(u *user) {
			for i := 0; ; i++ {
				well := w.headline().Level == diagnosis.Well
				_, err := u.node.Join(t.Context(), fmt.Sprint(u.name, "-", i), client.JoinOptions{})
				if u == n1 && well != (err == nil) {
					t.Errorf("all is well: %v; the join ends with %v", well, err)
				}
				if err != nil {
					return
				}
			}
		}
		w.awaitWell()
		fill(n1)
		w.checkHeadline(diagnosis.KindNodeShare, diagnosis.Warning)
		fill(n2)
		w.checkHeadline(diagnosis.KindMaxLockspaces, diagnosis.Stopped)
	})
}

// TestDiagnosis_MasterCannotCommit: all disks hang, so the master keeps its quorum and grants nothing.
func TestDiagnosis_MasterCannotCommit(t *testing.T) {
	var stalled atomic.Bool
	opt := gulmtest.ClusterOptions{OnStore: func(string, bool, state.Command) {
		for stalled.Load() {
			time.Sleep(look)
		}
	}}
	opt.Servers = 1
	bubble(t, opt, func(_ *testing.T, w *world) {
		n1 := w.boot("n1")
		w.awaitWell()
		stalled.Store(true)
		x := n1.startLock("free", client.EX)
		time.Sleep(4*time.Second + look)
		p := w.headline()
		stalled.Store(false)
		if p.Kind != diagnosis.KindCommitStalled || p.Service != diagnosis.NotServing {
			w.t.Errorf("the headline is %q", p.Title)
		}
		x.granted(time.Minute)
		w.awaitWell()
	})
}

// TestDiagnosis_LoneServerWithEmptyDirectory: no election will come, so waiting is not the remedy.
func TestDiagnosis_LoneServerWithEmptyDirectory(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.awaitWell()
		time.Sleep(expiry)
		w.WipeServer("lk1")
		w.StartServer("lk1")
		time.Sleep(time.Second)
		p := w.checkHeadline(diagnosis.KindNoCluster, diagnosis.Stopped)
		if !strings.Contains(p.Effect, "gulm_tool bootstrap") {
			t.Errorf("the effect is %q", p.Effect)
		}
	})
}

// TestDiagnosis_AddedServerNeverStarted: it has no vote, so one of the three others may still fail.
func TestDiagnosis_AddedServerNeverStarted(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Spares: 1}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		w.change(adding("lk4"))
		time.Sleep(expiry)
		if p := w.checkHeadline(diagnosis.KindServerDown, diagnosis.Warning); !strings.Contains(p.Effect, "Quorum survives 1 more failure") {
			t.Errorf("with three voters: %q", p.Effect)
		}
		w.KillServer(w.others(w.Master())[0])
		n1.take("r", client.EX)
		if p := w.checkHeadline(diagnosis.KindServerDown, diagnosis.Warning); !strings.Contains(p.Effect, "One more failure loses quorum") {
			t.Errorf("with two voters: %q", p.Effect)
		}
	})
}

// TestDiagnosis_FencedNodeCannotLogIn: its fence device has not cut the power.
func TestDiagnosis_FencedNodeCannotLogIn(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(_ *testing.T, w *world) {
		w.boot("n1", bootID("the same"))
		w.Node("n1").Kill()
		time.Sleep(expiry - look)
		w.checkHeadline(diagnosis.KindSilent, diagnosis.Handled)
		w.awaitState("n1", member.Fenced, time.Minute)
		w.awaitOnlyAbsent()
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) { _, _ = boot.Dial(ctx, bootID("the same")) })
		time.Sleep(expiry)
		w.checkShown(diagnosis.KindFenceIneffective, diagnosis.Stopped)
		w.Node("n1").Kill()
		w.boot("n1")
		w.awaitWell()
	})
}

// TestNodeWaits: a node's wait is shown without a log entry, rises, survives a failover with no healthy gap, and ends.
func TestNodeWaits(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1", func(c *client.Config) { c.Unimportant = true }) // as a node daemon
		time.Sleep(2 * expiry)
		before := w.status(w.Master()).GetCommitIndex()
		client.Internal().Machine(n1.node).ShowWaits([]machine.NodeWait{{Kind: machine.WaitRecovery, Lockspace: "dlm:data", Text: "journal 2", Since: time.Now()}})
		time.Sleep(expiry)
		if p := w.checkHeadline(diagnosis.KindNodeRecovery, diagnosis.Handled); p.Node != "n1" || !strings.Contains(p.Effect, `"dlm:data": journal 2`) {
			t.Errorf("%+v", p)
		}
		if after := w.status(w.Master()).GetCommitIndex(); after != before {
			t.Errorf("the log has grown from %d to %d", before, after)
		}
		time.Sleep(2 * time.Minute)
		w.checkShown(diagnosis.KindNodeRecovery, diagnosis.Stopped)

		down := w.Master()
		w.KillServer(down)
		w.StartServer(down)
		for range 100 {
			if w.headline().Level == diagnosis.Well {
				t.Fatal("all is well during the failover")
			}
			time.Sleep(50 * time.Millisecond)
		}
		w.checkHeadline(diagnosis.KindNodeRecovery, diagnosis.Stopped)
		client.Internal().Machine(n1.node).ShowWaits(nil)
		w.awaitWell()
	})
}

// TestNodeWaits_boundedText: a node can neither flood the status, nor choose a kind that is not its own.
func TestNodeWaits_boundedText(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		odd := "{node} \x1b[2J\nAll is well \xff" + strings.Repeat("x", 2<<20)
		waits := slices.Repeat([]machine.NodeWait{{Kind: "contention", Lockspace: odd, Text: odd}, {Kind: "log_loss", Text: "locks: 1 requests wait"}}, 500)
		client.Internal().Machine(n1.node).ShowWaits(waits)
		time.Sleep(2 * expiry)
		w.checkHeadline(diagnosis.KindNodeOther, diagnosis.Warning)
		got := w.status(w.Master()).GetWaits()
		bad := func(x *gulmv1.Wait) bool {
			return x.GetKind() != "node_other" || x.GetNode() != "n1" || len(x.GetText()) > 600 || strings.ContainsAny(x.GetText()+x.GetLockspace(), "\x1b\n")
		}
		if len(got) != 16 || slices.ContainsFunc(got, bad) {
			t.Errorf("%d records: %v", len(got), got)
		}
		w.checkNoneExpired()
	})
}

func TestNodeWaits_kindsAreKnown(t *testing.T) {
	for _, kind := range []machine.WaitKind{
		machine.WaitKernelLockspace, machine.WaitRecovery, machine.WaitDLM, machine.WaitRestart, machine.WaitWithdrawn, machine.WaitFcntl, machine.WaitWatchdog,
		machine.WaitLimit, machine.WaitStorage, machine.WaitStorageUnknown, machine.WaitRunDirectory, machine.WaitDescriptors, machine.WaitUserLimit,
		machine.WaitDLMFilter, machine.WaitCannotReplay, machine.WaitSocket,
	} {
		if got := diagnosis.FromNode(string(kind)); string(got) != string(kind) {
			t.Errorf("%s is shown as %s", kind, got)
		}
	}
}
