//go:build e2e

package server_test

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// growing is a cluster of three servers whose machines are fenced, and two further machines.
var growing = gulmtest.ClusterOptions{
	FenceServers: true, Spares: 2,
}

// change edits the configuration of the running cluster, and that with which servers are started.
func (w *world) change(edit func(ccs.Source) (ccs.Source, error)) {
	w.t.Helper()
	w.Edit(edit)
	var files *gulmv1.ConfigurationFiles
	w.Await(time.Minute, "another configuration", func() bool {
		master := w.Master()
		if master == "" {
			return false
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
		defer cancel()
		now, err := w.admin(master).Configuration(ctx, &gulmv1.ConfigurationRequest{})
		if err != nil {
			return false
		}
		if files == nil { // else an earlier attempt may have succeeded
			f := now.GetFiles()
			next, err := edit(ccs.Source{Cluster: []byte(f.GetCluster()), Nodes: []byte(f.GetNodes()), Fence: []byte(f.GetFence())})
			if err != nil {
				w.t.Fatal(err)
			}
			files = &gulmv1.ConfigurationFiles{Cluster: string(next.Cluster), Nodes: string(next.Nodes), Fence: string(next.Fence)}
		}
		_, err = w.admin(master).Configure(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: files, Operator: "alice"})
		return err == nil
	})
}

func adding(names ...string) func(ccs.Source) (ccs.Source, error) {
	return func(s ccs.Source) (ccs.Source, error) { return ccs.AddServers(s, names...) }
}

func removing(names ...string) func(ccs.Source) (ccs.Source, error) {
	return func(s ccs.Source) (ccs.Source, error) { return ccs.RemoveServers(s, names...) }
}

// awaitLineup waits until exactly the configured servers have a vote, and the master is one of them.
func (w *world) awaitLineup() {
	w.t.Helper()
	w.Await(2*time.Minute, "votes of the configured servers", func() bool {
		s := w.Server(w.Master())
		if s == nil || !slices.Contains(w.servers(), w.Master()) {
			return false
		}
		var voters []string
		for _, p := range s.Status().Peers {
			if p.Voter {
				voters = append(voters, p.Name)
			}
		}
		var disks []string
		s.View(func(st *state.State) {
			for _, d := range st.Disks().Admitted {
				disks = append(disks, d.Server)
			}
		})
		want := slices.Sorted(slices.Values(w.servers()))
		slices.Sort(voters)
		return slices.Equal(voters, want) && slices.Equal(disks, want)
	})
}

// startLoad boots all nodes and lets them lock and unlock. stop fails the test if a request had to wait
// for too long, or a node was told that its locks are in doubt, expired or fenced.
func (w *world) startLoad() (users []*user, stop func()) {
	for _, name := range w.NodeNames() {
		users = append(users, w.boot(name))
	}
	end := w.load(users...)
	return users, func() {
		w.t.Helper()
		if gap := end(); gap > maxGap {
			w.t.Errorf("a request took %v", gap)
		} else {
			w.t.Logf("longest request: %v", gap)
		}
		for _, u := range users {
			u.checkUndisturbed()
		}
		w.checkNoneExpired()
	}
}

// TestServers_GrowAndShrink: two servers are added and two others removed, the master among them,
// without a gap. Removed servers end by themselves, and their machines are not fenced.
func TestServers_GrowAndShrink(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		_, stop := w.startLoad()
		w.change(adding("lk4", "lk5"))
		w.StartServer("lk4")
		w.StartServer("lk5")
		w.awaitLineup()
		w.awaitServers()

		gone := []string{w.Master(), w.others(w.Master())[0]}
		w.change(removing(gone...))
		w.awaitLineup()
		stop()
		time.Sleep(2 * expiry)
		w.checkNoneExpired()
		for _, name := range gone {
			select {
			case <-w.Server(name).Done():
				if err := w.Server(name).Err(); err != nil {
					t.Errorf("removed server %s: %v", name, err)
				}
			default:
				t.Errorf("removed server %s goes on", name)
			}
			w.KillServer(name)
			if err := w.TryStartServer(name); !errors.Is(err, replica.ErrRemoved) {
				t.Errorf("removed server %s starts again: %v", name, err)
			}
		}
		w.agree()
		if waits := w.status(w.Master()).GetWaitingFor(); len(waits) > 0 {
			t.Errorf("the master waits for %q", waits)
		}
	})
}

