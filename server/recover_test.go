//go:build e2e

package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// recoverFrom asks a server to begin a new cluster, as gulm_tool does. saved is a saved state, nil for
// what the server has.
func (w *world) recoverFrom(server string, saved []byte, off ...string) (*gulmv1.RecoverClusterReply, error) {
	w.t.Helper()
	stream, err := w.admin(server).RecoverCluster(w.t.Context())
	if err != nil {
		return nil, err
	}
	if err := stream.Send(&gulmv1.RecoverClusterRequest{Off: off, Operator: "alice", Saved: saved != nil}); err != nil {
		return nil, err
	}
	for part := range slices.Chunk(saved, 1<<10) {
		if err := stream.Send(&gulmv1.RecoverClusterRequest{Data: part}); err != nil {
			break // the reply says why
		}
	}
	return stream.CloseAndRecv()
}

// recover lets a server begin a new cluster, and starts it again as lock_gulmd does.
func (w *world) recover(server string, saved []byte, off ...string) *gulmv1.RecoverClusterReply {
	w.t.Helper()
	reply, err := w.recoverFrom(server, saved, off...)
	if err != nil || len(reply.GetUnconfirmed()) > 0 {
		w.t.Fatalf("recover from %s: %v, %v", server, reply, err)
	}
	w.restartRecovered(server)
	return reply
}

// bootFenced boots a node when its fence, which follows from a recovery, has ended.
func (w *world) bootFenced(node string) *user {
	w.t.Helper()
	w.Await(10*time.Minute, "the fence of "+node, func() bool {
		settled := false
		if s := w.Server(w.Master()); s != nil {
			s.View(func(st *state.State) { settled = slices.Contains(st.Doubt().Settled, node) || !st.Doubt().Open() })
		}
		return settled
	})
	return w.boot(node)
}

func (w *world) restartRecovered(server string) {
	w.t.Helper()
	s := w.Server(server)
	<-s.Done()
	w.KillServer(server)
	w.StartServer(server)
}

// loseMajority leaves one standby with its data. What happens meanwhile is not known to it.
func (w *world) loseMajority(meanwhile func()) (survivor string, lost []string) {
	w.t.Helper()
	w.awaitServers()
	survivor = w.others(w.Master())[0]
	w.KillServer(survivor)
	meanwhile()
	lost = w.others(survivor)
	for _, server := range lost {
		w.WipeServer(server)
	}
	w.StartServer(survivor)
	return survivor, lost
}

// TestRecover_hiddenLockIsFenced: a node has a lock, and another one its login, of which only the lost
// servers knew. Nothing is granted before all nodes are fenced, also those that seem logged out or were
// never seen. The machines of the lock servers that take part are not fenced.
func TestRecover_hiddenLockIsFenced(t *testing.T) {
	opt := fenced
	opt.Nodes = 5
	bubble(t, opt, func(t *testing.T, w *world) {
		a, out := w.boot("n1"), w.boot("n4")
		a.take("known", client.EX)
		if err := out.node.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		survivor, lost := w.loseMajority(func() {
			a.take("hidden", client.EX)
			w.boot("n2").take("other", client.EX)
		})
		w.StartServer(lost[0])
		time.Sleep(3 * time.Second)

		reply, err := w.recoverFrom(survivor, nil, lost[0])
		if err != nil || !slices.Equal(reply.GetUnconfirmed(), lost[1:]) {
			t.Fatalf("the silent server is not confirmed: %v, %v", reply, err)
		}
		reply = w.recover(survivor, nil, lost...)
		if want := append([]string{lost[1]}, "n1", "n2", "n3", "n4", "n5"); !slices.Equal(reply.GetFenced(), want) {
			t.Errorf("to be fenced are %v, want %v", reply.GetFenced(), want)
		}

		w.AwaitMaster(time.Minute)
		b := w.bootFenced("n3")
		for _, x := range []*waiter{b.startLock("hidden", client.EX), b.startLock("known", client.PR), b.startLock("other", client.EX)} {
			for _, node := range []string{"n1", "n2", "n4", "n5", lost[1]} {
				w.grantedAfterFence(x, node)
			}
		}
		for _, server := range []string{survivor, lost[0]} {
			if len(w.Power.CallsFor(server)) > 0 {
				t.Errorf("the machine of %s was fenced", server)
			}
		}

		w.StartServer(lost[1])
		w.letIn(lost[1])
		w.awaitVoters()
		w.agree()
	})
}

