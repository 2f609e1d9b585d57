package diagnosis_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

const minute = int64(time.Minute / time.Millisecond)

// healthy are the answers of three lock servers, lk1 is the master.
func healthy() []diagnosis.Answer {
	status := &gulmv1.StatusReply{
		Cluster: "farm7", Role: gulmv1.ServerRole_SERVER_ROLE_STANDBY, Term: 4, Master: "lk1", Quorate: true, Quorum: 2,
		Breaker: &gulmv1.Breaker{}, Nodes: []*gulmv1.Node{{Name: "fs03", State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, Fence: &gulmv1.Fence{}, Locks: 451}},
	}
	var answers []diagnosis.Answer
	for _, name := range []string{"lk1", "lk2", "lk3"} {
		status.Servers = append(status.Servers, &gulmv1.ServerStatus{Name: name, Reachable: true})
	}
	for _, name := range []string{"lk1", "lk2", "lk3"} {
		s := proto.CloneOf(status)
		s.Server = name
		answers = append(answers, diagnosis.Answer{Name: name, Status: s})
	}
	answers[0].Status.Role = gulmv1.ServerRole_SERVER_ROLE_MASTER
	return answers
}

func stop(a *diagnosis.Answer, err error) { a.Status, a.Err = nil, err }

// TestProblems: the first sentence names what is wrong and what to do.
func TestProblems(t *testing.T) {
	failed := func(change func(*gulmv1.Node)) func([]diagnosis.Answer) {
		return func(all []diagnosis.Answer) {
			n := all[0].Status.GetNodes()[0]
			n.State, n.Fence.State = gulmv1.NodeState_NODE_STATE_EXPIRED, gulmv1.FenceState_FENCE_STATE_WANTED
			n.Fence.Rounds = 1
			change(n)
		}
	}
	journal := func(j *gulmv1.JournalInfo) func([]diagnosis.Answer) {
		return func(all []diagnosis.Answer) {
			j.Node = "fs02"
			all[0].Status.DirtyJournals = []*gulmv1.JournalSpace{{Lockspace: "farm7:data", Journals: []*gulmv1.JournalInfo{j}}}
		}
	}
	for name, c := range map[string]struct {
		change func([]diagnosis.Answer)
		want   string
		level  diagnosis.Level
	}{
		"healthy": {func([]diagnosis.Answer) {}, "All is well.", diagnosis.Well},
		"first round of the fence": {
			failed(func(*gulmv1.Node) {}),
			"fs03 failed and is being fenced: wait.", diagnosis.Handled,
		},
		"no device works": {
			failed(func(n *gulmv1.Node) { n.Fence.Rounds = 11 }),
			"fs03 failed and cannot be fenced: repair a fence device, or switch fs03 off manually.", diagnosis.Stopped,
		},
		"it holds no locks": {
			failed(func(n *gulmv1.Node) { n.Fence.Rounds, n.Locks = 11, 0 }),
			"fs03 failed and cannot be fenced: repair a fence device, or switch fs03 off manually.", diagnosis.Warning,
		},
		"fenced by an operator": {
			failed(func(n *gulmv1.Node) {
				n.Fence.Attempts = []*gulmv1.FenceAttempt{{Outcome: string(fence.OutcomeOperator)}}
			}),
			"fs03 failed: switch it off manually, and acknowledge the fence.", diagnosis.Stopped,
		},
		"needed for the quorum": {
			failed(func(n *gulmv1.Node) { n.NeededForQuorum = true }),
			"fs03 failed and is not fenced, since its lock server is needed: wait until another lock server is ready.", diagnosis.Stopped,
		},
		"ahead of the log": {
			failed(func(n *gulmv1.Node) { n.AheadOfLog = true }),
			"fs03 failed and is being fenced: wait.", diagnosis.Handled,
		},
		"ahead of the log, and needed for the quorum": {
			failed(func(n *gulmv1.Node) { n.AheadOfLog, n.NeededForQuorum = true, true }),
			"fs03 has seen lost log entries, and cannot be fenced automatically: reset it.", diagnosis.Stopped,
		},
		"ahead of the log, with only a watchdog and a lease": {
			failed(func(n *gulmv1.Node) { n.AheadOfLog, n.OnlyWatchdog, n.NoAgents = true, true, true }),
			"fs03 has seen lost log entries, and cannot be fenced automatically: reset it.", diagnosis.Stopped,
		},
		"ahead of the log, without a fence method or a login": {
			func(all []diagnosis.Answer) {
				all[0].Status.Nodes[0] = &gulmv1.Node{Name: "fs03", AheadOfLog: true, NoFenceMethod: true}
			},
			"fs03 has seen lost log entries, and cannot be fenced automatically: reset it.", diagnosis.Stopped,
		},
		"locks that an operator releases": {
			failed(func(n *gulmv1.Node) {
				n.AwaitsOperator, n.Awaiting, n.State = true, 3, gulmv1.NodeState_NODE_STATE_FENCED
			}),
			"fs03 failed: make sure that it is off, and acknowledge the fence.", diagnosis.Stopped,
		},
		"locks that an operator releases, of a node that is back": {
			failed(func(n *gulmv1.Node) {
				n.AwaitsOperator, n.Awaiting, n.State = true, 3, gulmv1.NodeState_NODE_STATE_LOGGED_IN
			}),
			"fs03 failed: acknowledge the end of its earlier boot.", diagnosis.Stopped,
		},
		"fencing is paused": {
			func(all []diagnosis.Answer) {
				failed(func(*gulmv1.Node) {})(all)
				all[0].Status.Breaker = &gulmv1.Breaker{Paused: true, Missing: 4, Reason: "4 of 6 nodes vanished within 30s"}
			},
			"Fencing is paused: resume it when the cause is removed.", diagnosis.Stopped,
		},
		"one server down": {
			func(all []diagnosis.Answer) { stop(&all[2], syscall.ECONNREFUSED) },
			"Lock server lk3 is down: start it.", diagnosis.Warning,
		},
		"two servers down": {
			func(all []diagnosis.Answer) {
				all[0].Status.Role, all[0].Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, false
				stop(&all[1], syscall.ECONNREFUSED)
				stop(&all[2], syscall.ECONNREFUSED)
			},
			"No locks are granted: start lk2 or lk3.", diagnosis.Stopped,
		},
		"cut off from the others": {
			func(all []diagnosis.Answer) {
				all[0].Status.Role, all[0].Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, false
				stop(&all[1], errors.New("no answer within 1s"))
				stop(&all[2], errors.New("no answer within 1s"))
			},
			"No locks are granted: start lk2 or lk3, or repair the network.", diagnosis.Stopped,
		},
		"election": {
			func(all []diagnosis.Answer) {
				all[0].Status.Role, all[0].Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, false
			},
			"No locks are granted while the lock servers elect a master: wait a few seconds.", diagnosis.Handled,
		},
		"replay": {
			journal(&gulmv1.JournalInfo{Recoverer: "fs01", AgeMs: minute}),
			"fs01 replays the journal of fs02: wait.", diagnosis.Handled,
		},
		"long replay": {
			journal(&gulmv1.JournalInfo{Recoverer: "fs01", AgeMs: 25 * minute}),
			"fs01 has been replaying the journal of fs02 for 25 minutes: check its kernel log.", diagnosis.Warning,
		},
		"no node to replay": {
			journal(&gulmv1.JournalInfo{AgeMs: minute}),
			"The journal of fs02 is not replayed: mount farm7:data on a node.", diagnosis.Stopped,
		},
	} {
		answers := healthy()
		c.change(answers)
		got := diagnosis.New(answers).Problems(time.Now())[0]
		if got.Title != c.want || got.Level != c.level {
			t.Errorf("%s: level %d %q, want %d %q", name, got.Level, got.Title, c.level, c.want)
		}
	}
}

