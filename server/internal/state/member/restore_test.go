package member

import (
	"strings"
	"testing"
)

// parts are what a registry is restored from.
type parts struct {
	nodes    []Node
	sessions []Session
	last     uint64
}

// everywhere returns a possible state with a node in each state.
func everywhere() parts {
	wanted := Fence{Incarnation: 2, State: FenceWanted}
	proved := Fence{Incarnation: 1, State: FenceSucceeded}
	return parts{
		nodes: []Node{
			{Name: "expired", State: Expired, Incarnation: 2, BootID: "x", Fence: wanted},
			{Name: "fenced", State: Fenced, Incarnation: 1, BootID: "x", Fence: proved},
			{Name: "in", State: LoggedIn, Incarnation: 3, BootID: "x", Fence: proved},
			{Name: "out", State: LoggedOut, Incarnation: 1, BootID: "x"},
		},
		sessions: []Session{
			{Number: 1, Node: "in", Incarnation: 3, LoginID: LoginID{1}},
			{Number: 2, Node: "expired", Incarnation: 2, LoginID: LoginID{1}, Expired: true},
			{Number: 4, Node: "in", Incarnation: 3, LoginID: LoginID{2}},
		},
		last: 7,
	}
}

// TestRestore_impossible: a snapshot of a state that no sequence of commands can
// reach is refused, and the error says why.
func TestRestore_impossible(t *testing.T) {
	p := everywhere()
	var r Registry
	if err := r.Restore(p.nodes, p.sessions, p.last); err != nil {
		t.Fatal("the possible state is refused:", err)
	}
	if err := sound(&r); err != nil {
		t.Fatal(err)
	}
	expired, fenced, in, out := 0, 1, 2, 3
	for _, c := range []struct {
		name  string
		says  string
		spoil func(*parts)
	}{
		{"session number 0", `session 0 of node "in" has no number from 1 to 7`, func(p *parts) { p.sessions[0].Number = 0 }},
		{"session number beyond the last", `session 8 of node "in" has no number from 1 to 7`, func(p *parts) { p.sessions[2].Number = 8 }},
		{"two sessions of one number", `session 4 of node "in" exists twice`, func(p *parts) { p.sessions[0].Number = 4 }},
		{"session of no node", `node "x", which is unknown`, func(p *parts) { p.sessions[0].Node = "x" }},
		{"session of another life", "is of incarnation 2, the node of 3", func(p *parts) { p.sessions[0].Incarnation = 2 }},
		{"session without login id", "has no login ID", func(p *parts) { p.sessions[0].LoginID = LoginID{} }},
		{"two sessions of one login id", `sessions 1 and 4 of node "in" have the same login ID`, func(p *parts) { p.sessions[2].LoginID = LoginID{1} }},
		{"expired session of a live node", "is expired: true, but the node is logged in", func(p *parts) { p.sessions[0].Expired = true }},
		{"live session of an expired node", "is expired: false, but the node is expired", func(p *parts) { p.sessions[1].Expired = false }},
		{"session of a node that is out", `node "out" is logged out and has 1 sessions`, func(p *parts) { p.sessions[2].Node, p.sessions[2].Incarnation = "out", 1 }},
		{"session of a fenced node", `node "fenced" is fenced and has 1 sessions`, func(p *parts) { p.sessions[2].Node, p.sessions[2].Incarnation = "fenced", 1 }},
		{"expired node without session", `node "expired" is expired and has 0 sessions`, func(p *parts) { p.sessions = append(p.sessions[:1], p.sessions[2]) }},
		{"node in without session", `node "in" is logged in and has 0 sessions`, func(p *parts) { p.sessions = p.sessions[1:2] }},
		{"two nodes of one name", `node "out" exists twice`, func(p *parts) { p.nodes = append(p.nodes, p.nodes[out]) }},
		{"node without name", `node "" has boot ID`, func(p *parts) { p.nodes[out].Name = "" }},
		{"node that never lived", "incarnation 0", func(p *parts) { p.nodes[out].Incarnation = 0 }},
		{"node without boot id", `has boot ID ""`, func(p *parts) { p.nodes[out].BootID = "" }},
		{"unknown state", "is in state 4", func(p *parts) { p.nodes[out].State = 4 }},
		{"unknown fence state", "its fence in state 5", func(p *parts) { p.nodes[fenced].Fence.State = 5 }},
		{"power lost by a lease's end", "lost its power by a fence in state 4", func(p *parts) { p.nodes[fenced].Fence.State, p.nodes[fenced].Fence.Power = FenceLeaseEnded, true }},
		{"expired without fence", "is expired, its fence in state 0", func(p *parts) { p.nodes[expired].Fence = Fence{} }},
		{"expired with its fence proved", "is expired, its fence in state 2", func(p *parts) { p.nodes[expired].Fence.State = FenceSucceeded }},
		{"expired with the fence of another life", "its fence is of incarnation 1", func(p *parts) { p.nodes[expired].Fence.Incarnation = 1 }},
		{"fence wanted of a live node", "is logged in, its fence in state 1", func(p *parts) { p.nodes[in].Fence.State = FenceWanted }},
		{"fence wanted of a node that is out", "is logged out, its fence in state 1", func(p *parts) { p.nodes[out].Fence = Fence{Incarnation: 1, State: FenceWanted} }},
		{"fence wanted of a fenced node", "is fenced, its fence in state 1", func(p *parts) { p.nodes[fenced].Fence.State = FenceWanted }},
		{"fenced without fence", "is fenced in incarnation 1, its fence is of incarnation 0", func(p *parts) { p.nodes[fenced].Fence = Fence{} }},
		{"fenced in another life", "is fenced in incarnation 2", func(p *parts) { p.nodes[fenced].Incarnation = 2 }},
		{"fence of a life to come", "its fence in state 2 of incarnation 4", func(p *parts) { p.nodes[in].Fence.Incarnation = 4 }},
		{"fence of no life", "its fence in state 2 of incarnation 0", func(p *parts) { p.nodes[in].Fence.Incarnation = 0 }},
	} {
		p := everywhere()
		c.spoil(&p)
		var r Registry
		err := r.Restore(p.nodes, p.sessions, p.last)
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
