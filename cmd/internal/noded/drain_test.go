//go:build e2e

package noded

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func (f *farm) askDrain(node string, resume bool) (*gulmv1.DrainNodeReply, error) {
	reply, err := f.Admin("lk1").DrainNode(f.t.Context(), &gulmv1.DrainNodeRequest{Node: node, Operator: "alice", Resume: resume})
	return reply, gulmerr.FromStatus(err)
}

// drain takes all steps of a drain, after which so many jobs are left.
func (f *farm) drain(node string, left int) {
	f.t.Helper()
	f.eventually("the drain", func() bool {
		reply, err := f.askDrain(node, false)
		return err == nil && !reply.GetDue() && len(reply.GetJobs()) == left
	})
}

func (f *farm) resume(node string) {
	f.t.Helper()
	f.eventually("the end of the drain", func() bool {
		reply, err := f.askDrain(node, true)
		return err == nil && !reply.GetDrained()
	})
}

func (f *farm) awaitQueue(length int) {
	f.t.Helper()
	f.eventually("the queue", func() bool { return int(f.status().GetWaiters()) == length })
}

func TestDrain_RunsWaitOrAreSkippedAndTheDaemonStops(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	holder := f.run("n2", "echo held; read line")
	holder.reads(t, "held")
	waiter := f.run("n1", "echo held")
	f.awaitQueue(1)
	function := f.start("runner", []string{f.socket("n1")}, "runner")
	f.awaitQueue(2)
	f.drain("n1", 0)
	if !slices.ContainsFunc(f.status().GetNodes(), (*gulmv1.Node).GetDrained) {
		t.Error("the status shows no drain")
	}
	if _, err := f.askDrain("n2", false); !errors.Is(err, gulmerr.ErrInUse) {
		t.Errorf("drain of the last node: %v", err)
	}
	holder.say(t, "")
	holder.ends(t)
	wantSkip := func(when string) {
		t.Helper()
		for _, wait := range []string{"0", "1s"} {
			if run := f.run("n1", "true", "--wait", wait, "-E", "7"); run.ends(t) != 7 || !strings.Contains(run.Log.String(), "drained") {
				t.Errorf("--wait %s %s: %s", wait, when, run.Log.String())
			}
		}
	}
	wantSkip("with the daemon")
	f.procs["n1"].End(syscall.SIGTERM)
	wantSkip("without the daemon")
	f.startNode("n1")
	f.drain("n1", 0)
	f.resume("n1")
	function.reads(t, "held")
	function.End(syscall.SIGKILL)
	waiter.reads(t, "held")
	f.noneFenced()
}

func TestDrain_CommandFinishesWithItsInnerLocks(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	job := f.run("n1", "echo held; read line; gulm_tool run --lock inner --wait 0 -- echo inner")
	job.reads(t, "held")
	f.drain("n1", 1)
	job.say(t, "")
	job.reads(t, "inner")
	if status := job.ends(t); status != 0 {
		t.Errorf("status %d", status)
	}
	f.drain("n1", 0)
}

func TestDrain_ScriptFinishesWithItsInnerLocks(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	script := f.startHelper(`
with gulm_lock("outer"):
    say("held")
    input()
    with gulm_lock("inner", "--wait", "0"):
        subprocess.run(["gulm_run", "--lock", "child", "--wait", "0", "echo", "inner"], check=True)
with gulm_lock("next", "--wait", "0"):
    pass`)
	script.reads(t, "held")
	f.drain("n1", 1)
	script.say(t, "")
	script.reads(t, "inner")
	if script.ends(t) == 0 || !strings.Contains(script.Log.String(), "drained") {
		t.Errorf("a new lock on a drained node: %s", script.Log.String())
	}
}

func TestDrain_ServiceMovesOnlyToAStandbyThatAnswers(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2", "n3")
	serve := func(node string) *command { return f.run(node, "echo held; read line", "--announce", node) }
	first := serve("n1")
	first.reads(t, "held")
	if _, err := f.askDrain("n1", false); !errors.Is(err, gulmerr.ErrInUse) {
		t.Errorf("drain without a standby: %v", err)
	}
	holder, err := f.askEndJob(0, true)
	f.Must(err)
	moveTo := func(node string) error {
		req := &gulmv1.EndJobRequest{Lockspace: []byte("jobs"), Name: []byte("job"), Token: holder.GetToken(), Operator: "alice", To: node}
		_, err := f.Admin("lk1").EndJob(t.Context(), req)
		return gulmerr.FromStatus(err)
	}
	if err := moveTo("n3"); !errors.Is(err, gulmerr.ErrWrongState) {
		t.Errorf("move to a node that does not wait: %v", err)
	}
	second := serve("n2")
	f.awaitQueue(1)
	third := serve("n3")
	f.awaitQueue(2)
	f.Must(moveTo("n3"))
	third.reads(t, "held")
	f.awaitQueue(1)
	if _, err := f.askDrain("n2", false); err != nil {
		t.Errorf("drain of a standby: %v", err)
	}
	f.drain("n2", 0)
	f.resume("n2")
	f.awaitQueue(1)
	f.drain("n3", 0)
	second.reads(t, "held")

	serve("n1")
	f.awaitQueue(1)
	holder, err = f.askEndJob(0, true)
	f.Must(err)
	f.procs["n1"].End(syscall.SIGKILL)
	if err := moveTo("n1"); !errors.Is(err, gulmerr.ErrWrongState) {
		t.Errorf("move to a node that does not answer: %v", err)
	}
}
