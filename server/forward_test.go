//go:build e2e

package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// forwardedBy returns the lock server that forwards a node's stream, according to the master's status.
func (w *world) forwardedBy(node string) string {
	for _, n := range w.status(w.Master()).GetNodes() {
		for _, s := range n.GetSessions() {
			if n.GetName() == node && s.GetAttached() {
				return s.GetForwardedBy()
			}
		}
	}
	return ""
}

// onlyReaches cuts a node off from all lock servers but one.
func (w *world) onlyReaches(node, server string) {
	w.Net.Partition([]string{node}, w.others(server))
}

// inEachSize runs a test with each number of servers that has standbys. Only with five do the others remain a majority
// when a node reaches neither the master nor one standby.
func inEachSize(t *testing.T, test func(*testing.T, *world)) {
	for _, servers := range []int{3, 4, 5} {
		t.Run(fmt.Sprintf("%d servers", servers), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: servers}, test)
		})
	}
}

// TestForward_PartialPartition: a node that reaches one standby only keeps its locks and gets new ones. When the network
// has healed its stream goes to the master again.
func TestForward_PartialPartition(t *testing.T) {
	inEachSize(t, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		held := n1.take("held", client.EX)
		standby := w.others(w.Master())[0]
		w.onlyReaches("n1", standby)
		n1.take("new", client.EX)
		if got := w.forwardedBy("n1"); got != standby {
			t.Errorf("the stream is forwarded by %q, want %s", got, standby)
		}
		x := n2.enqueue("held", client.EX)
		time.Sleep(10 * expiry)
		if x.answered() || held.Valid() != nil || len(n1.received(client.EventLost)) > 0 {
			t.Errorf("the lock was lost: %v, %v", held.Valid(), n1.received(client.EventLost))
		}
		_ = held.Unlock()
		x.granted(time.Second)

		w.Net.HealAll()
		w.Await(2*time.Minute, "a direct stream", func() bool { return w.forwardedBy("n1") == "" })
		n1.take("direct", client.EX)
		w.checkNoneExpired()
	})
}

// TestForward_Slow: a node whose messages are answered late does not go from server to server again and again, and keeps its locks.
func TestForward_Slow(t *testing.T) {
	for name, far := range map[string]func(w *world) []string{
		"master":  func(w *world) []string { return []string{w.Master()} },
		"network": func(*world) []string { return []string{"n1"} },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1 := w.boot("n1")
				for _, x := range far(w) {
					for _, y := range append(w.others(x), w.NodeNames()...) {
						w.Net.SetDelay(x, y, 300*time.Millisecond, 0)
						w.Net.SetDelay(y, x, 300*time.Millisecond, 0)
					}
				}
				for range shorter(100) {
					_ = n1.take("r", client.EX).Unlock()
					time.Sleep(3 * time.Second)
				}
				if left := n1.received(client.EventDisconnected); len(left) > shorter(10) {
					t.Errorf("%d streams ended, the last one because of: %v", len(left), left[len(left)-1].Err)
				}
				w.checkNoneExpired()
			})
		})
	}
}

// TestForward_Login: a node that reaches one standby only can log in and out.
func TestForward_Login(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		standby := w.others(w.Master())[0]
		w.onlyReaches("n1", standby)
		n1 := w.boot("n1")
		n1.take("r", client.EX)
		if nodes, err := n1.node.Nodes(t.Context()); err != nil || len(nodes) == 0 {
			t.Errorf("nodes: %v, %v", nodes, err)
		}
		if err := n1.node.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.awaitState("n1", member.LoggedOut, time.Second)
	})
}