// TestRecover_twoSurvivors: the servers are cut off from each other, and an operator recovers the cluster
// from two of them. Neither serves a node or fences one before a third takes part in its cluster, and the
// other one never does.
func TestRecover_twoSurvivors(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		a := w.boot("n1")
		a.take("x", client.EX)
		w.Net.Partition([]string{"lk1"}, []string{"lk2", "lk3"})
		w.Net.Partition([]string{"lk2"}, []string{"lk3"})
		time.Sleep(10 * time.Second)
		w.WipeServer("lk3")
		w.recover("lk1", nil, "lk2", "lk3")
		w.recover("lk2", nil, "lk1", "lk3")

		time.Sleep(time.Minute)
		for _, server := range []string{"lk1", "lk2"} {
			if !w.Server(server).Serving() {
				t.Errorf("%s has begun no cluster", server)
			}
			if text := strings.Join(w.status(server).GetWaitingFor(), "\n"); !strings.Contains(text, "majority of the lock servers has joined") {
				t.Errorf("%s waits for %q", server, text)
			}
			if _, err := w.rawLogin("n2", server); !is(err, gulmerr.ErrNoQuorum) {
				t.Errorf("login at %s: %v", server, err)
			}
		}
		if calls := w.Power.Calls(); len(calls) > 0 {
			t.Fatalf("fenced without a majority: %v", calls)
		}

		w.Net.HealAll()
		w.StartServer("lk3")
		serving, other := "", ""
		w.Await(time.Hour, "a cluster that serves", func() bool {
			w.tryLetIn("lk2", "lk3")
			for i, server := range []string{"lk1", "lk2"} {
				if _, err := w.rawLogin("n2", server); err == nil {
					serving, other = server, []string{"lk2", "lk1"}[i]
				}
			}
			return serving != ""
		})
		time.Sleep(time.Minute)
		if w.Server(other) != nil {
			t.Errorf("the machine of %s was not fenced", other)
		}
		if len(w.Power.CallsFor("lk3")) > 0 {
			t.Error("the machine of lk3 was fenced, which has come to take part")
		}
		w.StartServer(other)
		time.Sleep(time.Minute)
		if _, err := w.rawLogin("n2", other); !is(err, gulmerr.ErrNoQuorum) {
			t.Errorf("login at %s: %v", other, err)
		}
	})
}

// rawLogin tries to log a node in at one server.
func (w *world) rawLogin(node, server string) (*gulmv1.LoginReply, error) {
	return w.core(server).Login(w.t.Context(), &gulmv1.LoginRequest{
		Cluster: w.Config.Name, Node: node, BootId: "raw", LoginId: bytes.Repeat([]byte{7}, 16), Process: "raw", Hardware: "name=" + node,
	})
}

// tryLetIn lets the empty disk of a server in at the master of one of several clusters, if it shows one.
func (w *world) tryLetIn(master, server string) {
	shown, err := w.admin(master).ReplaceServer(w.t.Context(), &gulmv1.ReplaceServerRequest{Server: server})
	if err == nil {
		_, _ = w.admin(master).ReplaceServer(w.t.Context(), &gulmv1.ReplaceServerRequest{Server: server, Generation: shown.GetGeneration(), Operator: "bob"})
	}
}

// TestRecover_lostServersReturn: the disks were not lost. Their servers go on with the old cluster, and the
// recovered one neither serves nor disturbs its nodes.
func TestRecover_lostServersReturn(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		survivor := w.others(w.Master())[0]
		lost := w.others(survivor)
		for _, server := range lost {
			w.KillServer(server)
		}
		time.Sleep(2 * expiry)
		w.recover(survivor, nil, lost...)
		time.Sleep(time.Minute)

		for _, server := range lost {
			w.StartServer(server)
		}
		w.Await(time.Minute, "the old cluster", func() bool {
			return slices.ContainsFunc(lost, func(s string) bool { return w.Server(s).Serving() })
		})
		a := w.boot("n1")
		a.take("x", client.EX)
		time.Sleep(time.Minute)
		if err := a.node.Valid(); err != nil {
			t.Errorf("a node of the old cluster: %v", err)
		}
		if text := strings.Join(w.status(survivor).GetRefusals(), "\n"); !strings.Contains(text, "different clusters") {
			t.Errorf("%s says %q", survivor, text)
		}
		if calls := w.Power.CallsFor("n1"); len(calls) > 0 {
			t.Errorf("the node was fenced: %v", calls)
		}
	})
}

