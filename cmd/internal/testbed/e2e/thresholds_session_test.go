//go:build e2e

package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

// Defaults of cluster.ccs, as deploy/docs/configuration.md gives them.
const (
	defaultMaxLocks      = 4 << 20
	defaultHighLocks     = 1 << 20
	defaultMaxSessions   = 4096
	defaultMaxInFlight   = 1024
	defaultMaxLockspaces = 256
)

// TestThresholds_Limits reaches the default limits of cluster.ccs. One server is enough, since all apply the same rules.
func TestThresholds_Limits(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	tests := map[string]func(*testing.T){}
	for name, cross := range map[string]func(*defaultCluster){
		"locks": crossMaxLocks, "replies": crossKeptReplies, "sessions": crossMaxSessions, "lockspaces": crossMaxLockspaces,
	} {
		tests[name] = func(t *testing.T) {
			// Bare sessions send no heartbeats while the test does something else.
			cross(startDefaultCluster(t, localcluster.Config{Servers: []string{"lk1"}, Settings: "allowed_misses = 299"}))
		}
	}
	concurrently(t, tests)
}

// bareSession speaks the protocol without the client library, which would confirm every reply and keep every lock in memory.
type bareSession struct {
	c      *defaultCluster
	attach *gulmv1.Attach
	stream grpc.BidiStreamingClient[gulmv1.SessionRequest, gulmv1.SessionReply]
	// sent is the number of the last request, and confirmed that of the last reply that the server may forget.
	sent, confirmed uint64
	// shed is set once the server has asked for cached locks.
	shed bool
}

// dialAs returns a node's connection to lk1.
func (c *defaultCluster) dialAs(node string) *grpc.ClientConn {
	c.t.Helper()
	source, err := identity.Open(c.Cert(identity.Node, node), func(*identity.Credentials) error { return nil })
	c.must(err)
	conn, err := grpc.NewClient("passthrough:///"+c.Machine("lk1").Core,
		grpc.WithTransportCredentials(credentials.NewTLS(identity.Dialing(source.Current, nil))))
	c.must(err)
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// login opens a session, and returns what attaches a stream to it.
func (c *defaultCluster) login(conn *grpc.ClientConn, node string) (*gulmv1.Attach, error) {
	id := []byte(rand.Text())[:16]
	reply, err := gulmv1.NewCoreServiceClient(conn).Login(c.ctx, &gulmv1.LoginRequest{Cluster: c.Name, Node: node, BootId: node, LoginId: id})
	return &gulmv1.Attach{Session: reply.GetSession(), LoginId: id, Node: node, ExpiryMs: reply.GetExpiryMs()}, gulmerr.FromStatus(err)
}

// openBareSession logs in as n1 and joins the lockspace "fs", whose number it returns.
func (c *defaultCluster) openBareSession() (s *bareSession, lockspace uint32) {
	c.t.Helper()
	attach, err := c.login(c.dialAs("n1"), "n1")
	c.must(err)
	s = &bareSession{c: c, attach: attach}
	s.reattach()
	return s, s.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte("fs")})[0].GetNumber()
}

// reattach opens a new stream, on which requests may be repeated whose replies are not confirmed.
func (s *bareSession) reattach() {
	s.c.t.Helper()
	var err error
	s.stream, err = gulmv1.NewLockServiceClient(s.c.dialAs("n1")).Session(s.c.ctx)
	s.c.must(err)
	s.attach.Confirmed = s.confirmed
	s.c.must(s.stream.Send(&gulmv1.SessionRequest{Attach: s.attach}))
}

func (s *bareSession) send(requests ...*gulmv1.Request) {
	s.c.t.Helper()
	for _, r := range requests {
		s.sent++
		r.Seq = s.sent
	}
	s.c.must(s.stream.Send(&gulmv1.SessionRequest{Requests: requests, Confirmed: s.confirmed, Beat: s.sent}))
}

// receive returns the next n replies, or fewer with the error that ends the stream.
func (s *bareSession) receive(n int) (replies []*gulmv1.Reply, err error) {
	for len(replies) < n {
		message, err := s.stream.Recv()
		if err != nil {
			return replies, gulmerr.FromStatus(err)
		}
		replies, s.shed = append(replies, message.GetReplies()...), s.shed || message.GetShed()
	}
	return replies, nil
}

// do sends requests and returns their replies, which the next message confirms.
func (s *bareSession) do(requests ...*gulmv1.Request) []*gulmv1.Reply {
	s.c.t.Helper()
	s.send(requests...)
	replies, err := s.receive(len(requests))
	s.c.must(err)
	s.confirmed = s.sent
	return replies
}

// lockRequests returns requests for n locks with the numbers after first. Four in a row share a resource, so that
// max_locks is reached before max_resources.
func lockRequests(lockspace uint32, first, n int) (requests []*gulmv1.Request) {
	for i := first; i < first+n; i++ {
		requests = append(requests, &gulmv1.Request{
			Op: gulmv1.Op_OP_LOCK, Lock: uint64(i + 1), Lockspace: lockspace, Name: fmt.Append(nil, i/4), Mode: gulmv1.Mode_MODE_PR,
		})
	}
	return requests
}

