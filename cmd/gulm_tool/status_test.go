package main

import (
	"encoding/json"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// noMaster makes all servers but those stopped lose their master.
func noMaster(c *tooltest.Cluster) {
	for _, s := range c.Servers {
		s.Set(func(script *tooltest.Script) {
			script.Status.Role, script.Status.Master, script.Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, "", false
		})
	}
}

func TestStatus_golden(t *testing.T) {
	tests := []struct {
		name  string
		setup func(*tooltest.Cluster)
		code  int
	}{
		{"healthy", func(*tooltest.Cluster) {}, 0},
		{"fence_pending", func(c *tooltest.Cluster) {
			c.Expire("fs01")
			c.Servers[2].Stop()
			c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Servers[2].LoggedOut = true })
		}, gulmerr.ExitNotRedundant},
		{"forwarded", func(c *tooltest.Cluster) {
			for _, s := range c.Servers {
				s.Set(func(s *tooltest.Script) {
					for _, n := range s.Status.Nodes {
						for _, x := range n.GetSessions() {
							x.ForwardedBy = "lk2"
						}
					}
				})
			}
		}, 0},
		{"impaired", func(c *tooltest.Cluster) {
			c.Servers[0].Set(func(s *tooltest.Script) {
				lk1, lk2, lk3 := s.Status.Servers[0], s.Status.Servers[1], s.Status.Servers[2]
				lk1.DiskLatencyUs, lk2.DiskLatencyUs, lk2.NetworkLatencyUs = 900, 1_500_000, 240
				lk2.FenceDevices = []*gulmv1.DeviceAccess{{Device: "pdu", State: "unreachable", Nodes: []string{"fs01"}, Reason: "no route to host"}}
				lk3.FenceDevices = []*gulmv1.DeviceAccess{{Device: "pdu", State: "unknown", Nodes: []string{"fs01"}, Reason: "its version is too old"}}
				lk3.Reachable = true
				s.Status.Waits = []*gulmv1.Wait{{Kind: "disk_slow", Server: "lk2", Text: "a sync on lock server lk2 takes 1500ms"}}
			})
			c.Servers[1].Set(func(s *tooltest.Script) {
				s.Status.Waits = []*gulmv1.Wait{{Kind: "disk_slow", Server: "lk2", Text: "a sync on lock server lk2 takes 1501ms"}}
			})
		}, gulmerr.ExitNotRedundant},
		{"one_dead", func(c *tooltest.Cluster) { c.Servers[2].Stop() }, gulmerr.ExitNotRedundant},
		{"refused", func(c *tooltest.Cluster) {
			noMaster(c)
			for i, peer := range []string{"lk2", "lk1", "lk2"} {
				c.Servers[i].Set(func(s *tooltest.Script) {
					s.Status.RefusalReasons = map[string]string{peer: "their files differ"}
					s.Status.Refusals = []string{diagnosis.RefusalText(c.Servers[i].Name, peer, "their files differ")}
				})
			}
		}, gulmerr.ExitNoQuorum},
		{"no_quorum", func(c *tooltest.Cluster) {
			noMaster(c)
			c.Servers[0].Stop()
			c.Servers[2].Stop()
		}, gulmerr.ExitNoQuorum},
		{"silent", func(c *tooltest.Cluster) {
			for _, s := range c.Servers {
				s.Stop()
			}
		}, gulmerr.ExitNoQuorum},
		{"two_masters", func(c *tooltest.Cluster) {
			c.Servers[1].Set(func(s *tooltest.Script) {
				s.Status.Role, s.Status.Term, s.Status.Master = gulmv1.ServerRole_SERVER_ROLE_MASTER, 5, "lk2"
			})
			c.Servers[2].Set(func(s *tooltest.Script) { s.Status.Term, s.Status.Master = 5, "lk3" })
		}, gulmerr.ExitNotRedundant},
		{"in_doubt", func(c *tooltest.Cluster) {
			c.Servers[0].Set(func(s *tooltest.Script) {
				s.Status.InDoubt = true
				s.Status.WaitingFor = []string{"committed entries may be lost, so nothing is granted yet; waits until node fs01 has attached"}
				s.Status.Waits = []*gulmv1.Wait{diagnosis.KindDoubt.Wait(s.Status.GetWaitingFor()[0], 0)}
			})
		}, gulmerr.ExitNoQuorum},
		{"certificates", func(c *tooltest.Cluster) {
			const past, future = 1_000_000_000_000, 4_000_000_000_000
			for i, ends := range []int64{future, past, future} {
				c.Servers[i].Set(func(s *tooltest.Script) {
					s.Status.CertificateEndsMs = ends
					s.Status.Nodes[0].CertificateEndsMs = past + 1_000_000_000
				})
			}
		}, 0},
		{"no_vote", func(c *tooltest.Cluster) {
			c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Servers[2].NoVote = true })
		}, gulmerr.ExitNotRedundant},
		{"files_differ", func(c *tooltest.Cluster) {
			c.Servers[1].Set(func(s *tooltest.Script) {
				s.Status.Configuration = 7
				s.Status.DifferingFiles = []string{"nodes/fs04", "fence_devices/rackpdu/passwd"}
			})
		}, 0},
		{"kernel_lockspaces", func(c *tooltest.Cluster) {
			c.Servers[0].Set(func(s *tooltest.Script) { s.Status.KernelLockspaces = kernelLockspaces() })
		}, 0},
		{"states_differ", func(c *tooltest.Cluster) {
			c.Servers[1].Set(func(s *tooltest.Script) { s.Status.Digest = 1 })
		}, gulmerr.ExitNotRedundant},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			c := tooltest.Start(t, 3, nil)
			test.setup(c)
			golden(t, c, "status/"+test.name+".txt", test.code, on(c, "status"))
			golden(t, c, "status/"+test.name+".json", test.code, on(c, "status", "--json"))
		})
	}
}

