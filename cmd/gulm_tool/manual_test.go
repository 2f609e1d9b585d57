//go:build e2e

package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// operatorAck is what servers report for locks that wait for an operator.
const operatorAck = "acknowledgement of node fs01 by an operator (gulm_tool ack fs01)"

// awaiting makes the first server report that fs01 is fenced and has logged in again, and
// that the locks it held wait for an operator.
func awaiting(c *tooltest.Cluster) {
	c.Expire("fs01")
	retained, held := lockOf(1, granted, ex, ex), lockOf(2, waiting, nl, pr)
	retained.Retained, retained.HeldFor = true, operatorAck
	held.Blockers = blockedBy(retained)
	c.Servers[0].Set(func(s *tooltest.Script) {
		nodes := s.Status.GetNodes()
		n := nodes[slices.IndexFunc(nodes, func(n *gulmv1.Node) bool { return n.GetName() == "fs01" })]
		n.State, n.Incarnation, n.AwaitsOperator, n.Awaiting = gulmv1.NodeState_NODE_STATE_LOGGED_IN, 4, true, 2
		n.Fence.State, n.Fence.By, n.Fence.SettledMs = gulmv1.FenceState_FENCE_STATE_SUCCEEDED, "power/rackpdu", 1_790_000_200_000
		s.Status.WaitingFor = []string{operatorAck}
		s.Status.Waits = []*gulmv1.Wait{{Kind: string(diagnosis.KindOperator), Node: "fs01", Text: operatorAck}}
		s.Locks = []*gulmv1.LocksReply{{
			Resources: []*gulmv1.Resource{{Lockspace: "alpha:gfs01", Name: []byte("a"), Locks: []*gulmv1.Lock{retained, held}}},
			RangeFiles: []*gulmv1.RangeFile{{Lockspace: "alpha:gfs01", Name: []byte("f"), Ranges: []*gulmv1.RangeLock{
				{Node: "fs01", Session: 1, Owner: 5, End: 9, Mode: ex, Token: 3, AgeMs: 60_000, Retained: true, HeldFor: operatorAck},
			}}},
		}}
		s.Journals = busyJournals()
		s.Journals.Lockspaces[0].Policy = gulmv1.Policy_POLICY_MANUAL
		s.Journals.Lockspaces[0].Journals[1] = &gulmv1.JournalInfo{
			Jid: 1, State: gulmv1.JournalState_JOURNAL_STATE_DIRTY, Node: "fs01", Incarnation: 3, AgeMs: 1500, WaitsFor: operatorAck,
		}
	})
}

// TestManual_golden: each command names the acknowledgement that the cluster waits for.
func TestManual_golden(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	awaiting(c)
	golden(t, c, "manual/nodeinfo.txt", 0, on(c, "nodeinfo", "fs01"))
	golden(t, c, "manual/nodeinfo.json", 0, on(c, "nodeinfo", "fs01", "--json"))
	golden(t, c, "manual/locks.txt", 0, on(c, "locks", "--blocked"))
	golden(t, c, "manual/locks.json", 0, on(c, "locks", "--json"))
	golden(t, c, "manual/journals.txt", 0, on(c, "journals"))
	golden(t, c, "manual/journals.json", 0, on(c, "journals", "--json"))
	t.Setenv("SUDO_USER", "alice")
	r := tooltest.Run(Main, "fs01\n", "--config", c.Dir, "ack", "fs01")
	r.Stdout = strings.ReplaceAll(r.Stdout, tool.Operator(), "OPERATOR")
	golden(t, c, "manual/ack.txt", 0, r)
}

// The prompt cites a fence only if that has ended the incarnation whose locks wait.
func TestManual_PromptCitesNoOtherFence(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	awaiting(c)
	for name, change := range map[string]func(*gulmv1.Node){
		"lost locks":             func(n *gulmv1.Node) { n.Unaccounted, n.Awaiting = true, 0 },
		"orphans after a fence":  func(n *gulmv1.Node) { n.Incarnation++ },
		"orphans without fences": func(n *gulmv1.Node) { n.Fence = nil },
	} {
		var n, before *gulmv1.Node
		c.Servers[0].Set(func(s *tooltest.Script) {
			nodes := s.Status.GetNodes()
			n = nodes[slices.IndexFunc(nodes, func(n *gulmv1.Node) bool { return n.GetName() == "fs01" })]
			before = proto.CloneOf(n)
			change(n)
		})
		r := tooltest.Run(Main, "\n", "--config", c.Dir, "ack", "fs01")
		said := strings.Join(strings.Fields(r.Stdout), " ")
		if !strings.Contains(said, "under the policy manual before its fence or reboot") || strings.ContainsAny(strings.ReplaceAll(said, "fs01", ""), "0123456789") {
			t.Errorf("%s: %+v", name, r)
		}
		c.Servers[0].Set(func(*tooltest.Script) {
			proto.Reset(n)
			proto.Merge(n, before)
		})
	}
}