// TestRecover_masterDies: wherever the survivor is killed after the operator's word, the new cluster serves
// in the end.
func TestRecover_masterDies(t *testing.T) {
	storing := func(stored string, example state.Command) func(entry) bool {
		return func(e entry) bool { return e.is("store", "stored="+stored, fmt.Sprintf("command=%T", example)) }
	}
	for name, step := range map[string]func(entry) bool{
		"first entry":      storing("false", state.BeginTerm{}),
		"admission begins": storing("false", state.AdmitDisk{}),
		"admission":        storing("true", state.AdmitDisk{}),
		"data begin":       func(e entry) bool { return e.is("raft: updating configuration", "command=AddNonvoter") },
		"vote begins":      func(e entry) bool { return e.is("raft: updating configuration", "command=AddVoter") },
		"fence begins":     storing("true", state.FenceBegin{}),
		"fence ends":       storing("false", state.FenceSucceeded{}),
		"end of the doubt": storing("false", state.CloseDoubt{}),
	} {
		t.Run(name, func(t *testing.T) { recoverWhileMasterDies(t, step) })
	}
}

// TestRecover_failoverExpiresNoNode: until a fence has begun, each master of a recovered cluster first serves no node for an expiry
// time. That is no silence of a node which has logged in before.
func TestRecover_failoverExpiresNoNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{ClusterLease: 10 * time.Minute}, func(t *testing.T, w *world) {
		time.Sleep(5 * time.Second)
		survivor := w.Master()
		lost := w.others(survivor)
		for _, server := range lost {
			w.WipeServer(server)
		}
		for _, server := range lost {
			w.StartServer(server)
		}
		time.Sleep(10 * time.Second)
		w.recover(survivor, nil, lost...)
		var n1 atomic.Pointer[client.Node]
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			node, _ := boot.Dial(ctx, func(cfg *client.Config) { cfg.PauseMin, cfg.PauseMax = 900*time.Millisecond, 900*time.Millisecond })
			n1.Store(node)
			<-ctx.Done()
		})
		w.Await(time.Minute, "the login of n1", func() bool { return n1.Load() != nil })
		time.Sleep(10 * time.Second)

		for range 3 { // the next attempt of the node may come just in time
			master := w.Master()
			w.KillServer(master)
			w.StartServer(master)
			time.Sleep(time.Minute)
			if err := n1.Load().Valid(); err != nil {
				t.Fatalf("n1 after a failover: %v", err)
			}
		}

		w.Node("n1").Kill()
		w.Await(time.Minute, "the expiry of a node that is silent", func() (gone bool) {
			w.Server(w.Master()).View(func(st *state.State) {
				n, _ := st.Members().Node("n1")
				gone = n.State != member.LoggedIn
			})
			return gone
		})
	})
}

func recoverWhileMasterDies(t *testing.T, step func(entry) bool) {
	opt := fenced
	var logs *logRecorder
	opt.OnStore = func(server string, stored bool, c state.Command) {
		if logs != nil {
			slog.New(logs).Info("store", "host", server, "stored", stored, "command", fmt.Sprintf("%T", c))
		}
	}
	bubble(t, opt, func(t *testing.T, w *world) {
		w.boot("n1").take("x", client.EX)
		survivor, lost := w.loseMajority(func() {})
		w.StartServer(lost[0])
		time.Sleep(3 * time.Second)
		logs = w.logs
		var once sync.Once
		died := make(chan struct{})
		if reply, err := w.recoverFrom(survivor, nil, lost...); err != nil || len(reply.GetUnconfirmed()) > 0 {
			t.Fatal(reply, err)
		}
		w.logs.on(func(e entry) {
			if e.Attrs["host"] == survivor && step(e) {
				once.Do(func() {
					go func() {
						defer close(died)
						w.KillServer(survivor)
					}()
				})
			}
		})
		w.restartRecovered(survivor)

		select {
		case <-died:
		case <-time.After(time.Hour):
			t.Fatal("there is no such step")
		}
		time.Sleep(3 * time.Second)
		w.StartServer(survivor)
		x := w.bootFenced("n2").startLock("x", client.EX)
		w.grantedAfterFence(x, "n1")
		w.agree()
	})
}