// kernelLockspaces has a file system in use, one whose node has failed, one that recovers, and a volume group that a node joins.
func kernelLockspaces() []*gulmv1.LockspaceInfo {
	member := func(node string, journal uint32, standing gulmv1.ViewStanding) *gulmv1.ViewMember {
		return &gulmv1.ViewMember{Node: node, Journal: journal, Standing: standing}
	}
	const present, expired, joining = gulmv1.ViewStanding_VIEW_STANDING_PRESENT, gulmv1.ViewStanding_VIEW_STANDING_EXPIRED, gulmv1.ViewStanding_VIEW_STANDING_JOINING
	both := []*gulmv1.ViewMember{member("fs01", 1, present), member("fs02", 2, present)}
	return []*gulmv1.LockspaceInfo{
		{Lockspace: "dlm:data", UsedFor: "GFS2 /srv/data", View: &gulmv1.ViewInfo{Phase: gulmv1.ViewPhase_VIEW_PHASE_READY, AgeMs: 100_000, Members: both}},
		{Lockspace: "dlm:home", UsedFor: "GFS2 /home", View: &gulmv1.ViewInfo{
			Phase: gulmv1.ViewPhase_VIEW_PHASE_STOPPING, AgeMs: 4500, Members: []*gulmv1.ViewMember{member("fs01", 1, present), member("fs03", 2, expired)},
			WaitsFor: []string{"node fs01, which has not stopped yet", "fence of node fs03 (fence_ipmilan, round 2)"},
		}},
		{Lockspace: "dlm:mail", View: &gulmv1.ViewInfo{
			Phase: gulmv1.ViewPhase_VIEW_PHASE_STARTING, AgeMs: 300, Members: both[:1], Gone: []*gulmv1.ViewMember{member("fs03", 3, expired)},
			WaitsFor: []string{"node fs01, which has not recovered yet"},
		}},
		{Lockspace: "dlm:lvm_vg", UsedFor: "LVM vg", View: &gulmv1.ViewInfo{
			Phase: gulmv1.ViewPhase_VIEW_PHASE_LISTING, AgeMs: 20, Members: []*gulmv1.ViewMember{member("fs01", 0, present), member("fs02", 0, joining)},
		}},
	}
}

// TestStatus_fiveServers: with one of five down, one more may fail, and with two down none. A server
// that only this machine cannot reach is not missing.
func TestStatus_fiveServers(t *testing.T) {
	c := tooltest.Start(t, 5, nil)
	c.Servers[4].Stop()
	if r := on(c, "status"); r.Code != gulmerr.ExitNotRedundant || !strings.Contains(r.Stdout, "4 of 5 lock servers are available. Quorum survives 1 more failure.") {
		t.Errorf("one down: %+v", r)
	}
	c.Servers[3].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"Status": gulmerr.ErrUnavailable} })
	if r := on(c, "status"); !strings.Contains(r.Stdout, "4 of 5 lock servers are available") {
		t.Errorf("one down, one without an answer: %+v", r)
	}
	c.Servers[3].Stop()
	if r := on(c, "status"); !strings.Contains(r.Stdout, "3 of 5 lock servers are available. One more failure loses quorum.") {
		t.Errorf("two down: %+v", r)
	}
}

// parsedStatus has the keys of "status --json" that tests read.
type parsedStatus struct {
	Quorate         bool
	Master          string
	Problems        []diagnosis.Problem
	Servers         []parsedServer
	Nodes           []struct{ Name string }
	Sessions, Locks uint64
}

type parsedServer struct {
	Name, Address, Role, Digest, Through string
	Reachable                            bool
}

func TestStatus_oneObject(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	var got parsedStatus
	dec := json.NewDecoder(strings.NewReader(on(c, "status", "--json").Stdout))
	if err := dec.Decode(&got); err != nil || dec.More() {
		t.Fatalf("not one object: %v", err)
	}
	if !got.Quorate || got.Master != "lk1" || len(got.Servers) != 3 || got.Servers[1].Digest != "feedc0de12345678" || got.Nodes[3].Name != "fs01" {
		t.Errorf("%+v", got)
	}
}

