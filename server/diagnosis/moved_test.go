package diagnosis_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// move lets every server see a machine at a new address. Its lock server, if any, stops.
func move(answers []diagnosis.Answer, name, from, to string) {
	for i, a := range answers {
		if a.Name == name {
			stop(&answers[i], errors.New("no route to host"))
		} else if a.Status != nil {
			a.Status.Nodes = append(a.Status.Nodes, &gulmv1.Node{
				Name: name, Address: from, MovedTo: to, Server: strings.HasPrefix(name, "lk"), State: gulmv1.NodeState_NODE_STATE_LOGGED_IN,
				Sessions: []*gulmv1.Session{{Attached: true}},
			})
		}
	}
}

func TestMoved_ServerGetsOneRemedy(t *testing.T) {
	answers := healthy()
	move(answers, "lk3", "192.0.2.3", "192.0.2.33")
	answers[0].Status.Servers[2].Reachable, answers[0].Status.Servers[2].LastContactMs = false, minute
	got := diagnosis.New(answers).Problems(time.Now())
	if len(got) != 2 || got[0].Kind != diagnosis.KindServerMoved || got[0].Steps[0].Command != "gulm_tool server move --yes lk3 192.0.2.33" {
		t.Fatalf("%+v", got)
	}
	if down := got[1]; down.Kind != diagnosis.KindServerDown || down.Remedy != "" || strings.Contains(down.Effect, "hangs") {
		t.Errorf("%+v", down)
	}
}

func TestMoved_ServerThatAnswersIsInOrder(t *testing.T) {
	answers, whole := healthy(), healthy()
	move(answers, "lk3", "192.0.2.3", "10.0.0.3")
	answers[2] = whole[2]
	if p := headline(answers); p.Level != diagnosis.Well {
		t.Errorf("%+v", p)
	}
}

func TestMoved_DedicatedServer(t *testing.T) {
	for _, isCopy := range []bool{false, true} {
		answers := healthy()
		move(answers, "lk3", "192.0.2.3", "192.0.2.33")
		master := answers[0].Status
		n := master.GetNodes()[len(master.GetNodes())-1]
		n.State, n.Sessions = gulmv1.NodeState_NODE_STATE_LOGGED_OUT, nil
		master.Servers[2].Reachable = isCopy // the original runs, but is unreachable from here
		all := diagnosis.New(answers).Problems(time.Now())
		if (all[0].Kind == diagnosis.KindServerMoved) == isCopy {
			t.Errorf("copy %v: %+v", isCopy, all)
		}
		for _, p := range all {
			if strings.Contains(p.Remedy, "start") {
				t.Errorf("copy %v: %+v", isCopy, p)
			}
		}
	}
}

func TestMoved_EditWorksInAShell(t *testing.T) {
	node, swapped := healthy(), healthy()
	move(node, "fs04", "192.0.2.2", "192.0.2.44")
	move(swapped, "lk2", "192.0.2.2", "192.0.2.3")
	move(swapped, "lk3", "192.0.2.3", "192.0.2.2")
	swapped[0].Status.Quorate = false
	for kind, c := range map[diagnosis.Kind]struct {
		answers []diagnosis.Answer
		want    string
	}{
		diagnosis.KindNodeMoved:   {node, `"192.0.2.44" "192.0.2.3" "192.0.2.22"`},
		diagnosis.KindMovedQuorum: {swapped, `"192.0.2.3" "192.0.2.2" "192.0.2.22"`},
	} {
		p := headline(c.answers)
		if p.Kind != kind {
			t.Fatalf("%+v, want %s", p, kind)
		}
		script := `printf '"%s"\n' 192.0.2.2 192.0.2.3 192.0.2.22 >nodes.ccs && ` + p.Steps[0].Command + " && cat nodes.ccs"
		shell := exec.CommandContext(t.Context(), "sh", "-c", script)
		shell.Dir = t.TempDir()
		out, err := shell.CombinedOutput()
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != c.want {
			t.Errorf("%s gives %s, want %s: %v", p.Steps[0].Command, got, c.want, err)
		}
	}
}
