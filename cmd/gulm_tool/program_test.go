package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestPrograms: nodeinfo and locks name the programs of a node daemon, and those that are stopped.
func TestPrograms(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		nodes := s.Status.GetNodes()
		since := int64(1_790_000_060_000)
		nodes[len(nodes)-1].Sessions = []*gulmv1.Session{
			{Session: 1, Process: "gulm_noded", Attached: true, Unimportant: true, SinceMs: since, ExpiryMs: 6000, LastBeatMs: 1240},
			{
				Session: 2, Process: "rsync", Locks: 1, SinceMs: since, ExpiryMs: 6000, LastBeatMs: -1, Stopped: true,
				Program: &gulmv1.Program{Daemon: 1, Pid: 30805, User: "anna"},
			},
			{
				Session: 3, Process: "agent", Locks: 1, Attached: true, SinceMs: since, ExpiryMs: 6000, LastBeatMs: -1,
				Program: &gulmv1.Program{Daemon: 1, Pid: 612, User: "root", OnEnd: gulmv1.ProgramEnd_PROGRAM_END_FENCE},
			},
		}
		s.Locks = []*gulmv1.LocksReply{{Resources: []*gulmv1.Resource{{
			Lockspace: "jobs", Name: []byte("backup"), Job: true, Locks: []*gulmv1.Lock{
				lockOf(2, granted, ex, ex), lockOf(3, waiting, nl, ex), lockOf(4, waiting, nl, ex),
			},
		}}}}
	})
	golden(t, c, "programs/nodeinfo.txt", 0, on(c, "nodeinfo", "fs01"))
	golden(t, c, "programs/nodeinfo.json", 0, on(c, "nodeinfo", "fs01", "--json"))
	golden(t, c, "programs/locks.txt", 0, on(c, "locks"))
	golden(t, c, "programs/locks.json", 0, on(c, "locks", "--json"))
}
