package testbed

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Dial returns a connection to a lock server as the operator. It is closed when the test ends.
func (c *Cluster) Dial(server string) *grpc.ClientConn {
	c.T.Helper()
	conn, err := c.Machine(server).Dial()
	c.Must(err)
	c.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Admin returns the operator's client of a lock server.
func (c *Cluster) Admin(server string) gulmv1.AdminServiceClient {
	c.T.Helper()
	return gulmv1.NewAdminServiceClient(c.Dial(server))
}

// Status returns the state of the cluster as a lock server reports it.
func (c *Cluster) Status(server string) (*gulmv1.StatusReply, error) {
	return c.Machine(server).Status(c.T.Context())
}

// Master waits until all running lock servers name the same master and it serves.
func (c *Cluster) Master() (master string) {
	c.T.Helper()
	proctest.Eventually(c.T, func() string {
		master = ""
		for _, name := range c.Standbys("") {
			s, err := c.Status(name)
			switch {
			case err != nil:
				return err.Error()
			case s.GetMaster() == "" || master != "" && master != s.GetMaster():
				return fmt.Sprintf("%s names master %q, another %q", name, s.GetMaster(), master)
			case s.GetMaster() == name && s.GetRole() != gulmv1.ServerRole_SERVER_ROLE_MASTER:
				return fmt.Sprintf("%s is %v", name, s.GetRole())
			}
			master = s.GetMaster()
		}
		if !c.Procs[master].Running() {
			return fmt.Sprintf("the master %q is no running server", master)
		}
		return ""
	})
	return master
}

// Standbys returns the running lock servers except master, sorted.
func (c *Cluster) Standbys(master string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Procs)), func(name string) bool { return name == master || !c.Procs[name].Running() })
}

// WaitServer waits until what the lock server asked says about another one satisfies ok.
func (c *Cluster) WaitServer(asked, about string, ok func(*gulmv1.ServerStatus) bool) {
	c.T.Helper()
	proctest.Eventually(c.T, func() string {
		s, err := c.Status(asked)
		if slices.ContainsFunc(s.GetServers(), func(s *gulmv1.ServerStatus) bool { return s.GetName() == about && ok(s) }) {
			return ""
		}
		return fmt.Sprintf("%s says %v (%v)", asked, s.GetServers(), err)
	})
}

// NodeOf returns a node of a status, nil if it has none of that name.
func NodeOf(s *gulmv1.StatusReply, name string) *gulmv1.Node {
	for _, n := range s.GetNodes() {
		if n.GetName() == name {
			return n
		}
	}
	return nil
}

// WaitFenced waits until the lock server asked says that a node is fenced.
func (c *Cluster) WaitFenced(asked, node string) {
	c.T.Helper()
	proctest.Eventually(c.T, func() string {
		s, err := c.Status(asked)
		if n := NodeOf(s, node); n.GetState() != gulmv1.NodeState_NODE_STATE_FENCED {
			return fmt.Sprintf("%s is not fenced: %v (%v)", node, n, err)
		}
		return ""
	})
}

// Login logs a machine in without a node daemon. The session is closed when the test ends.
func (c *Cluster) Login(machine string) *client.Node {
	c.T.Helper()
	node, err := client.Dial(c.T.Context(), c.Machine(machine).ClientConfig())
	c.Must(err)
	c.T.Cleanup(func() { _ = node.Close() })
	return node
}

// FailNode logs a machine in at the master, expires it by force, and waits until it is fenced.
func (c *Cluster) FailNode(master, machine string) {
	c.T.Helper()
	_, err := gulmv1.NewCoreServiceClient(c.Dial(master)).Login(c.T.Context(), &gulmv1.LoginRequest{
		Cluster: c.Name, Node: machine, BootId: "boot", LoginId: []byte("0123456789abcdef"),
	})
	c.Must(err)
	_, err = c.Admin(master).ForceExpire(c.T.Context(), &gulmv1.ForceExpireRequest{Node: machine, Reason: "test"})
	c.Must(err)
	c.WaitFenced(master, machine)
}
