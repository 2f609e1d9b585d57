package diagnosis_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestAbsentNodes(t *testing.T) {
	const (
		in, fenced    = gulmv1.NodeState_NODE_STATE_LOGGED_IN, gulmv1.NodeState_NODE_STATE_FENCED
		clean, failed = gulmv1.Departure_DEPARTURE_LOGGED_OUT, gulmv1.Departure_DEPARTURE_FAILED
	)
	server := []*gulmv1.Session{{Server: true}}
	for name, c := range map[string]struct {
		node  *gulmv1.Node
		level diagnosis.Level
		want  string
	}{
		"never logged in":  {&gulmv1.Node{}, diagnosis.Well, "never logged in: x"},
		"logged out":       {&gulmv1.Node{Incarnation: 1, Departure: clean}, diagnosis.Well, "but 1 node is absent"},
		"failed when idle": {&gulmv1.Node{Incarnation: 1, Departure: failed}, diagnosis.Warning, "start the machine"},
		"fenced, level 2":  {&gulmv1.Node{Incarnation: 1, State: fenced}, diagnosis.Warning, "start the machine"},
		"returned":         {&gulmv1.Node{Incarnation: 2, State: in, Departure: failed}, diagnosis.Well, "2 of 2"},
		"dedicated server": {&gulmv1.Node{Incarnation: 1, State: in, Server: true, Sessions: server}, diagnosis.Well, "1 of 1. Lock server only: x"},
		"daemon stopped":   {&gulmv1.Node{Incarnation: 1, State: in, Server: true, Sessions: server, Departure: clean}, diagnosis.Well, "logged out: x; on x only the lock server"},
		"daemon failed":    {&gulmv1.Node{Incarnation: 1, State: in, Server: true, Sessions: server, Departure: failed}, diagnosis.Warning, "start its node daemon"},
	} {
		answers := healthy()
		c.node.Name, c.node.Address = "x", "192.0.2.9"
		answers[0].Status.Nodes = append(answers[0].Status.Nodes, c.node)
		p := headline(answers)
		text := p.Title + p.Effect
		for _, n := range diagnosis.New(answers).Notices() {
			text += n.Text
		}
		if p.Level != c.level || !strings.Contains(text, c.want) {
			t.Errorf("%s: %s: %s", name, p.Level.Word(), text)
		}
	}
}

func TestAllNodesDrained(t *testing.T) {
	for _, otherIsDrained := range []bool{false, true} {
		answers := healthy()
		answers[0].Status.Nodes[0].Drained = true
		answers[0].Status.Nodes = append(answers[0].Status.Nodes, &gulmv1.Node{
			Name: "x", Address: "192.0.2.9", Incarnation: 1, State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, Drained: otherIsDrained,
		})
		if p := headline(answers); (p.Kind == diagnosis.KindAllDrained) != otherIsDrained {
			t.Errorf("the other node is drained: %v, and the status says: %s", otherIsDrained, p.Title)
		}
	}
}

func TestOnlyStandbyAnswers(t *testing.T) {
	for _, c := range []struct {
		quorate bool
		master  error
		want    diagnosis.Kind
	}{
		{true, syscall.EHOSTUNREACH, diagnosis.KindMasterUnreached},
		{true, syscall.ECONNREFUSED, diagnosis.KindNoQuorum},
		{false, syscall.EHOSTUNREACH, diagnosis.KindNoQuorum},
	} {
		answers := healthy()
		stop(&answers[0], c.master)
		stop(&answers[2], syscall.EHOSTUNREACH)
		answers[1].Status.Quorate = c.quorate
		if p := headline(answers); p.Kind != c.want {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}

func TestNotices_warningOfOneServer(t *testing.T) {
	answers := healthy()
	for _, a := range answers {
		a.Status.ConfigurationWarnings = []string{"common"}
	}
	answers[2].Status.ConfigurationWarnings = []string{"no agent?", "common"}
	got := diagnosis.New(answers).Notices()
	if len(got) != 2 || got[0].Text != "Configuration warning: common." || got[1].Text != "Configuration warning on lk3: no agent?" {
		t.Errorf("%+v", got)
	}
}

func TestServerDown_besideItsNode(t *testing.T) {
	for _, c := range []struct {
		err    error
		beatMs int64
		want   string
	}{
		{syscall.ETIMEDOUT, 300, "systemctl restart lock_gulmd"},
		{syscall.ETIMEDOUT, 4000, "systemctl start lock_gulmd"},
		{syscall.ECONNREFUSED, 300, "systemctl start lock_gulmd"},
	} {
		answers := healthy()
		stop(&answers[2], c.err)
		s := answers[0].Status
		s.Servers[2].Reachable, s.Servers[2].LastContactMs = false, 4000
		s.Nodes[0].Name, s.Nodes[0].Server = "lk3", true
		s.Nodes[0].Sessions = []*gulmv1.Session{{Server: true}, {Attached: true, LastBeatMs: c.beatMs}}
		if all := diagnosis.New(answers).All(time.Now()); len(all) != 1 || all[0].Steps[0].Command != c.want {
			t.Errorf("%+v: %+v", c, all)
		}
	}
}
