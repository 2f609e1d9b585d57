//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// kindsOf returns the kinds of events that name a node.
func kindsOf(events []*gulmv1.ClusterEvent, node string) (kinds []string) {
	for _, e := range events {
		if e.GetNode() == node {
			kinds = append(kinds, e.GetKind())
		}
	}
	return kinds
}

// TestEvents_everyServer: all servers tell the same story, also without a master, and followers hear of what is new.
func TestEvents_everyServer(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		standby := w.others(w.Master())[0]
		followed, err := w.admin(standby).Events(ctx, &gulmv1.EventsRequest{Follow: true})
		if err != nil {
			t.Fatal(err)
		}
		w.boot("n1").take("r", client.EX)
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		w.agree()

		want := []string{"node_logged_in", "node_expired", "node_fenced"}
		var got []string
		for len(got) < len(want) {
			reply, err := followed.Recv()
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, kindsOf(reply.GetEvents(), "n1")...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("a follower heard of %v, want %v", got, want)
		}

		w.KillServer(w.others(standby)[0])
		w.KillServer(w.others(standby)[1])
		time.Sleep(time.Minute)
		stream, err := w.admin(standby).Events(ctx, &gulmv1.EventsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		reply, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if got := kindsOf(reply.GetEvents(), "n1"); !slices.Equal(got, want) {
			t.Errorf("without a master: %v, want %v", got, want)
		}
	})
}

// TestEvents_restart: servers that start with a snapshot and a log have all events once.
func TestEvents_restart(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.boot("n1")
		read := func() (events []state.Event) {
			w.view("lk1", func(s *state.State) { events = slices.Clone(s.Events()) })
			return events
		}
		before := read()
		w.KillServer("lk1")
		w.StartServer("lk1")
		w.AwaitMaster(time.Minute)
		if after := read(); len(after) <= len(before) || !slices.Equal(after[:len(before)], before) {
			t.Errorf("events were\n%v, and are\n%v", before, after)
		}
	})
}

// TestEvents_serverReturnsLate: a lock server that was away is told of its own login seconds later, since the master waits longer
// and longer before it sends the log again. It has started once nevertheless.
func TestEvents_serverReturnsLate(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{FenceServers: true}, func(t *testing.T, w *world) {
		w.awaitServers()
		standby := w.others(w.Master())[0]
		w.KillServer(standby)
		time.Sleep(45 * time.Second)
		before := w.started(standby)
		w.StartServer(standby)
		time.Sleep(30 * time.Second)
		if n := w.started(standby) - before; n != 1 {
			t.Errorf("%s has started %d times", standby, n)
		}
	})
}

// started returns how many events say that a lock server has started.
func (w *world) started(server string) (n int) {
	w.view(w.Master(), func(s *state.State) {
		for _, e := range s.Events() {
			if e.Kind == state.ServerStarted && e.Node == server {
				n++
			}
		}
	})
	return n
}

// TestAlertProgram: the program is run once for each event, by the server that is master then, and not again
// after a restart.
func TestAlertProgram(t *testing.T) {
	dir := t.TempDir()
	program, heard := filepath.Join(dir, "alert"), filepath.Join(dir, "heard")
	script := "#!/bin/sh\necho \"$GULM_ALERT_KIND $GULM_ALERT_NODE $GULM_ALERT_SERVER $GULM_ALERT_DESCRIPTION\" >>" + heard + "\n"
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	read := func() []string {
		text, _ := os.ReadFile(heard) // not there before the first event
		return strings.Split(strings.TrimSpace(string(text)), "\n")
	}
	bubble(t, gulmtest.ClusterOptions{AlertProgram: program}, func(t *testing.T, w *world) {
		first := w.Master()
		w.boot("n1").take("r", client.EX)
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		time.Sleep(5 * time.Second)
		w.KillServer(first)
		w.Await(time.Minute, "another master", func() bool { return w.Master() != "" && w.Master() != first })
		time.Sleep(5 * time.Second)
		w.StartServer(first)
		time.Sleep(30 * time.Second)

		lines := read()
		for _, want := range []string{
			fmt.Sprintf("master_elected %s %[1]s lock server %[1]s is master", first),
			fmt.Sprintf("node_expired n1 %s node n1 expired: ", first),
			fmt.Sprintf("node_fenced n1 %s node n1 fenced by power/switch", first),
			fmt.Sprintf("master_elected %s %[1]s lock server %[1]s is master", w.Master()),
		} {
			if n := len(slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return !strings.HasPrefix(l, want) })); n != 1 {
				t.Errorf("%d alerts begin with %q:\n%s", n, want, strings.Join(lines, "\n"))
			}
		}
	})
}

// TestAudit: the log says who did what, from where, and what came of it.
func TestAudit(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		admin := w.admin(w.Master())
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		for range 2 {
			_, _ = admin.ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Reason: "hangs", Operator: "anna"}) // the second is refused
		}
		if _, err := admin.AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "anna"}); err != nil {
			t.Fatal(err)
		}
		w.core(w.Master()).Login(t.Context(), &gulmv1.LoginRequest{Cluster: "sim", Node: "n9"})
		for _, want := range [][]string{
			{"operator call", "audit=true", "call=ForceExpire", "operator=anna", "node=n1", "reason=hangs", "address=operator", "err="},
			{"operator call", "audit=true", "call=AcknowledgeFence", "operator=anna", "node=n1", "address=operator", "err="},
			{"login refused", "audit=true", "node=n9", "address=operator"},
		} {
			if n := len(w.logs.find(want[0], want[1:]...)); n != 1 {
				t.Errorf("%d lines %q", n, want)
			}
		}
		if n := len(w.logs.find("operator call", "call=ForceExpire")); n != 2 {
			t.Errorf("%d lines about two calls", n)
		}
	})
}
