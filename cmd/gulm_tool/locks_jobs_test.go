//go:build e2e

package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// jobResources returns a job with three slots and two waiting jobs, a leader with a standby, readers, and a lock that is no job's.
func jobResources() (all []*gulmv1.Resource) {
	add := func(lockspace, name string, holder *gulmv1.Lock, waiters ...uint64) *gulmv1.Resource {
		r := &gulmv1.Resource{Lockspace: lockspace, Name: []byte(name), Job: true, Locks: []*gulmv1.Lock{holder}}
		for i, n := range waiters {
			l := lockOf(n, waiting, nl, ex)
			l.Lock, l.Blockers = uint64(len(all)+1), blockedBy(holder)
			if i > 0 {
				l.Blockers = blockedBy(holder, r.GetLocks()[i])
			}
			r.Locks = append(r.Locks, l)
		}
		all = append(all, r)
		return r
	}
	for i, name := range names.Slots("uplink", 3) {
		add("jobs", name, lockOf(uint64(i+1), granted, ex, ex), 4, 5).Locks[0].Retained = i == 2
	}
	for _, l := range add("services", "db", lockOf(6, granted, ex, ex), 7, 8).GetLocks() {
		l.Announced = l.GetNode() + ":5432\x1b[2J"
	}
	add("jobs", "index", lockOf(9, granted, pr, pr))
	add("app", "row", lockOf(10, granted, ex, ex)).Job = false
	return all
}

func TestLocks_ShowsEachJobOnce(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		node := s.Status.GetNodes()[len(s.Status.GetNodes())-1]
		node.Sessions = nil
		for i, process := range []string{"rsync", "rsync", "rsync", "rsync", "rsync", "postgres", "postgres", "postgres", "grep", "app"} {
			program := &gulmv1.Program{Daemon: 99, Pid: uint32(261 + i), User: "root"}
			node.Sessions = append(node.Sessions, &gulmv1.Session{Session: uint64(i + 1), Process: process, Program: program, Stopped: i == 1})
		}
		s.Locks = []*gulmv1.LocksReply{{Resources: jobResources()}}
	})
	golden(t, c, "locks/jobs.txt", 0, on(c, "locks"))
	golden(t, c, "locks/jobs_blocked.txt", 0, on(c, "locks", "--blocked"))
	golden(t, c, "locks/jobs.json", 0, on(c, "locks", "--json"))
}