// TestServers_Move: all servers get other addresses, one after the other. Nodes that have run since
// before find them there.
func TestServers_Move(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		users, stop := w.startLoad()
		for i, moved := range w.servers() {
			w.change(func(s ccs.Source) (ccs.Source, error) {
				return ccs.MoveServer(s, moved, netip.AddrFrom4([4]byte{127, 0, 3, byte(i + 1)}))
			})
			time.Sleep(time.Second)
			if err := w.ShutdownServer(t.Context(), moved, false); err != nil {
				t.Fatal(err)
			}
			w.StartServer(moved)
			w.awaitServers()
		}
		stop()
		w.agree()

		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		users[0].take("new", client.EX)
	})
}

// TestServers_MasterDiesAtEachStep: wherever the master dies while servers are added or removed,
// the next one goes on.
func TestServers_MasterDiesAtEachStep(t *testing.T) {
	add := func(w *world, _ string) {
		w.change(adding("lk4", "lk5"))
		w.StartServer("lk4")
		w.StartServer("lk5")
	}
	changes := map[string]struct {
		change func(w *world, master string)
		steps  map[string]func(entry) bool
	}{
		"add": {add, map[string]func(entry) bool{
			"word begins":      storing("false", state.Configure{}),
			"word":             storing("true", state.Configure{}),
			"admission begins": storing("false", state.AdmitDisk{}),
			"admission":        storing("true", state.AdmitDisk{}),
			"data begin":       changing("AddNonvoter"),
			"vote begins":      changing("AddVoter"),
			"vote":             logging("server added to the cluster"),
		}},
		"remove": {func(w *world, master string) {
			w.change(adding("lk4"))
			w.StartServer("lk4")
			w.awaitLineup()
			w.change(removing(w.others(master)[0]))
		}, map[string]func(entry) bool{
			"logout begins":  storing("false", state.ServerLeft{}),
			"logout":         storing("true", state.ServerLeft{}),
			"removal begins": changing("RemoveServer"),
			"removal":        logging("server removed from the cluster"),
			"end begins":     storing("false", state.RemoveDisk{}),
			"end":            storing("true", state.RemoveDisk{}),
		}},
		"remove the master": {func(w *world, master string) {
			w.change(adding("lk4"))
			w.StartServer("lk4")
			w.awaitLineup()
			w.change(removing(master))
		}, map[string]func(entry) bool{
			"hand-over": logging("handing leadership over"),
			"end":       logging("no longer master"),
		}},
	}
	for what, c := range changes {
		for name, step := range c.steps {
			for _, after := range moments() {
				t.Run(what+", "+name+" "+after.String(), func(t *testing.T) {
					whileMasterDies(t, growing, step, after, c.change, (*world).awaitLineup)
				})
			}
		}
	}
}

// TestServers_WaitsForAMajority: a server keeps its vote as long as the others are no majority
// without it, or too few servers would be left.
func TestServers_WaitsForAMajority(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		expect := func(sentence string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(text, sentence) {
				t.Errorf("the master waits for %q, want %q", text, sentence)
			}
			if n := len(w.logs.find("server removed from the cluster")); n > 0 {
				t.Error("a vote was taken away")
			}
		}

		// One takes the place of another, which leaves when the new one is there.
		leaves := w.others(w.Master())[0]
		w.change(func(s ccs.Source) (ccs.Source, error) {
			s, err := ccs.AddServers(s, "lk4")
			if err != nil {
				return s, err
			}
			return ccs.RemoveServers(s, leaves)
		})
		expect("server " + leaves + " to be removed: the servers that are to be added come first")
		expect("server lk4 to be added: server lk4 does not answer")
		w.StartServer("lk4")
		w.awaitLineup()
	})
}

// TestServers_RestartedServerReachesAVoterThatIsToBeRemoved: it has the longer log, and needs that vote.
func TestServers_RestartedServerReachesAVoterThatIsToBeRemoved(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		dies := w.Master()
		leaves, stays := w.others(dies)[0], w.others(dies)[1]
		w.change(adding("lk4")) // which is not installed yet
		w.change(removing(leaves))
		time.Sleep(2 * time.Second)
		w.KillServer(leaves)
		w.boot("n1")
		w.KillServer(dies)
		w.KillServer(stays)

		w.StartServer(stays)
		w.StartServer(leaves)
		if master := w.AwaitMaster(15 * time.Second); master != stays {
			t.Errorf("%s is master, want %s", master, stays)
		}
	})
}

