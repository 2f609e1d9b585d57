//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// kernelUser is a node whose kernel has the lockspace "data".
type kernelUser struct {
	*user
	number uint32
	mu     sync.Mutex
	asked  *gulmv1.KernelLocksQuery
	answer []*gulmv1.KernelLocks // parts; none for a daemon that does not answer
}

// bootKernel boots a node and makes it a member.
func (w *world) bootKernel(name string, answer ...*gulmv1.KernelLocks) *kernelUser {
	w.t.Helper()
	u := &kernelUser{answer: answer}
	booted := make(chan struct{})
	u.user = w.boot(name, func(c *client.Config) {
		client.Internal().Daemon(c).OnKernelLocks = func(q *gulmv1.KernelLocksQuery) {
			<-booted
			u.mu.Lock()
			defer u.mu.Unlock()
			u.asked = q
			for i, part := range u.answer {
				client.Internal().Machine(u.node).Kernel().SendKernelLocks(&gulmv1.KernelLocks{
					Id: q.GetId(), Resources: part.GetResources(), RangeFiles: part.GetRangeFiles(), Missing: part.GetMissing(), Truncated: part.GetTruncated(), Last: i == len(u.answer)-1,
				})
			}
		}
	})
	close(booted)
	client.Internal().Machine(u.node).Kernel().ShowKernelUses(map[string]string{"dlm:data": "GFS2 /srv"}, false)
	ls, err := u.node.Join(w.t.Context(), "dlm:data", client.JoinOptions{})
	if err != nil {
		w.t.Fatal(err)
	}
	ready := make(chan machine.View, 100)
	err = client.Internal().Kernel(ls).EnterViews(w.t.Context(), func(v machine.View) {
		if v.Phase == machine.ViewReady {
			ready <- v
		}
		_ = client.Internal().Kernel(ls).ConfirmView(context.Background(), v, machine.NoJournal) // fails when the node has failed
	})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, m := range (<-ready).Members {
		if m.Node == name {
			u.number = uint32(m.Number)
		}
	}
	return u
}