// The servers count no lock for such a node, and it may never have been fenced.
func TestProblems_lostManualLocksNameTheCommand(t *testing.T) {
	answers := healthy()
	n := answers[0].Status.GetNodes()[0]
	n.AwaitsOperator, n.Unaccounted, n.Fence = true, true, nil
	got := diagnosis.New(answers).Problems(time.Now())[0]
	if got.Level != diagnosis.Stopped || !strings.Contains(got.Effect, "policy manual") || len(got.Steps) != 1 || got.Steps[0].Command != "gulm_tool ack fs03" {
		t.Errorf("%+v", got)
	}
}

func TestProblems_neededServerIsNotResetWhileAnotherCatchesUp(t *testing.T) {
	for age, wantReset := range map[time.Duration]bool{59 * time.Second: false, 61 * time.Second: true} {
		for _, isDown := range []bool{false, true} {
			answers, now := healthy(), time.Now()
			if isDown {
				stop(&answers[2], syscall.ECONNREFUSED)
			}
			n := answers[0].Status.GetNodes()[0]
			n.State, n.NeededForQuorum, n.Fence.WantedMs = gulmv1.NodeState_NODE_STATE_EXPIRED, true, now.Add(-age).UnixMilli()
			steps := diagnosis.New(answers).Problems(now)[0].Steps
			advisesStart, advisesReset := steps[0].Command == "systemctl start lock_gulmd", steps[len(steps)-1].Command == "gulm_tool ack fs03"
			if advisesStart != isDown || advisesReset != wantReset {
				t.Errorf("after %v, with a server down: %v: %+v", age, isDown, steps)
			}
		}
	}
}