// TestManual_realServer: with a real lock_gulmd, what a node held under the policy
// manual is released by an acknowledgement after the node has rebooted.
func TestManual_realServer(t *testing.T) {
	t.Parallel()
	c := realCluster(t, 1, false)
	c.Settings = testbed.ShortExpiry // a reboot counts after that silence
	c.Must(c.WriteConfig())
	dir, address, server := c.ConfigDir(), c.Addresses()[0], c.StartServer("lk1")
	args := func(more ...string) []string { return append([]string{"--config", dir}, more...) }
	eventually(t, "a master", func(r tooltest.Result) bool { return r.Code == 0 }, args("status")...)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	dead, other := loginManual(ctx, t, "fs01", "boot1", address), loginManual(ctx, t, "fs02", "boot1", address)
	if _, err := dead.Lock(ctx, "inode", client.EX); err != nil {
		t.Fatal(err)
	}
	if _, err := dead.RangeLock(ctx, "file", client.Range{Owner: 1, Kind: client.RangeWrite, End: 9}); err != nil {
		t.Fatal(err)
	}
	if r := run(args("expire", "--yes", "fs01", "--reason", "test")...); r.Code != 0 {
		t.Fatalf("expire: %+v", r)
	}
	if r := run(args("nodeinfo", "fs01")...); !strings.Contains(flat(r.Stdout), "waits for the operator: gulm_tool ack fs01") {
		t.Errorf("nodeinfo before the proof:\n%s", r.Stdout)
	}
	back := loginManual(ctx, t, "fs01", "boot2", address)
	eventually(t, "the proof", func(r tooltest.Result) bool {
		return strings.Contains(flat(r.Stdout), "succeeded by reboot") && strings.Contains(flat(r.Stdout), "gulm_tool ack fs01, for 2 locks")
	}, args("nodeinfo", "fs01")...)
	for _, ls := range []*client.Lockspace{back, other} {
		if _, err := ls.TryLock(ctx, "inode", client.CR); !errors.Is(err, client.ErrTryFailed) {
			t.Fatalf("granted without an acknowledgement: %v", err)
		}
	}
	if r := run(args("locks")...); strings.Count(flat(r.Stdout), operatorAck) != 2 {
		t.Errorf("locks:\n%s%s", r.Stdout, r.Stderr)
	}
	r := tooltest.Run(Main, "fs01\n", args("ack", "fs01")...)
	if r.Code != 0 || !strings.Contains(flat(r.Stdout), "wait for your acknowledgement") || !strings.Contains(flat(r.Stdout), "2, retained until you acknowledge") {
		t.Fatalf("ack: %+v", r)
	}
	if _, err := other.TryLock(ctx, "inode", client.EX); err != nil {
		t.Errorf("after the acknowledgement: %v", err)
	}
	if r := run(args("ack", "fs01", "--yes")...); r.Code != gulmerr.ExitNotFound {
		t.Errorf("a second acknowledgement: %+v", r)
	}
	if r := run(args("nodeinfo", "fs01")...); !strings.Contains(flat(r.Stdout), ", acknowledged by ") || strings.Contains(flat(r.Stdout), "waits for") {
		t.Errorf("nodeinfo after the acknowledgement:\n%s", r.Stdout)
	}
	for _, ls := range []*client.Lockspace{back, other} {
		if err := ls.Node().Logout(ctx); err != nil {
			t.Error(err)
		}
	}
	if r := run(args("shutdown", "lk1")...); r.Code != 0 {
		t.Fatalf("shutdown: %+v", r)
	}
	server.Exits(lockserver.ExitLeft)
}

// loginManual logs in an incarnation of a node and joins a lockspace of PolicyManual. The
// earlier incarnation must be silent, so that the new boot id proves its end.
func loginManual(ctx context.Context, t *testing.T, node, boot, address string) *client.Lockspace {
	t.Helper()
	container := false
	n, err := client.Dial(ctx, client.Config{
		Cluster: "farm7", Node: node, Servers: []string{address}, BootID: node + "-" + boot, Machine: node, Container: &container,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	ls, err := n.Join(ctx, "farm7:manual", client.JoinOptions{Policy: client.PolicyManual})
	if err != nil {
		t.Fatal(err)
	}
	return ls
}
