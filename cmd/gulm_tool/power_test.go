package main

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
)

func TestAck_CancelsPowerOn(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	if r := on(c, "ack", "fs01", "--yes"); r.Code == 0 {
		t.Errorf("nothing is owed: %+v", r)
	}
	c.Servers[0].Set(func(script *tooltest.Script) {
		for _, n := range script.Status.GetNodes() {
			n.PowerOnOwed = n.GetName() == "fs01"
		}
	})
	if r := on(c, "ack", "fs01", "--yes"); r.Code != 0 || !strings.Contains(r.Stdout, "is to be switched on") || len(c.Servers[0].Requests()) != 1 {
		t.Errorf("%+v", r)
	}
}