// TestRecover_saved: all disks are lost, and an empty server begins with a saved state.
func TestRecover_saved(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		a := w.boot("n1")
		token := a.take("x", client.EX).Token()
		stream, err := w.admin(w.others(w.Master())[0]).SaveState(t.Context(), &gulmv1.SaveStateRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var saved []byte
		for {
			part, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			saved = append(saved, part.GetData()...)
		}
		time.Sleep(2 * time.Second) // until each machine has a record of its membership
		for _, server := range w.servers() {
			w.WipeServer(server)
		}
		w.StartServer("lk1")
		w.StartServer("lk2")
		time.Sleep(3 * time.Second)
		if reply, err := w.recoverFrom("lk1", saved, "lk2"); err != nil || !slices.Equal(reply.GetUnconfirmed(), []string{"lk1", "lk3"}) {
			t.Fatalf("not confirmed: %v, %v", reply, err)
		}
		damaged := slices.Clone(saved)
		damaged[len(damaged)/2] ^= 1
		for _, x := range [][]byte{damaged, saved[:len(saved)-1], {}} {
			if _, err := w.recoverFrom("lk1", x, w.servers()...); !is(err, gulmerr.ErrWrongState) {
				t.Errorf("a damaged file is accepted: %v", err)
			}
		}
		w.recover("lk1", saved, w.servers()...)
		x := w.bootFenced("n2").startLock("x", client.EX)
		w.grantedAfterFence(x, "n1")
		w.view("lk1", func(s *state.State) {
			if s.Configuration().Version != 1 {
				t.Errorf("version %d of the configuration", s.Configuration().Version)
			}
		})
		if x.lock.Token() < token+1<<20 {
			t.Errorf("token %d follows %d", x.lock.Token(), token)
		}
		w.agree()
	})
}

// TestRecover_waitsForNoDepartedHost: no fence, lease or reboot could end the expiry of a host that only matches a pattern.
func TestRecover_waitsForNoDepartedHost(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.configure("nodes {\n", "nodes {\n  unfenced = [\"web-*\"]\n")
		login := &gulmv1.LoginRequest{Cluster: "sim", Node: "web-1", BootId: "b1", LoginId: []byte("0123456789abcdef"), Process: "test"}
		session, err := w.core(w.Master()).Login(t.Context(), login)
		if err == nil {
			_, err = w.core(w.Master()).Logout(t.Context(), &gulmv1.LogoutRequest{Session: session.GetSession(), LoginId: login.GetLoginId()})
		}
		if err != nil {
			t.Fatal(err)
		}
		w.boot("n1").take("x", client.EX)
		time.Sleep(2 * time.Second) // until each server has the entries and the files
		survivor, lost := w.loseMajority(func() {})
		for _, server := range lost {
			w.StartServer(server)
		}
		time.Sleep(3 * time.Second)
		w.recover(survivor, nil, lost...)
		w.grantedAfterFence(w.bootFenced("n2").startLock("x", client.EX), "n1")
	})
}

// TestRecover_nodeDaemons: node daemons run on the machines of all lock servers, so the lost disks may have known
// of locks there. Each machine is fenced, one after the other, so that the others keep their quorum.
func TestRecover_nodeDaemons(t *testing.T) {
	opt := fenced
	opt.Daemons = []string{"lk1", "lk2", "lk3"}
	bubble(t, opt, func(t *testing.T, w *world) {
		survivor, lost := w.loseMajority(func() {})
		for _, server := range lost {
			w.StartServer(server)
		}
		time.Sleep(3 * time.Second)
		reply := w.recover(survivor, nil, lost...)
		if want := []string{"lk1", "lk2", "lk3", "n1", "n2", "n3"}; !slices.Equal(reply.GetFenced(), want) {
			t.Errorf("to be fenced are %v", reply.GetFenced())
		}
		for _, server := range w.servers() {
			defer w.rebooting(server, 10*time.Second)()
		}
		x := w.bootFenced("n2").startLock("x", client.EX)
		for _, server := range w.servers() {
			w.grantedAfterFence(x, server)
		}
		w.agree()
	})
}

// A process on the machines of the lock servers has logged in by itself. The lost disks may have known of its locks.
func TestRecover_serversWithALogPosition(t *testing.T) {
	for term, spared := range map[uint64]bool{0: true, 2: false} {
		opt := fenced
		opt.Seen = func() (uint64, uint64) { return term, term << 40 }
		bubble(t, opt, func(t *testing.T, w *world) {
			survivor, lost := w.loseMajority(func() {})
			for _, server := range lost {
				w.StartServer(server)
			}
			time.Sleep(3 * time.Second)
			fenced := w.recover(survivor, nil, lost...).GetFenced()
			for _, server := range w.servers() {
				if slices.Contains(fenced, server) == spared {
					t.Errorf("in term %d, to be fenced are %v", term, fenced)
				}
			}
			time.Sleep(time.Minute)
			isFenced := func(server string) bool { return len(w.Power.CallsFor(server)) > 0 }
			if got := !slices.ContainsFunc(w.servers(), isFenced); got != spared {
				t.Errorf("in term %d the servers are spared: %v", term, got)
			}
		})
	}
}