// crossKeptReplies: the server keeps max_requests_in_flight replies that are not confirmed, also over a restart, and applies
// no further request until they are.
func crossKeptReplies(c *defaultCluster) {
	s, lockspace := c.openBareSession()
	requests := lockRequests(lockspace, 0, defaultMaxInFlight+1)
	s.send(requests...)
	first, err := s.receive(len(requests))
	if len(first) != defaultMaxInFlight || !errors.Is(err, gulmerr.ErrUnconfirmed) {
		c.t.Fatalf("%d replies, then %v", len(first), err)
	}

	c.restart()
	s.reattach()
	s.sent = s.confirmed
	for i, r := range s.do(requests[:defaultMaxInFlight]...) {
		if r.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED || r.GetSeq() != first[i].GetSeq() || r.GetToken() != first[i].GetToken() {
			c.t.Fatalf("the reply %v is repeated as %v", first[i], r)
		}
	}
	r := s.do(requests[defaultMaxInFlight])[0]
	if locks := c.status().GetLocks(); r.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED || locks != uint64(len(requests)) {
		c.t.Errorf("after the confirmation: %v, %d locks", r, locks)
	}
}

// crossMaxLocks: above lt_high_locks the server asks for cached locks, one node gets all of max_locks but the
// reserve, which is open to another one.
func crossMaxLocks(c *defaultCluster) {
	const reserve = defaultMaxLocks / 32
	s, lockspace := c.openBareSession()
	for n := 0; n < defaultMaxLocks-reserve; n += defaultMaxInFlight {
		if n == defaultHighLocks && s.shed {
			c.t.Errorf("the server asks for cached locks at %d locks", n)
		}
		for _, r := range s.do(lockRequests(lockspace, n, defaultMaxInFlight)...) {
			if r.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED {
				c.t.Fatalf("after %d locks: %v", n, r)
			}
		}
	}
	for !s.shed {
		message, err := s.stream.Recv()
		c.must(err)
		s.shed = message.GetShed()
	}

	c.restart()
	other := c.join("n2", client.JoinOptions{})
	if _, err := other.TryLock(c.ctx, "new", client.EX); err != nil || c.status().GetLocks() != defaultMaxLocks-reserve+1 {
		c.t.Fatalf("with %d locks: %v", c.status().GetLocks(), err)
	}
	s.reattach()
	next := func(id int) *gulmv1.Reply { return s.do(lockRequests(lockspace, id, 1)...)[0] }
	if r := next(defaultMaxLocks); r.GetReason() != "MAX_LOCKS" {
		c.t.Fatalf("a lock of the reserve: %v", r)
	}
	s.do(&gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: 1}, &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: 2})
	if r := next(defaultMaxLocks); r.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED {
		c.t.Fatalf("after two unlocks: %v", r)
	}
}

// crossMaxSessions: one node gets three quarters of max_sessions, and another one all but six steps of the reserve.
func crossMaxSessions(c *defaultCluster) {
	var last *gulmv1.Attach
	_, err := c.WaitStatus(c.ctx, "the server's own session", func(s *gulmv1.StatusReply) bool { return s.GetBreaker().GetLoggedIn() == 1 })
	c.must(err)
	for _, step := range []struct {
		node string
		n    int
		then error
	}{{"n1", defaultMaxSessions/4*3 - 1, gulmerr.ErrNodeShare}, {"n2", defaultMaxSessions/4 - defaultMaxSessions/64*6, gulmerr.ErrNodeShare}} {
		conn := c.dialAs(step.node)
		c.must(c.each(step.n-1, func(int) error {
			_, err := c.login(conn, step.node)
			return err
		}))
		last, err = c.login(conn, step.node)
		c.must(err)
		if _, err := c.login(conn, step.node); !errors.Is(err, step.then) {
			c.t.Fatalf("session %d of %s: %v, want %v", step.n+1, step.node, err, step.then)
		}
	}

	c.restart()
	conn := c.dialAs("n2")
	if _, err := c.login(conn, "n2"); !errors.Is(err, gulmerr.ErrNodeShare) {
		c.t.Fatalf("after a restart: %v", err)
	}
	_, err = gulmv1.NewCoreServiceClient(conn).Logout(c.ctx, &gulmv1.LogoutRequest{Session: last.GetSession(), LoginId: last.GetLoginId()})
	c.must(err)
	_, err = c.login(conn, "n2")
	c.must(err)
}

// crossMaxLockspaces is crossMaxSessions for max_lockspaces.
func crossMaxLockspaces(c *defaultCluster) {
	n1, n2 := c.join("n1", client.JoinOptions{}).Node(), c.join("n2", client.JoinOptions{}).Node()
	fill := func(n *client.Node, want int, then error) (last *client.Lockspace) {
		for i := 0; ; i++ {
			ls, err := n.Join(c.ctx, fmt.Sprint(n.Name(), "-", i), client.JoinOptions{})
			if i == want && errors.Is(err, then) {
				return last
			}
			if last = ls; err != nil || i == want {
				c.t.Fatalf("lockspace %d of %s: %v, want %v after %d", i+1, n.Name(), err, then, want)
			}
		}
	}
	fill(n1, defaultMaxLockspaces/4*3-1, gulmerr.ErrNodeShare) // "fs" exists already
	last := fill(n2, defaultMaxLockspaces/4-defaultMaxLockspaces/64*6, gulmerr.ErrNodeShare)

	c.restart()
	if _, err := n2.Join(c.ctx, "new", client.JoinOptions{}); !errors.Is(err, gulmerr.ErrNodeShare) {
		c.t.Fatalf("after a restart: %v", err)
	}
	c.must(last.Leave(c.ctx))
	_, err := n2.Join(c.ctx, "new", client.JoinOptions{})
	c.must(err)
}