func TestServers_StopBeforeTheRemovalIsNoFailure(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		leaves := w.others(w.Master())[0]
		w.change(adding("lk4")) // which is not installed yet
		w.change(removing(leaves))
		time.Sleep(2 * time.Second)
		if err := w.ShutdownServer(t.Context(), leaves, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * w.Config.Expiry())
		w.checkNoneExpired()
		w.StartServer("lk4")
		w.awaitLineup()
	})
}

// TestServers_RestartBeforeTheRemovalCountsForQuorum: the server still votes, so another one can be fenced.
func TestServers_RestartBeforeTheRemovalCountsForQuorum(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		others := w.others(w.Master())
		leaves, dies := others[0], others[1]
		w.change(adding("lk4")) // which is not installed yet
		w.change(removing(leaves))
		time.Sleep(2 * time.Second)
		if err := w.ShutdownServer(t.Context(), leaves, false); err != nil {
			t.Fatal(err)
		}
		w.StartServer(leaves)
		time.Sleep(w.Config.Expiry())
		w.PowerOffServer(dies)
		w.awaitState(dies, member.Fenced, time.Minute)
	})
}

// TestServers_MajorityThatIsToBeRemovedKeepsAMaster: the only server that is to stay has died before the new ones have joined.
func TestServers_MajorityThatIsToBeRemovedKeepsAMaster(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		n1 := w.boot("n1")
		n1.take("held", client.EX)
		stays, leave := w.Master(), w.others(w.Master())
		w.change(adding("lk4", "lk5"))
		w.change(removing(leave...))
		time.Sleep(2 * time.Second)
		w.PowerOffServer(stays)
		w.awaitState(stays, member.Fenced, time.Minute)
		n1.take("another", client.EX)
		w.StartServer("lk4")
		w.StartServer("lk5")
		w.Await(time.Minute, "a new server as the master", func() bool { return w.Master() == "lk4" || w.Master() == "lk5" })
		w.StartServer(stays)
		w.awaitLineup()
		if lost := n1.received(client.EventLost); len(lost) > 0 {
			t.Errorf("n1 has lost its locks: %v", lost)
		}
	})
}