// No watchdog counts during possible log loss.
func TestProblems_leaseOfAnUnaccountedNode(t *testing.T) {
	for _, onlyWatchdog := range []bool{false, true} {
		answers := healthy()
		n := answers[0].Status.GetNodes()[0]
		n.State, n.NoAgents, n.Unaccounted, n.OnlyWatchdog = gulmv1.NodeState_NODE_STATE_EXPIRED, true, true, onlyWatchdog
		got := diagnosis.New(answers).Problems(time.Now())[0]
		if strings.Contains(got.Effect, "unless it is fenced first") == onlyWatchdog {
			t.Errorf("only a watchdog: %v: %s", onlyWatchdog, got.Effect)
		}
	}
}

// TestProblems_withoutMaster: what else is wrong continues later, and asks for nothing now.
func TestProblems_onlyALongLeaseOffersAnAcknowledgement(t *testing.T) {
	for left, want := range map[time.Duration]bool{30 * time.Second: false, time.Hour: true} {
		all := healthy()
		n := all[0].Status.GetNodes()[0]
		n.State, n.NoAgents = gulmv1.NodeState_NODE_STATE_EXPIRED, true
		n.Leases = []*gulmv1.Lease{{Lockspace: "jobs", LeftMs: left.Milliseconds()}}
		steps := diagnosis.New(all).Problems(time.Now())[0].Steps
		if got := len(steps) > 0 && steps[0].Command == "gulm_tool ack fs03"; got != want {
			t.Errorf("with %v left, the steps are %v", left, steps)
		}
	}
}

func TestProblems_withoutMaster(t *testing.T) {
	answers := healthy()
	for i := range answers {
		s := answers[i].Status
		s.Role, s.Quorate, s.Master = gulmv1.ServerRole_SERVER_ROLE_PENDING, false, ""
		s.Nodes[0].State, s.Nodes[0].Fence.Rounds = gulmv1.NodeState_NODE_STATE_EXPIRED, 11
	}
	stop(&answers[1], syscall.ECONNREFUSED)
	stop(&answers[2], syscall.ECONNREFUSED)
	got := diagnosis.New(answers).Problems(time.Now())
	if len(got) != 2 || got[1].Title != "fs03 failed and cannot be fenced." || len(got[1].Steps) != 0 || got[1].Level != diagnosis.Handled {
		t.Errorf("%+v", got)
	}
}

// TestSaid: of what an agent writes the error is shown, not the hint after it.
func TestSaid(t *testing.T) {
	for output, want := range map[string]string{
		"": "timed out",
		"exit status 1\nERROR:root:Unable to connect\n2026-12-23 23:45:43,158 ERROR: Unable to connect\n2026-12-23 23:45:43,159 ERROR: Please use '-h' for usage\n": "Unable to connect",
		"exit status 3": "exit status 3",
	} {
		if got := diagnosis.Said(&gulmv1.FenceAttempt{Outcome: "timed out", Output: output}); got != want {
			t.Errorf("%q becomes %q, want %q", output, got, want)
		}
	}
}
