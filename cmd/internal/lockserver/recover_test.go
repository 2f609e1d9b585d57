//go:build e2e

package lockserver

import (
	"os"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestRecover: the data folders of two servers are gone for good. The third begins a new cluster in the same
// process, an empty one is let in, and a node gets the lock of another one when that is fenced. The old
// folder of a server is refused.
func TestRecover(t *testing.T) {
	proctest.Long(t)
	f := newFarm(t, localcluster.Config{Settings: testbed.ShortExpiry, ServerArgs: quickElections})
	data := func(name string) string { return f.Machine(name).DataDir }
	f.StartServers()
	take := func(node string) *client.Lock {
		t.Helper()
		space, err := f.Login(node).Join(t.Context(), "fs", client.JoinOptions{})
		if err != nil {
			t.Fatal(err)
		}
		l, err := space.Lock(t.Context(), "x", client.EX)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	before := take("fs01").Token()

	for _, name := range []string{"lk2", "lk3"} {
		f.Kill(name)
		if err := os.Rename(data(name), data(name)+".old"); err != nil {
			t.Fatal(err)
		}
	}
	f.StartServer("lk2")
	var reply *gulmv1.RecoverClusterReply
	recover := func(off ...string) (err error) {
		stream, err := f.Admin("lk1").RecoverCluster(t.Context())
		if err == nil {
			err = stream.Send(&gulmv1.RecoverClusterRequest{Off: off, Operator: "alice"})
		}
		if err == nil {
			reply, err = stream.CloseAndRecv()
		}
		return err
	}
	proctest.Eventually(f.T, func() string {
		if err := recover(); err != nil {
			return err.Error() // it still has a master, or lk2 is starting
		}
		if slices.Contains(reply.GetUnconfirmed(), "lk2") {
			return "lk2 does not listen yet: " + reply.String()
		}
		return ""
	})
	if !slices.Equal(reply.GetUnconfirmed(), []string{"lk3"}) {
		t.Fatalf("to be confirmed are %v", reply)
	}
	if err := recover("lk3"); err != nil || !slices.Equal(reply.GetFenced(), []string{"fs01", "fs02", "lk3"}) {
		t.Fatalf("recovery: %v, %v", reply, err)
	}

	if after := take("fs02").Token(); after < before+1<<20 {
		t.Errorf("token %d follows %d", after, before)
	}
	s, err := f.Status(f.Master())
	if err != nil || !f.Procs["lk1"].Running() {
		t.Fatalf("lk1 has exited: %v, %v", !f.Procs["lk1"].Running(), err)
	}
	for _, n := range s.GetNodes() {
		if n.GetName() == "fs01" && n.GetState() != gulmv1.NodeState_NODE_STATE_FENCED {
			t.Errorf("fs01 is %v", n.GetState())
		}
	}

	if err := os.Rename(data("lk3")+".old", data("lk3")); err != nil {
		t.Fatal(err)
	}
	f.StartServer("lk3")
	proctest.Eventually(f.T, func() string {
		s, err := f.Status("lk3")
		if text := strings.Join(s.GetRefusals(), "\n"); err != nil || !strings.Contains(text, "different clusters") {
			return "lk3 says " + text
		}
		return ""
	})
}