// TestServers_MasterThatIsToBeRemovedIsFound: no configured server runs, so the master can neither hand over nor remove any.
func TestServers_MasterThatIsToBeRemovedIsFound(t *testing.T) {
	opt := growing
	opt.Spares = 3
	bubble(t, opt, func(t *testing.T, w *world) {
		w.awaitServers()
		n1 := w.boot("n1")
		n1.take("held", client.EX)
		master, others := w.Master(), w.others(w.Master())
		standby := others[0]
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`)
		w.change(adding("lk4", "lk5")) // which are not installed yet
		w.change(removing(others...))
		w.change(adding("lk6"))
		w.change(removing(master))
		time.Sleep(2 * time.Second)

		version := w.status(master).GetConfiguration()
		reply, err := w.core(standby).Locate(t.Context(), &gulmv1.LocateRequest{})
		if err != nil || reply.GetMaster().GetName() != master {
			t.Errorf("%s names the master %v, want %s: %v", standby, reply.GetMaster(), master, err)
		}
		for _, p := range w.Server(standby).Picture(t.Context()).Problems {
			if p.Service == diagnosis.NotServing {
				t.Errorf("the console of %s says %q", standby, p.Title)
			}
		}
		if err := w.ShutdownServer(t.Context(), standby, false); err != nil {
			t.Fatal(err)
		}
		w.StartServer(standby)
		w.Await(time.Minute, "the login of "+standby, func() (isIn bool) {
			w.view(master, func(s *state.State) { isIn = !slices.Contains(s.ServersLeft(), standby) })
			return isIn
		})
		w.Net.Partition([]string{"n1"}, []string{master}, gulmtest.Reset) // so a standby has to forward
		time.Sleep(2 * w.Config.Expiry())
		if lost := n1.received(client.EventLost); len(lost) > 0 {
			t.Fatalf("n1 has lost its locks: %v", lost)
		}

		w.StartServer("lk4")
		w.StartServer("lk5")
		w.Await(time.Minute, "a new server as the master", func() bool { return w.Master() >= "lk4" })
		w.StartServer("lk6") // only now: without their bundles, the three would bootstrap
		w.awaitLineup()
		w.Await(time.Minute, "the key for the password on lk4", func() bool { return w.status("lk4").GetConfiguration() == version })
		w.checkNoneExpired()
	})
}

// TestServers_RemovalCountsOnNoServerThatHasJustDied: the two that would remain would have no quorum.
func TestServers_RemovalCountsOnNoServerThatHasJustDied(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		master := w.Master()
		stays, leaves := w.others(master)[0], w.others(master)[1]
		w.PowerOffServer(stays)
		time.Sleep(time.Second) // it is no longer fit for a handover
		w.change(removing(master, leaves))
		time.Sleep(time.Minute)
		if w.Master() == "" {
			t.Fatal("the removal has cost the quorum")
		}
		w.StartServer(stays)
		w.awaitLineup()
	})
}

// TestServers_MasterThatIsToBeRemovedFencesItsSuccessorFirst: that one would hand over again, since it cannot fence itself.
func TestServers_MasterThatIsToBeRemovedFencesItsSuccessorFirst(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		master := w.Master()
		stays, leaves := w.others(master)[0], w.others(master)[1]
		w.Power.Set(stays, fencetest.Behaviour{Delay: 5 * time.Second})
		if _, err := w.admin(master).ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: stays, Operator: "alice", Reason: "hung"}); err != nil {
			t.Fatal(err)
		}
		w.awaitState(stays, member.Expired, time.Minute)
		w.change(adding("lk4", "lk5"))
		w.change(removing(master, leaves))
		w.awaitState(stays, member.Fenced, time.Minute)
		if calls := w.Power.CallsFor(stays); len(calls) != 1 {
			t.Errorf("the fence was interrupted: %v", calls)
		}
	})
}

// TestServers_ReturnEndsAFenceFromBeforeAChange: a server that is no longer to be fenced has no login by which it could return.
func TestServers_ReturnEndsAFenceFromBeforeAChange(t *testing.T) {
	for _, change := range []string{"fence_servers", "removal"} {
		t.Run(change, func(t *testing.T) {
			bubble(t, growing, func(t *testing.T, w *world) {
				w.awaitServers()
				failed := w.others(w.Master())[0]
				w.Power.Set(failed, fencetest.Behaviour{Fail: -1})
				w.PowerOffServer(failed)
				w.awaitState(failed, member.Expired, time.Minute)
				if change == "removal" {
					w.change(adding("lk4")) // which is not installed yet
					w.change(removing(failed))
				} else {
					w.change(func(s ccs.Source) (ccs.Source, error) {
						s.Cluster = bytes.Replace(s.Cluster, []byte(`fence_servers = "yes"`), []byte(`fence_servers = "no"`), 1)
						return s, nil
					})
				}
				time.Sleep(time.Minute)
				if got := w.member(failed).State; got != member.Expired {
					t.Fatalf("%s is %v while it is away", failed, got)
				}
				w.StartServer(failed)
				w.awaitState(failed, member.Fenced, time.Minute)
			})
		})
	}
}

// TestServers_MinorityChangesNothing: a master that is cut off from the others takes no word, and
// the others go on with the change that it had begun.
func TestServers_MinorityChangesNothing(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		master := w.Master()
		w.change(adding("lk4", "lk5"))
		w.StartServer("lk4")
		w.StartServer("lk5")
		w.Net.Partition([]string{master}, append(w.others(master), "n1", "n2", "n3"))
		w.Await(time.Minute, "another master", func() bool { m := w.Master(); return m != "" && m != master })
		time.Sleep(20 * time.Second)
		for _, s := range w.others(master) {
			w.Net.Heal(master, s)
		}
		w.awaitLineup()
		w.agree()
	})
}

// TestServers_OldDiskReturns: the disk of a removed server is refused when a server of its name was
// added again, and the cluster goes on.
func TestServers_OldDiskReturns(t *testing.T) {
	bubble(t, growing, func(t *testing.T, w *world) {
		w.awaitServers()
		w.change(adding("lk4"))
		w.StartServer("lk4")
		w.awaitLineup()
		w.KillServer("lk4")
		old := w.CopyDisk("lk4")
		w.change(removing("lk4"))
		w.awaitLineup()

		w.WipeServer("lk4")
		w.change(adding("lk4"))
		w.StartServer("lk4")
		w.awaitLineup()
		w.KillServer("lk4")
		w.SetDisk("lk4", old)
		w.StartServer("lk4")
		select {
		case <-w.Server("lk4").Done():
		case <-time.After(time.Minute):
			if got := w.status(w.Master()).GetRefusals(); len(got) == 0 {
				t.Error("the old disk is not refused")
			}
		}
		for _, p := range w.Server(w.Master()).Status().Peers {
			if p.Name == "lk4" && p.LastContact >= 0 && p.LastContact < time.Second {
				t.Error("the old disk takes part")
			}
		}
	})
}

// TestServers_OneBecomesThree: the first server goes on alone until two others can take part, since
// of two servers both would be needed.
func TestServers_OneBecomesThree(t *testing.T) {
	opt := growing
	opt.Servers = 1
	bubble(t, opt, func(t *testing.T, w *world) {
		_, stop := w.startLoad()
		w.change(adding("lk2", "lk3"))
		w.StartServer("lk2")
		time.Sleep(10 * time.Second)
		if err := w.ShutdownServer(t.Context(), "lk2", false); err != nil {
			t.Error(err)
		}
		time.Sleep(10 * time.Second)
		w.StartServer("lk2")
		w.StartServer("lk3")
		w.awaitLineup()
		stop()
		w.KillServer("lk1")
		w.AwaitMaster(time.Minute)

		// And back, with one of them dead.
		w.change(removing("lk1", "lk2"))
		w.awaitLineup()
		w.agree()
	})
}

// TestReplace_Automatically: with replace_servers = "auto" an empty disk is let in without an
// operator, but only if all other servers are there, and once within a day.
func TestReplace_Automatically(t *testing.T) {
	opt := fenced
	opt.Settings = `replace_servers = "auto"`
	bubble(t, opt, func(t *testing.T, w *world) {
		w.awaitServers()
		replaced := func() int { return len(w.logs.find("new disk admitted", "operator=")) }
		lost, other := w.others(w.Master())[0], w.others(w.Master())[1]
		w.WipeServer(lost)
		time.Sleep(time.Second)
		w.StartServer(lost)
		w.awaitVoters()
		w.Await(time.Minute, "the new disk", func() bool { return replaced() == 1 })
		w.awaitVoters()
		w.awaitServers()

		w.WipeServer(lost)
		w.StartServer(lost)
		time.Sleep(4 * time.Second)
		if n := replaced(); n != 1 {
			t.Errorf("the disk was replaced %d times within a day", n)
		}
		w.letIn(lost)
		w.awaitVoters()

		// Another server is not concerned, but all must be there.
		w.awaitServers()
		w.KillServer(lost)
		w.WipeServer(other)
		w.StartServer(other)
		time.Sleep(4 * time.Second)
		if n := replaced(); n != 1 {
			t.Errorf("a disk was replaced while a third server was down")
		}
		w.StartServer(lost)
		w.Await(time.Minute, "the new disk", func() bool { return replaced() == 2 })
		w.awaitVoters()
		w.checkNoneExpired()
	})
}

// During possible log loss only a machine can be removed that cannot hold a lock.
func TestServers_DeadWitnessIsRemovedDuringADoubt(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		for i, name := range []string{"witness", "former"} {
			w.change(func(src ccs.Source) (ccs.Source, error) {
				src, err := ccs.AddNode(src, ccs.Node{Name: name, Interfaces: []ccs.Interface{{Addr: netip.AddrFrom4([4]byte{10, 9, 9, byte(i + 1)})}}})
				if err != nil {
					return src, err
				}
				return ccs.AddServers(src, name)
			})
		}
		if !slices.ContainsFunc(w.status(w.Master()).GetWaits(), func(x *gulmv1.Wait) bool { return x.GetStep() == "add" && x.GetStepServer() == "witness" }) {
			t.Error("no record has the step that adds the witness")
		}
		w.configure("nodes {", `nodes { unfenced = ["former", "web"] web { ip_interfaces { eth0 = "10.9.9.9" } }`)
		w.visit(w.core(w.Master()), "former")
		w.configure(`"former", "web"`, `"web"`)
		w.Node("n1").Kill()
		w.Power.Set("n1", behaviourHang)
		w.PowerOffServer("lk3")
		w.cutServers("lk1", "lk2")
		if !w.inDoubt() {
			t.Fatal("no doubt is open")
		}
		for _, name := range []string{"n2", "web", "former", "witness"} {
			req := w.edited("nodes", "nodes")
			src := ccs.Source{Cluster: []byte(req.GetFiles().GetCluster()), Nodes: []byte(req.GetFiles().GetNodes()), Fence: []byte(req.GetFiles().GetFence())}
			next, err := ccs.RemoveNode(src, name)
			if err != nil {
				next, _ = ccs.RemoveServers(src, name)
			}
			req.Files.Cluster, req.Files.Nodes = string(next.Cluster), string(next.Nodes)
			if _, err = w.apply(req); (err == nil) != (name == "witness") || err != nil && !strings.Contains(err.Error(), "may have lost") {
				t.Errorf("removal of %s: %v", name, err)
			}
		}
	})
}
