//go:build e2e

package web

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

func TestJobs_LockspacesAreBounded(t *testing.T) {
	c := newCluster(t, 1)
	for i := range byte(maxLockspaces + 10) {
		login := member.LoginRequest{Node: "n0", BootID: "boot", LoginID: member.LoginID{2, i}, Job: member.JobWaitLimited}
		c.ask(c.do(state.Login{LoginRequest: login}).Login.Number,
			state.Request{Op: state.OpJoin, Name: fmt.Appendf(nil, "space%d\xff", i)},
			state.Request{Op: state.OpLock, Lock: 1, Lockspace: uint32(i) + 1, Name: []byte("r"), Mode: lock.EX})
	}
	got := c.read()
	for name, want := range map[string]float64{
		`jobs_running "space49\xff" limited`: 1, `jobs_running "space50\xff" limited`: 0, `jobs_running other limited`: 10,
		`job_oldest_timestamp_seconds "space0\xff" limited`: 4, `job_oldest_timestamp_seconds other limited`: 104,
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
}