// TestForward_StandbyFails: the standby that forwards the stream of a node is killed or stops, and the node comes through
// another one. Nothing is lost.
func TestForward_StandbyFails(t *testing.T) {
	for name, fail := range map[string]func(w *world, standby string){
		"killed": func(w *world, standby string) { w.KillServer(standby) },
		"paused": func(w *world, standby string) { w.Net.Host(standby).Pause() },
		"cut off": func(w *world, standby string) {
			w.Net.Partition([]string{standby}, append(w.others(standby), w.NodeNames()...))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inEachSize(t, func(t *testing.T, w *world) {
				n1 := w.boot("n1")
				held := n1.take("held", client.EX)
				w.Net.Partition([]string{"n1"}, []string{w.Master()})
				n1.take("first", client.EX)
				first := w.forwardedBy("n1")
				fail(w, first)
				n1.take("second", client.EX)
				if second := w.forwardedBy("n1"); second == first || second == "" {
					t.Errorf("the stream is forwarded by %q, before by %s", second, first)
				}
				if held.Valid() != nil || len(n1.received(client.EventLost)) > 0 {
					t.Errorf("the lock was lost: %v, %v", held.Valid(), n1.received(client.EventLost))
				}
				w.checkNoneExpired()
				w.Net.Host(first).Resume()
			})
		})
	}
}

// TestForward_LeavesSilentStandby: a node whose standby falls silent goes to another one as soon as it has found that,
// before its locks are in jeopardy.
func TestForward_LeavesSilentStandby(t *testing.T) {
	inEachSize(t, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		w.Net.Partition([]string{"n1"}, []string{w.Master()})
		n1.take("first", client.EX)
		time.Sleep(look) // a grant may overtake the acknowledgement of the stream's first heartbeat
		w.Net.Partition([]string{"n1"}, []string{w.forwardedBy("n1")})
		n1.take("second", client.EX)
		time.Sleep(expiry)
		if events := n1.received(client.EventJeopardy); len(events) > 0 {
			t.Errorf("the locks were in jeopardy: %v", events)
		}
		w.checkNoneExpired()
	})
}

// TestForward_MasterChanges: the only server that a node reaches forwards to the next master, also if it becomes that itself.
func TestForward_MasterChanges(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		held := n1.take("held", client.EX)
		only := w.others(w.Master())[0]
		w.onlyReaches("n1", only)
		n1.take("first", client.EX)
		through := map[string]int{}
		for range 6 {
			master := w.Master()
			if master == only {
				w.Net.Partition([]string{only}, w.others(only))
			} else {
				w.KillServer(master)
			}
			w.Await(time.Minute, "the next master", func() bool { return w.Master() != master && w.Master() != "" })
			if master == only {
				for _, s := range w.others(only) {
					w.Net.Heal(only, s)
				}
			} else {
				w.StartServer(master)
			}
			_ = n1.take("after a change", client.EX).Unlock()
			through[w.forwardedBy("n1")]++
		}
		if through[""] == 0 || through[only] == 0 {
			t.Errorf("streams were forwarded by %v, want by %s and by none", through, only)
		}
		if held.Valid() != nil || len(n1.received(client.EventLost)) > 0 {
			t.Errorf("the lock was lost: %v, %v", held.Valid(), n1.received(client.EventLost))
		}
		w.checkNoneExpired()
	})
}

// TestForward_SilentStandbyGivesTime: when a node's only standby falls silent, the node has one full expiry time from then,
// and no more.
func TestForward_SilentStandbyGivesTime(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		n1.take("held", client.EX)
		standby := w.others(w.Master())[0]
		w.onlyReaches("n1", standby)
		n1.take("first", client.EX)
		paused := time.Now()
		w.Net.Host(standby).Pause()
		w.Await(time.Minute, "the expiry of n1", func() bool { return len(w.logs.find("node expired", "node=n1")) > 0 })
		if after := w.expiredAt("n1").Sub(paused); after < expiry || after > expiry+expiry/2+3*look {
			t.Errorf("expired %v after the standby fell silent", after)
		}
		w.Net.Host(standby).Resume()
	})
}

// TestForward_Once: a server that is not the master any more does not forward what another one has forwarded.
func TestForward_Once(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		standbys := w.others(w.Master())
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		ctx = forwarded(ctx, standbys[0])
		if _, err := w.core(standbys[1]).Login(ctx, &gulmv1.LoginRequest{Cluster: w.Config.Name, Node: "n1", BootId: "b", LoginId: slices.Repeat([]byte{1}, 16)}); !is(err, gulmerr.ErrNotMaster) {
			t.Errorf("a call was forwarded twice: %v", err)
		}
	})
}

// forwarded returns the context of a call that a lock server forwards and another one may forward.
func forwarded(ctx context.Context, server string) context.Context {
	return metadata.AppendToOutgoingContext(transport.Origin{Server: server}.Add(ctx), "gulm-forward", "master")
}

