//go:build e2e

package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

func TestEndJob(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "end-job/done.txt", 0, on(c, "end-job", "report"))
	golden(t, c, "end-job/no-token.txt", 2, on(c, "end-job", "--token", "0", "report"))
	golden(t, c, "end-job/kernel.txt", 5, on(c, "end-job", "--lockspace", "dlm:data", "report"))
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Refuse = map[string]error{"EndJob": gulmerr.New(gulmerr.ErrInUse, "the lock has 2 holders")}
	})
	golden(t, c, "end-job/several.txt", 5, on(c, "end-job", "report"))
}