// kernelLocks lists the locks of kernels as text, and what is missing.
func (w *world) kernelLocks(req *gulmv1.LocksRequest) (lines, missing []string) {
	w.t.Helper()
	stream, err := w.admin(w.Master()).Locks(w.t.Context(), req)
	if err != nil {
		w.t.Fatal(err)
	}
	_, err = drain(stream, func(r *gulmv1.LocksReply) {
		for _, x := range r.GetResources() {
			line := x.GetLockspace() + " " + x.GetStandsFor() + ":"
			for _, l := range x.GetLocks() {
				line += fmt.Sprintf(" %s/%d", l.GetNode(), l.GetLock())
				if l.GetRetained() {
					line += " retained"
				}
				for _, b := range l.GetBlockers() {
					line += fmt.Sprintf(" blocked by %s/%d", b.GetNode(), b.GetLock())
				}
			}
			lines = append(lines, line)
		}
		for _, f := range r.GetRangeFiles() {
			lines = append(lines, fmt.Sprintf("%s ranges of %s", f.GetLockspace(), f.GetName()))
		}
		missing = append(missing, r.GetMissing()...)
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return lines, missing
}

func kernelResource(name string, locks ...*gulmv1.Lock) *gulmv1.Resource {
	return &gulmv1.Resource{Lockspace: "dlm:data", Name: []byte(name), StandsFor: name, Locks: locks}
}

func kernelLock(node string, number uint64, mode gulmv1.Mode) *gulmv1.Lock {
	return &gulmv1.Lock{Node: node, Lock: number, Granted: mode, Requested: mode}
}

func kernelWaiter(node string, number uint64, mode gulmv1.Mode) *gulmv1.Lock {
	return &gulmv1.Lock{Node: node, Lock: number, Requested: mode, Queue: gulmv1.Queue_QUEUE_WAITING}
}

// TestS7_KernelLocksAreListed: the master puts together what the node daemons read, names what is missing, and keeps no operator
// waiting for a node that does not answer.
func TestS7_KernelLocksAreListed(t *testing.T) {
	const pr, ex = gulmv1.Mode_MODE_PR, gulmv1.Mode_MODE_EX
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.bootKernel("n1", &gulmv1.KernelLocks{Resources: []*gulmv1.Resource{
			kernelResource("inode 7", kernelLock("n1", 1, pr), kernelLock("n2", 1, pr), kernelWaiter("n3", 1, ex), kernelWaiter("n1", 2, pr)),
		}}, &gulmv1.KernelLocks{Resources: []*gulmv1.Resource{kernelResource("inode 5", kernelLock("n1", 3, ex))}})
		n2 := w.bootKernel("n2", &gulmv1.KernelLocks{Resources: []*gulmv1.Resource{kernelResource("inode 6", kernelLock("n2", 4, ex))}})
		n3 := w.bootKernel("n3", &gulmv1.KernelLocks{
			Missing: []string{"no debugfs"}, RangeFiles: []*gulmv1.RangeFile{{Lockspace: "dlm:data", Name: []byte("9")}},
		})

		all := []string{
			"dlm:data inode 5: n1/3", "dlm:data inode 6: n2/4",
			"dlm:data inode 7: n1/1 n2/1 n3/1 blocked by n1/1 blocked by n2/1 n1/2 blocked by n3/1",
			"dlm:data ranges of 9",
		}
		if got, missing := w.kernelLocks(&gulmv1.LocksRequest{}); !slices.Equal(got, all) || !slices.Equal(missing, []string{"node n3: no debugfs"}) {
			t.Errorf("locks %q\nmissing %q", got, missing)
		}
		if got, missing := w.kernelLocks(&gulmv1.LocksRequest{Limit: 1, Inode: 5}); !slices.Equal(got, []string{all[0], all[3]}) || len(missing) != 2 {
			t.Errorf("with a limit: %q, missing %q", got, missing)
		}
		if r := n2.asked.GetRequest(); r.GetLimit() != 1 || r.GetInode() != 5 || n2.asked.GetNodes()[n3.number] != "n3" {
			t.Errorf("the daemons were asked %v", n2.asked)
		}
		if got, missing := w.kernelLocks(&gulmv1.LocksRequest{Lockspace: "fs"}); got != nil || missing != nil {
			t.Errorf("another lockspace: %q, missing %q", got, missing)
		}

		n2.mu.Lock()
		n2.answer = nil
		n2.mu.Unlock()
		began := time.Now()
		got, missing := w.kernelLocks(&gulmv1.LocksRequest{})
		if len(got) != 3 || len(missing) != 2 || !strings.Contains(missing[1], "node n2 has not answered in time") || time.Since(began) > 10*time.Second {
			t.Errorf("without an answer of n2, after %v: %q, missing %q", time.Since(began), got, missing)
		}

		// n3 fails. Its fence does not succeed, so its locks are kept.
		w.Power.Set("n3", fencetest.Behaviour{Hang: true})
		w.Node("n3").Kill()
		w.awaitState("n3", member.Expired, time.Minute)
		n1.mu.Lock()
		n1.answer = []*gulmv1.KernelLocks{{Resources: []*gulmv1.Resource{kernelResource("inode 7", kernelLock("n3", 1, pr))}}}
		n1.mu.Unlock()
		got, missing = w.kernelLocks(&gulmv1.LocksRequest{})
		if !slices.Equal(got, []string{"dlm:data inode 7: n3/1 retained"}) || len(missing) != 2 || !strings.Contains(missing[0], "node n3 has failed") {
			t.Errorf("after a failure: %q, missing %q", got, missing)
		}
		if !slices.Equal(n1.asked.GetAbsent(), []uint32{n3.number}) {
			t.Errorf("nodes that cannot be asked: %v", n1.asked.GetAbsent())
		}

		status, err := w.admin(w.Master()).Status(t.Context(), &gulmv1.StatusRequest{})
		if err != nil || len(status.GetKernelLockspaces()) != 1 {
			t.Fatalf("status: %v, %v", status, err)
		}
		sp := status.GetKernelLockspaces()[0]
		if waits := strings.Join(sp.GetView().GetWaitsFor(), ", "); sp.GetUsedFor() != "GFS2 /srv" || !strings.HasPrefix(waits, "fence of node n3 (") {
			t.Errorf("lockspace of the kernel: %v", sp)
		}
	})
}
