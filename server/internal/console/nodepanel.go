package console

import (
	"context"
	"slices"
	"strings"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
)

// NodePanel is all about one node.
type NodePanel struct {
	Node
	// OnlyServer: it is a lock server and nothing else, so Node says nothing about it.
	OnlyServer  bool      `json:"only_server"`
	Address     string    `json:"address"`
	Incarnation uint64    `json:"incarnation"`
	Jobs        []NodeJob `json:"jobs"`
	// Programs are its sessions that are no jobs, and Others the locks that they have or want. Partial: there may be more of those.
	Programs []Program `json:"programs"`
	Others   []Hit     `json:"others"`
	Partial  bool      `json:"partial"`
	// Fence is the pending or latest one; Tries are its newest attempts.
	Fence    string   `json:"fence"`
	Tries    []Event  `json:"tries"`
	Commands []string `json:"commands"`
}

// NodeJob is a job of a node.
type NodeJob struct {
	Name
	Claim
}

// Program is a logged-in process of a node.
type Program struct {
	Session uint64 `json:"session"`
	Process string `json:"process"`
	Locks   uint64 `json:"locks"`
	SinceMs int64  `json:"since_ms"`
	Note    string `json:"note"`
}

// nodePanel describes a node, nil if there is none of this name.
func (c *Config) nodePanel(ctx context.Context, p *Picture, name string) *NodePanel {
	s := p.scene
	n := s.nodes[name]
	if n == nil {
		return nil
	}
	out := &NodePanel{
		Node: s.node(n), Address: n.GetAddress(), Incarnation: n.GetIncarnation(), Jobs: []NodeJob{}, Programs: []Program{}, Tries: []Event{},
		OnlyServer: isNoNode(n), Commands: []string{"gulm_tool nodeinfo " + text.Operands(name), "gulm_tool locks --node " + text.ShellWord(name)},
	}
	isJob := map[uint64]bool{}
	for _, r := range p.Jobs.folded.Resources {
		for _, l := range r.GetLocks() {
			if l.GetNode() == name {
				isJob[l.GetSession()] = true
				out.Jobs = append(out.Jobs, NodeJob{nameOf(r, nil), s.jobClaim(p.Jobs.folded, l)})
			}
		}
	}
	slices.SortStableFunc(out.Jobs, func(a, b NodeJob) int { return a.compare(b.Name) })

	others := map[uint64]string{}
	for _, x := range n.GetSessions() {
		if !isJob[x.GetSession()] {
			out.Programs = append(out.Programs, program(x))
			others[x.GetSession()] = process(x) // its count of locks has neither ranges nor requests
		}
	}
	out.Others, out.Partial = c.locksOf(ctx, others)
	if f := n.GetFence(); f != nil {
		out.addFence(f)
		if p.LeaseMs == 0 {
			out.Commands = append(out.Commands, "gulm_tool fence show "+text.Operands(name))
		}
	}
	return out
}

func program(x *gulmv1.Session) Program {
	p := Program{Session: x.GetSession(), Process: process(x), Locks: x.GetLocks(), SinceMs: x.GetSinceMs()}
	if x.GetStopped() {
		p.Note = "is stopped"
	}
	for _, t := range x.GetTroubles() {
		p.Note = "probe " + t.GetProbe() + " fails: " + t.GetError()
	}
	return p
}

// locksOf returns the locks of some sessions, with their processes as notes.
func (c *Config) locksOf(ctx context.Context, processes map[uint64]string) (hits []Hit, partial bool) {
	if len(processes) == 0 {
		return []Hit{}, false
	}
	hits, partial = c.collect(ctx, func(_ string, _ []byte, sessions []uint64) (note string, ok bool) {
		for _, session := range sessions {
			if note, ok = processes[session]; ok {
				break
			}
		}
		return note, ok
	})
	return sorted(hits), partial
}

func (n *NodePanel) addFence(f *gulmv1.Fence) {
	n.Fence = declared(f)
	for _, a := range f.GetAttempts() {
		outcome := a.GetOutcome()
		if outcome != "ok" {
			outcome = diagnosis.Said(a)
		}
		step := strings.TrimSpace(a.GetMethod() + "/" + a.GetDevice() + " " + fence.ActionOf(a.GetAgent()))
		n.Tries = append(n.Tries, Event{AtMs: a.GetStartMs(), Text: step + ": " + outcome, Bad: outcome != "ok" && !a.GetRunning()})
	}
}
