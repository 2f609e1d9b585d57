package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// offAgent is a fence agent whose device always reports off.
const offAgent = `case $(cat) in
*action=metadata*) echo '<resource-agent><actions><action name="on"/><action name="off"/><action name="status"/></actions></resource-agent>' ;;
*action=status*) exit 2 ;;
esac`

func script(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func runStep(t *testing.T, s *servers, step fence.Step) (status int, output string) {
	var out strings.Builder
	plan := fence.Plan{Node: s.name, Methods: []fence.Method{{Name: "only", Steps: []fence.Step{step}}}}
	status = runPlan(t.Context(), &fence.Runner{Path: "/usr/bin:/bin", WaitDelay: time.Minute}, s, plan, &out, &out)
	return status, out.String()
}

func TestRunPlan_OutletThatIsOffMustBeKnown(t *testing.T) {
	step := fence.Step{Device: "pdu", Agent: script(t, "fence_apc", offAgent), Params: []fence.Param{{Key: "action", Value: "off"}}}
	for device, want := range map[string]int{"pdu": exitFenced, "another": exitNotFenced} {
		known := []*gulmv1.FenceOutlet{{Device: device, Plug: step.Outlet().Plug, Trusted: true}, {Device: "pdu", Plug: step.Outlet().Plug}}
		s := &servers{name: "fs01", ledger: &gulmv1.FencesReply{Nodes: []*gulmv1.FenceLedger{{Node: "fs01", Outlets: known}}}}
		if got, out := runStep(t, s, step); got != want {
			t.Errorf("seen on at %s: exit status %d, want %d:\n%s", device, got, want, out)
		}
	}
}

func TestRunPlan_SBDMustAnswerWithoutTheLedger(t *testing.T) {
	for state, want := range map[gulmv1.NodeState]bool{gulmv1.NodeState_NODE_STATE_LOGGED_IN: true, gulmv1.NodeState_NODE_STATE_EXPIRED: false} {
		sbd := script(t, "sbd", `case $3 in dump) echo "Timeout (msgwait) : 1" ;; list) echo "0 fs01 clear" ;; ping) : >"$0.pinged"; exit 1 ;; esac`)
		status, out := runStep(t, &servers{name: "fs01", node: &gulmv1.Node{State: state}}, fence.Step{
			Device: "disk", Agent: script(t, fence.SBDAgent, "exit 1"),
			Params: []fence.Param{{Key: "sbd_path", Value: sbd}, {Key: "devices", Value: sbd + ".disk"}},
		})
		if _, err := os.Stat(sbd + ".pinged"); (err == nil) != want || status != exitNotFenced {
			t.Errorf("%v: pinged: %v, exit status %d:\n%s", state, err == nil, status, out)
		}
	}
}

func TestAskServers_FindsTheNodeAndItsLedger(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	if s := askServers(t.Context(), options{config: c.Dir, node: "lk1"}, io.Discard, io.Discard); s.node.GetName() != "lk1" || s.ledger == nil {
		t.Errorf("node %v, ledger %v", s.node, s.ledger)
	}
}

func TestRunPlan_WatchdogOfAGuestNeedsItsDeclaration(t *testing.T) {
	for _, c := range []struct {
		physical    bool
		neverPaused string
		want        int
	}{{true, "no", exitFenced}, {false, "no", exitNotFenced}, {false, "yes", exitFenced}} {
		step := fence.Step{Device: "dog", Agent: script(t, fence.WatchdogAgent, "cat >/dev/null"), Params: []fence.Param{{Key: fence.KeyNeverPaused, Value: c.neverPaused}}}
		node := &gulmv1.Node{State: gulmv1.NodeState_NODE_STATE_EXPIRED, Physical: c.physical, Sessions: []*gulmv1.Session{{WatchdogMs: 1000}}}
		if got, out := runStep(t, &servers{name: "fs01", node: node}, step); got != c.want {
			t.Errorf("%+v: exit status %d:\n%s", c, got, out)
		}
	}
}
