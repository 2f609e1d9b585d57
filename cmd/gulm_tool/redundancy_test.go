package main

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestWaitForServers(t *testing.T) {
	for _, x := range []struct {
		master string
		waits  []*gulmv1.Wait
		want   []string
	}{
		{"lk1", nil, nil},
		{"lk3", nil, []string{"lock server lk2 to rejoin: its master is lk3, not lk1"}},
		{"lk1", []*gulmv1.Wait{{Kind: string(diagnosis.KindCatchingUp), Server: "lk2"}}, []string{"lock server lk2 to rejoin: it has no vote yet"}},
		{"lk1", []*gulmv1.Wait{{Kind: string(diagnosis.KindDiskFull), Server: "lk2"}}, []string{"lock server lk2 to rejoin: its disk is full"}},
	} {
		serving := &gulmv1.StatusReply{Server: "lk1", Master: "lk1", Quorate: true, Waits: x.waits}
		v := &view{Cluster: &diagnosis.Cluster{Serving: serving, Best: serving, Answers: []diagnosis.Answer{
			{Name: "lk1", Status: serving},
			{Name: "lk2", Status: &gulmv1.StatusReply{Server: "lk2", Master: x.master, Quorate: true, Waits: x.waits}},
		}}}
		if got := v.waitForServers(); !slices.Equal(got, x.want) {
			t.Errorf("got %q, want %q", got, x.want)
		}
	}
}