// An index and a digest may be of two moments if the server is busy.
func TestStatus_passingDifferenceIsNone(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	calls := 0
	c.Servers[1].Set(func(s *tooltest.Script) {
		s.Status.Digest = 1
		s.Before = func(_ string, s *tooltest.Script) {
			if calls++; calls == digestChecks {
				s.Status.Digest = 0xfeedc0de12345678
			}
		}
	})
	if r := on(c, "status"); r.Code != 0 || strings.Contains(r.Stdout, "contradict") || calls != digestChecks {
		t.Errorf("%d calls: %+v", calls, r)
	}
}

func TestStatus_masterWithoutQuorumIsNone(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Quorate = false })
	if r := on(c, "status"); r.Code != gulmerr.ExitNoQuorum || !strings.Contains(r.Stdout, "No locks are granted") {
		t.Errorf("%+v", r)
	}
}

func TestStatus_wrongServerAnswers(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Server, s.Status.Cluster = "lk7", "other" })
	r := on(c, "status")
	if !strings.Contains(r.Stdout, `answers as lock server "lk7", not "lk1"`) || !strings.Contains(r.Stdout, `belongs to cluster "other"`) {
		t.Errorf("%+v", r)
	}
}

func TestNodes_golden(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "nodes/list.txt", 0, on(c, "nodelist"))
	golden(t, c, "nodes/list.json", 0, on(c, "nodelist", "--json"))
	golden(t, c, "nodes/logged_in.txt", 0, on(c, "nodeinfo", "fs01"))
	c.Expire("fs01")
	golden(t, c, "nodes/expired.txt", 0, on(c, "nodeinfo", "fs01"))
	golden(t, c, "nodes/expired.json", 0, on(c, "nodeinfo", "fs01", "--json"))
	golden(t, c, "nodes/unknown.txt", gulmerr.ExitNotFound, on(c, "nodeinfo", "fs09"))
	noMaster(c)
	golden(t, c, "nodes/no_master.txt", gulmerr.ExitNoQuorum, on(c, "nodelist"))
	golden(t, c, "nodes/no_master_info.txt", gulmerr.ExitNoQuorum, on(c, "nodeinfo", "lk1"))
}

func TestNodes_settledFence(t *testing.T) {
	unfolded(t)
	c := tooltest.Start(t, 1, nil)
	c.Expire("fs01")
	c.Servers[0].Set(func(s *tooltest.Script) {
		n := s.Status.Nodes[1]
		n.State, n.Fence.State, n.Fence.By = gulmv1.NodeState_NODE_STATE_FENCED, gulmv1.FenceState_FENCE_STATE_ACKNOWLEDGED, "alice@desk"
		n.Fence.SettledMs = 1_790_000_200_000
	})
	want := "acknowledged by alice@desk at 2026-09-21T14:16:40Z (incarnation 3: missed 3 heartbeats)"
	if r := on(c, "nodeinfo", "fs01"); r.Code != 0 || !strings.Contains(r.Stdout, want) {
		t.Errorf("want %q in\n%s", want, r.Stdout)
	}
}

// TestRead_noMaster: a command that only shows something works with any lock server, and says whose view that is.
func TestRead_noMaster(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 3, nil)
	noMaster(c)
	for _, command := range []string{"locks", "journals", "lockspaces", "fence list", "config history", "timeouts explain"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel() // each waits for an election before it asks a standby
			// Half of a short timeout passes before that, and a stall would use up the rest.
			r := on(c, strings.Fields(command+proctest.Size("", " --timeout 4s"))...)
			if r.Code != gulmerr.ExitNoQuorum || !strings.HasPrefix(r.Stderr, "warning: there is no master; this is the view of lk") || r.Stdout == "" {
				t.Errorf("%s: %+v", command, r)
			}
		})
	}
}

// TestTop: without a terminal it shows the state once.
func TestTop(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Expire("fs01")
	c.Servers[0].Set(func(s *tooltest.Script) {
		granted := &gulmv1.Lock{Node: "fs01", Session: 1, Lock: 1, Queue: gulmv1.Queue_QUEUE_GRANTED, Granted: gulmv1.Mode_MODE_EX}
		waiting := &gulmv1.Lock{Node: "fs02", Session: 2, Lock: 1, Queue: gulmv1.Queue_QUEUE_WAITING, Requested: gulmv1.Mode_MODE_PR, AgeMs: 3000}
		s.Locks = []*gulmv1.LocksReply{{Resources: []*gulmv1.Resource{{Lockspace: "jobs", Name: []byte("backup"), Locks: []*gulmv1.Lock{granted, waiting}}}}}
	})
	golden(t, c, "status/top.txt", 0, on(c, "top"))
	if r := on(c, "top", "--interval", "1ms"); r.Code != gulmerr.ExitUsage {
		t.Errorf("%+v", r)
	}
}
