package state_test

import (
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// startJobs logs the node daemon of n1 in, with jobs under the short lease.
func (c *cluster) startJobs(n byte) (daemon uint64) {
	daemon = c.must(daemonLogin("boot1")).Login.Number
	for i := range n {
		l := login("n1", "boot1", 2+i)
		l.Job, l.Program.Daemon = member.JobWaitLimited, daemon
		session := c.must(l).Login.Number
		space := c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("cron"), Policy: retained.PolicyLease, Lease: shortLease}).Number
		c.ask(session, state.Request{Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte{'A' + i, 0xff}, Mode: lock.EX})
	}
	return daemon
}

func (c *cluster) eventsOfKind(kind state.EventKind) []state.Event {
	return slices.DeleteFunc(slices.Clone(c.Events()), func(e state.Event) bool { return e.Kind != kind })
}

func TestJobLost_OnlyWhenTheLockIsTakenAway(t *testing.T) {
	for name, end := range map[string]func(c *cluster, daemon uint64) (lost int){
		"logout": func(c *cluster, _ uint64) int {
			c.must(state.Logout{Session: c.Jobs()[0].Session, Ended: true})
			return 0
		},
		"return": func(c *cluster, _ uint64) int {
			c.must(c.silence(0))
			c.must(state.NodeReturn{Term: 1, NodeID: c.id("n1")})
			return 0
		},
		"lease": func(c *cluster, _ uint64) int {
			c.must(c.silence(0))
			c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: shortLease})
			return 1
		},
		"fence": func(c *cluster, _ uint64) int {
			c.expire("n1")
			c.fence("n1")
			return 1
		},
		"silent daemon": func(c *cluster, daemon uint64) int {
			c.must(state.EndSession{Term: 1, Session: daemon, Seen: c.next})
			return 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 4)
			daemon := c.startJobs(1)
			c.restart()
			if want := end(c, daemon); len(c.eventsOfKind(state.JobLost)) != want {
				t.Errorf("want %d lost jobs in %+v", want, c.Events())
			}
			c.survives()
		})
	}
}

func TestJobLost_IsBoundedForOneFailure(t *testing.T) {
	c := raisedTo(t, 4)
	c.startJobs(40)
	c.expire("n1")
	if lost := c.eventsOfKind(state.JobLost); len(lost) != 32 || !strings.Contains(lost[31].Text, "8 more") {
		t.Errorf("%+v", lost)
	}
}

func TestReportKill_DisplacesNoOtherEvents(t *testing.T) {
	c := raisedTo(t, 4)
	c.enter("n1")
	id := c.expire("n1")
	c.rejects(state.ReportKill{NodeID: id, Lock: strings.Repeat("x", lock.MaxName+1)}, reason.Invalid)
	for i := range uint64(state.MaxEvents) {
		c.apply(state.ReportKill{NodeID: id, Report: i})
	}
	c.restart()
	c.must(state.ReportKill{NodeID: id, Report: 999})
	c.must(state.ReportKill{NodeID: member.NodeID{Node: "n2"}, Report: 999})
	killed := c.eventsOfKind(state.JobKilled)
	if len(killed) != 500 || killed[0].Report != 501 || len(c.eventsOfKind(state.NodeExpired)) != 1 {
		t.Errorf("%d of %d events are kills, the first is %+v", len(killed), len(c.Events()), killed[0])
	}
}
