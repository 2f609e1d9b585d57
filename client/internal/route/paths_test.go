package route

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestPathTests_NameOnlyServersThatNoAddressReaches(t *testing.T) {
	named := []*gulmv1.ServerAddress{{Name: "lk1", Address: "a1,b1"}, {Name: "lk2", Address: "a2"}}
	fails, lk1, lk2 := pathTest{err: errors.New("no route"), first: time.Now()}, pathTest{server: "lk1"}, pathTest{server: "lk2"}
	for name, c := range map[string]struct {
		tests pathTests
		want  []string
	}{
		"all answer":            {pathTests{"a1": lk1, "b1": lk1, "a2": lk2}, nil},
		"one network is down":   {pathTests{"a1": fails, "b1": lk1, "a2": lk2}, nil},
		"one server is blocked": {pathTests{"a1": lk1, "b1": lk1, "a2": fails}, []string{"lk2"}},
		"all are blocked":       {pathTests{"a1": fails, "b1": fails, "a2": fails}, []string{"lk1", "lk2"}},
		"a removed server":      {pathTests{"a1": lk1, "b1": lk1, "a2": lk2, "old": fails}, nil},
		"a load balancer":       {pathTests{"a1": fails, "b1": fails, "a2": fails, "vip": lk2}, nil},
		"a blocked balancer":    {pathTests{"a1": fails, "b1": fails, "a2": fails, "vip": fails}, []string{"lk1", "lk2"}},
		"one of two forwards":   {pathTests{"a1": fails, "b1": fails, "a2": fails, "nat1": lk1, "nat2": fails}, []string{"lk2"}},
		"a host name":           {pathTests{"a1": lk1, "b1": lk1, "a2": fails, "name1": lk1}, []string{"lk2"}},
	} {
		if got := slices.Sorted(maps.Keys(c.tests.unreached(named))); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestPublish_NeedsTwoFailures(t *testing.T) {
	l := New(&Config{Servers: []string{"a1,b1", "a2"}, Log: slog.New(slog.DiscardHandler)})
	l.named = []*gulmv1.ServerAddress{{Name: "lk1", Address: "a1,b1"}, {Name: "lk2", Address: "a2"}}
	fails := pathTest{err: errors.New("dial tcp: connect: no route to host"), first: time.Now()}
	publish := func() *gulmv1.SessionRequest {
		if !l.publish(pathTests{"a1": {server: "lk1"}, "b1": fails, "a2": fails}) {
			t.Error("no retry")
		}
		beat := &gulmv1.SessionRequest{}
		l.AddTests(beat, time.Now())
		return beat
	}
	if beat := publish(); beat.GetConnectionTest() == nil || len(beat.GetConnectionTest().GetFailed())+len(beat.GetSilentPeers()) > 0 {
		t.Errorf("after one failure: %v", beat)
	}
	fails.previous = fails.first
	beat := publish()
	if failed := beat.GetConnectionTest().GetFailed(); len(failed) != 1 || failed[0].GetServer() != "lk2" || failed[0].GetError() != "no route to host" {
		t.Errorf("failed: %v", failed)
	}
	if silent := beat.GetSilentPeers(); len(silent) != 1 || silent[0].GetNumber() != 0 || !slices.Equal(silent[0].GetAddresses(), []string{"b1"}) {
		t.Errorf("silent: %v", silent)
	}
}
