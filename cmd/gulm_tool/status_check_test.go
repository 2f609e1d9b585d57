package main

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// TestStatus_check: --check exits with 0 only if all is well, and leaves the other exit statuses as they are.
func TestStatus_check(t *testing.T) {
	waiting := func(sentence string, waits ...*gulmv1.Wait) func(*tooltest.Cluster) {
		return func(c *tooltest.Cluster) {
			c.Servers[0].Set(func(s *tooltest.Script) { s.Status.WaitingFor, s.Status.Waits = []string{sentence}, waits })
		}
	}
	for name, test := range map[string]struct {
		setup        func(*tooltest.Cluster)
		plain, check int
	}{
		"healthy":       {func(*tooltest.Cluster) {}, 0, 0},
		"contention":    {waiting("busy", diagnosis.KindContention.Wait("busy", 0)), 0, 0},
		"limit":         {waiting("full", diagnosis.KindMaxLocks.Wait("full", 0)), 0, gulmerr.ExitFailed},
		"unknown wait":  {waiting("new", &gulmv1.Wait{Kind: "of_next_year", Text: "new"}), 0, gulmerr.ExitFailed},
		"pending fence": {func(c *tooltest.Cluster) { c.Expire("fs01") }, 0, gulmerr.ExitFailed},
		"server down":   {func(c *tooltest.Cluster) { c.Servers[2].Stop() }, gulmerr.ExitNotRedundant, gulmerr.ExitNotRedundant},
		"server gives no status": {func(c *tooltest.Cluster) {
			c.Servers[2].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"Status": gulmerr.ErrUnavailable} })
		}, 0, gulmerr.ExitFailed},
		"no answer": {func(c *tooltest.Cluster) {
			for _, s := range c.Servers {
				s.Stop()
			}
		}, gulmerr.ExitNoQuorum, gulmerr.ExitNoQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			c := tooltest.Start(t, 3, nil)
			test.setup(c)
			if r := on(c, "status"); r.Code != test.plain || strings.Contains(r.Stdout, "All is well") != (test.check == 0) {
				t.Errorf("status: %+v", r)
			}
			for _, args := range [][]string{{"status", "--check"}, {"status", "--check", "--json"}} {
				if r := on(c, args...); r.Code != test.check {
					t.Errorf("%v: %+v", args, r)
				}
			}
		})
	}
}
