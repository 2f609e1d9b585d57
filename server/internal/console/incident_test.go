package console

import (
	"fmt"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestIncidents: the steps of an incident come from events, which a new master has as well: also the replay of a journal
// that is clean now, and the first login of a node that has logged in more often since.
func TestIncidents(t *testing.T) {
	fence := &gulmv1.Fence{
		Node: "n1", Incarnation: 3, Reason: "silent for 6s", State: gulmv1.FenceState_FENCE_STATE_SUCCEEDED, By: "power/pdu", WantedMs: 1000, SettledMs: 4000,
	}
	event := func(at int64, kind, node string, incarnation uint64, by string) *gulmv1.ClusterEvent {
		return &gulmv1.ClusterEvent{StampMs: at, Kind: kind, Node: node, Incarnation: incarnation, Lockspace: "data", Jid: 2, By: by, Text: "disk error"}
	}
	all := []*gulmv1.ClusterEvent{
		event(900, "node_logged_in", "n1", 3, ""), event(1000, "node_expired", "n1", 3, ""),
		event(1000, "journal_dirty", "n1", 3, ""), event(4000, "node_fenced", "n1", 3, "power/pdu"),
		event(4100, "journal_recovery", "n1", 3, "n2"), event(4200, "journal_failed", "n1", 3, "n2"),
		event(4300, "journal_recovery", "n1", 3, "n3"), event(5000, "journal_recovered", "n1", 3, "n3"),
		event(5500, "node_logged_in", "n2", 9, ""), event(9000, "node_logged_in", "n1", 4, ""), event(20_000, "node_logged_in", "n1", 5, ""),
	}
	for _, test := range []struct {
		events      int
		incarnation uint64
		want        string
	}{
		{4, 3, `n1 failed; its journal waits to be replayed. Fenced after 3.0 s.
fence 1000-4000, replay 4000-0
1000 Declared failed: silent for 6s
4000 Fenced by power/pdu`},
		{7, 3, `n1 failed; its journal is being replayed. Fenced after 3.0 s.
fence 1000-4000, replay 4000-0
1000 Declared failed: silent for 6s
4000 Fenced by power/pdu
4100 n2 begins to replay its journal 2 in data
4200 n2 could not replay its journal 2 in data: disk error
4300 n3 begins to replay its journal 2 in data`},
		{len(all), 5, `n1 failed and is back. Fenced after 3.0 s, back after 8.0 s.
fence 1000-4000, replay 4000-5000, away 5000-9000
1000 Declared failed: silent for 6s
4000 Fenced by power/pdu
4100 n2 begins to replay its journal 2 in data
4200 n2 could not replay its journal 2 in data: disk error
4300 n3 begins to replay its journal 2 in data
5000 n3 has replayed its journal 2 in data
9000 n1 logs in again`},
	} {
		best := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1", Incarnation: test.incarnation}}}
		x := incidents(best, []*gulmv1.Fence{fence}, all[:test.events])[0]
		var phases, steps []string
		for _, p := range x.Phases {
			phases = append(phases, fmt.Sprintf("%s %d-%d", p.Kind, p.FromMs, p.ToMs))
		}
		for _, s := range x.Steps {
			steps = append(steps, fmt.Sprintf("%d %s", s.AtMs, s.Text))
		}
		if got := fmt.Sprintf("%s. %s\n%s\n%s", x.Title, x.Story, strings.Join(phases, ", "), strings.Join(steps, "\n")); got != test.want {
			t.Errorf("after %d events:\n%s\nwant:\n%s", test.events, got, test.want)
		}
	}
}

func TestTimedOut(t *testing.T) {
	for state, want := range map[gulmv1.FenceState]string{gulmv1.FenceState_FENCE_STATE_LEASE_ENDED: "timed out", gulmv1.FenceState_FENCE_STATE_SUCCEEDED: "fenced"} {
		best := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1", State: gulmv1.NodeState_NODE_STATE_FENCED, Fence: &gulmv1.Fence{State: state}}}}
		if a := ask(t, sources(best), "panel=node/n1"); a.Nodes[0].State != want || a.Node.State != want {
			t.Errorf("%v: %+v and %+v", state, a.Nodes[0], a.Node)
		}
	}
}