// TestForward_Certificates: with certificates a node that reaches one standby only has its locks, under its own name.
func TestForward_Certificates(t *testing.T) {
	withTLSCluster(t, func(t *testing.T, c *tlsCluster) {
		for _, name := range c.config.Lock.Servers {
			c.start(name, "gulm://safe/server/"+name)
		}
		time.Sleep(10 * time.Second)
		standby := "lk1"
		if c.servers[standby].Serving() {
			standby = "lk2"
		}
		for name := range c.servers {
			if name != standby {
				c.net.Partition([]string{"n1"}, []string{name})
			}
		}
		dial := func(node string) (*client.Node, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			return client.Dial(ctx, client.Config{
				Cluster: "safe", Node: node, Servers: []string{"127.0.1." + standby[2:] + ":40040"}, BootID: "b", Probes: []client.Probe{},
				Dialer: c.dialer("n1"), TLS: identity.Dialing(c.ca.credentials("gulm://safe/node/n1"), nil),
			})
		}
		if _, err := dial("lk1"); !errors.Is(err, gulmerr.ErrPermission) {
			t.Errorf("n1 logs in as lk1: %v", err)
		}
		n, err := dial("n1")
		if err != nil {
			t.Fatal(err)
		}
		lockAndLogOut(t, n)
	})
}

// TestS8_OnlyServersForward: only the certificate of a lock server can speak for a node, and for nothing else.
func TestS8_OnlyServersForward(t *testing.T) {
	single(t, nil, func(t *testing.T, s *singleServer) {
		for _, c := range []struct {
			certificate, server, caller string
			allowed                     bool
		}{
			{"server/lk1", "lk1", "node/n1", true},
			{"server/lk1", "lk1", "node/n2", false}, // not the node that logs in
			{"server/lk1", "lk1", "admin/alice", false},
			{"server/lk1", "lk1", "server/lk1", false},
			{"server/lk1", "lk1", "", false},
			{"server/lk1", "lk2", "node/n1", false},
			{"server/lk9", "lk9", "node/n1", false},
			{"node/n2", "lk1", "node/n1", false},
			{"admin/alice", "lk1", "node/n1", false},
		} {
			conn := s.as(s.ca.issue("gulm://safe/" + c.certificate))
			ctx := transport.Origin{Server: c.server, Caller: c.caller}.Add(t.Context())
			_, err := gulmv1.NewCoreServiceClient(conn).Login(ctx, &gulmv1.LoginRequest{Cluster: "safe", Node: "n1", BootId: "b", LoginId: slices.Repeat([]byte{1}, 16)})
			if allowed := err == nil; allowed != c.allowed || !allowed && !is(err, gulmerr.ErrPermission) {
				t.Errorf("%+v: %v", c, err)
			}
			if _, err := gulmv1.NewAdminServiceClient(conn).Status(ctx, &gulmv1.StatusRequest{}); !is(err, gulmerr.ErrPermission) {
				t.Errorf("%+v: status: %v", c, err)
			}
		}
	})
}

// TestForward_LoadBalancer: nodes know and reach one address only, behind which each connection goes to another server.
func TestForward_LoadBalancer(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		var connections atomic.Uint32
		behind := func(cfg *client.Config) {
			const balancer = "127.0.9.9:40040"
			dial := cfg.Dialer
			cfg.Servers = []string{balancer}
			cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
				if addr != balancer {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				servers := w.Config.Servers()
				return dial(ctx, servers[int(connections.Add(1))%len(servers)].CoreAddr)
			}
		}
		n1, n2 := w.boot("n1", behind), w.boot("n2", behind)
		held := n1.take("held", client.EX)
		x := n2.enqueue("held", client.EX)
		for range 5 {
			time.Sleep(2 * expiry)
			master := w.Master()
			w.KillServer(master)
			w.AwaitMaster(time.Minute)
			_ = n2.take("after a change", client.EX).Unlock()
			w.StartServer(master)
		}
		if x.answered() || held.Valid() != nil || len(n1.received(client.EventLost)) > 0 {
			t.Errorf("the lock was lost: %v, %v", held.Valid(), n1.received(client.EventLost))
		}
		w.checkNoneExpired()
	})
}
