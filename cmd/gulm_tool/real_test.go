package main

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
)

// patience is the time limit for each step of a real cluster.
const patience = time.Minute

// eventually runs a command line until its result satisfies a condition.
func eventually(t *testing.T, what string, good func(tooltest.Result) bool, args ...string) tooltest.Result {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(patience)
	for {
		r := run(args...)
		if good(r) {
			return r
		}
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("%s: not within %v: %+v", what, patience, r)
		}
	}
}

// realCluster configures real lock servers, and the nodes fs01 and fs02, which only an operator fences.
func realCluster(t *testing.T, servers int, secure bool) *testbed.Cluster {
	t.Helper()
	return testbed.NewCluster(t, localcluster.Config{
		Name: "farm7", Servers: localcluster.Names("lk", servers), Nodes: []string{"fs01", "fs02"}, TLS: secure,
		Devices: `people { agent = "fence_manual" }`, Methods: func(string) string { return "m { people { } }" },
	})
}

// realServer starts lock_gulmd as a process of its own; it returns the folder of the configuration and the address, too.
func realServer(t *testing.T) (dir, address string, server *proctest.Command) {
	t.Helper()
	c := realCluster(t, 1, false)
	return c.ConfigDir(), c.Addresses()[0], c.StartServer("lk1")
}

// login logs a node in and joins the lockspace.
func login(ctx context.Context, t *testing.T, node string, addresses ...string) *client.Lockspace {
	t.Helper()
	n, err := client.Dial(ctx, client.Config{Cluster: "farm7", Node: node, Servers: addresses, BootID: node + "-boot-1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	ls, err := n.Join(ctx, "farm7:data", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return ls
}

// TestRealServer: with a real lock_gulmd, the lock of a node that is expired by force is
// released after an acknowledgement.
func TestRealServer(t *testing.T) {
	unfolded(t)
	dir, address, server := realServer(t)
	flags := []string{"--config", dir}
	args := func(more ...string) []string { return append(flags[:len(flags):len(flags)], more...) }
	ok := func(r tooltest.Result) bool { return r.Code == 0 }
	eventually(t, "a master", ok, args("status")...)

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	holder, waiter := login(ctx, t, "fs01", address), login(ctx, t, "fs02", address)
	if _, err := holder.Lock(ctx, "inode\x00\x07", client.EX); err != nil {
		t.Fatal(err)
	}
	granted := make(chan error, 1)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() {
		_, err := waiter.Lock(ctx, "inode\x00\x07", client.PR)
		granted <- err
	})

	r := eventually(t, "the waiter", func(r tooltest.Result) bool { return strings.Contains(r.Stdout, "blocked by") }, args("locks", "--contended")...)
	if !strings.Contains(r.Stdout, `farm7:data "inode\x00\a"`) || !strings.Contains(r.Stdout, "(EX)") {
		t.Errorf("locks:\n%s", r.Stdout)
	}
	if r := run(args("ack", "fs01", "--yes")...); r.Code != gulmerr.ExitNotFound || !strings.Contains(r.Stderr, "it is logged in") {
		t.Errorf("nothing to acknowledge yet: %+v", r)
	}
	if r := run(args("expire", "--yes", "fs01", "--reason", "test")...); r.Code != 0 {
		t.Fatalf("expire: %+v", r)
	}
	if r := run(args("expire", "--yes", "fs01", "--reason", "test")...); r.Code != gulmerr.ExitRefused {
		t.Errorf("expired twice: %+v", r)
	}
	if r := run(args("expire", "--yes", "fs09", "--reason", "test")...); r.Code != gulmerr.ExitNotFound {
		t.Errorf("expire an unknown node: %+v", r)
	}
	eventually(t, "the fence", func(r tooltest.Result) bool {
		return r.Code == 0 && strings.Contains(r.Stdout, "forced: test") && strings.Contains(r.Stdout, "gulm_tool ack fs01")
	}, args("status")...)
	select {
	case err := <-granted:
		t.Fatalf("the lock was granted before the fence: %v", err)
	default:
	}
	if r := run(args("locks")...); !strings.Contains(r.Stdout, "retained until fs01 is fenced") || !strings.Contains(r.Stdout, "(EX, retained)") {
		t.Errorf("locks:\n%s%s", r.Stdout, r.Stderr)
	}
	if r := tooltest.Run(Main, "fs01\n", args("ack", "fs01")...); r.Code != 0 {
		t.Fatalf("ack: %+v", r)
	}
	if err := <-granted; err != nil {
		t.Errorf("the waiter after the acknowledgement: %v", err)
	}
	if r := run(args("nodeinfo", "fs01")...); r.Code != 0 || !strings.Contains(r.Stdout, "acknowledged by ") {
		t.Errorf("%+v", r)
	}

	// The only server is the quorum.
	if r := run(args("shutdown", "lk1")...); r.Code != gulmerr.ExitRefused || !strings.Contains(r.Stderr, "--force") {
		t.Errorf("shutdown with a node logged in: %+v", r)
	}
	if err := waiter.Node().Logout(ctx); err != nil {
		t.Error(err)
	}
	var status parsedStatus
	if err := json.Unmarshal([]byte(run(args("status", "--json")...).Stdout), &status); err != nil || status.Sessions != 0 || status.Locks != 0 {
		t.Errorf("%v: %+v", err, status)
	}
	if r := run(args("shutdown", "lk1")...); r.Code != 0 {
		t.Fatalf("shutdown: %+v", r)
	}
	server.Exits(lockserver.ExitLeft)
	if r := run(args("status")...); r.Code != gulmerr.ExitNoQuorum {
		t.Errorf("after the shutdown: %+v", r)
	}
}
