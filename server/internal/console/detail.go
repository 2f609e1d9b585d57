package console

import (
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
)

// maxQueue is how many locks and requests of a lock are listed, and maxChain how many links its chain has.
const (
	maxQueue = 40
	maxChain = 20
)

// LockDetail is all about one lock, or the ranges of a file.
type LockDetail struct {
	Lockspace string `json:"lockspace"`
	Name      string `json:"name"`
	// Chain leads from its holder to what keeps it in the end; empty if no request waits.
	Chain   []Link  `json:"chain"`
	Held    []Claim `json:"held"`
	Queue   []Claim `json:"queue"`
	Waiting int     `json:"waiting"`
	Command string  `json:"command"`
}

// Link is one step of a chain of waits.
type Link struct {
	Node string `json:"node"`
	// Text is what the node does with the lock Name.
	Text    string `json:"text"`
	Name    string `json:"name"`
	Note    string `json:"note"`
	SinceMs int64  `json:"since_ms"`
}

// Claim is a lock or a request.
type Claim struct {
	Node    string `json:"node"`
	Process string `json:"process"`
	Mode    string `json:"mode"`
	SinceMs int64  `json:"since_ms"`
	Note    string `json:"note"`
}

// lockDetail describes a resource or file, nil if there is none.
func lockDetail(s *scene, r *gulmv1.Resource, files []*gulmv1.RangeFile) *LockDetail {
	p := &place{resource: r}
	if r == nil && len(files) == 0 {
		return nil
	}
	if r == nil {
		p.file = files[0]
	}
	out := &LockDetail{Chain: []Link{}, Held: []Claim{}, Queue: []Claim{}}
	out.Lockspace, out.Name, _ = p.name()
	out.Command = "gulm_tool locks --lockspace " + text.ShellWord(out.Lockspace)
	if !strings.HasPrefix(out.Name, `"`) {
		out.Command += " --prefix " + text.ShellWord(out.Name)
	}
	add := func(waits bool, c Claim) {
		switch {
		case !waits && len(out.Held) < maxQueue:
			out.Held = append(out.Held, c)
		case waits:
			if out.Waiting++; out.Waiting <= maxQueue {
				out.Queue = append(out.Queue, c)
			}
		}
	}
	for _, l := range r.GetLocks() {
		c := Claim{Node: l.GetNode(), Process: s.sessions[l.GetSession()].GetProcess(), Mode: mode(l.GetGranted()), SinceMs: s.now - l.GetAgeMs()}
		if l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
			c.Mode = mode(l.GetRequested())
		}
		if l.GetRetained() {
			c.Note = "waits for " + l.GetHeldFor()
		}
		add(l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED, c)
	}
	for _, l := range p.file.GetRanges() {
		add(l.GetWaiting(), Claim{Node: l.GetNode(), Process: s.sessions[l.GetSession()].GetProcess(), Mode: mode(l.GetMode()), SinceMs: s.now - l.GetAgeMs()})
	}

	i := slices.IndexFunc(s.places, func(other *place) bool { return sameName(other, p) })
	if i >= 0 {
		out.Chain = s.chain(s.places[i])
	}
	return out
}

func sameName(a, b *place) bool {
	aSpace, _, aID := a.name()
	bSpace, _, bID := b.name()
	return aSpace == bSpace && aID == bID && (a.file == nil) == (b.file == nil)
}

// chain leads from a place over the requests of its holders to the cause.
func (s *scene) chain(p *place) []Link {
	var out []Link
	for len(out) < maxChain {
		_, name, _ := p.name()
		if p.under == nil {
			c := s.cause(p)
			return append(out, Link{Node: c.Node, Text: "holds", Name: name, Note: endOfChain(&c), SinceMs: c.SinceMs})
		}
		_, next, _ := s.placeOf(p.under).name()
		out = append(out, Link{Node: p.under.Node(), Text: "holds", Name: name, Note: "and waits for " + next, SinceMs: s.since(p.under)})
		p = s.placeOf(p.under)
	}
	return out
}

// endOfChain says why the last holder keeps its lock.
func endOfChain(c *Cause) string {
	switch c.Kind {
	case "failed":
		return "and failed; it is not fenced yet"
	case "replay":
		return "and failed; " + c.Note
	case "holder":
		return c.holding
	}
	return "(" + c.Title + ": " + c.Note + ")"
}

// NodeDetail is all about one node.
type NodeDetail struct {
	Name        string    `json:"name"`
	Address     string    `json:"address"`
	State       string    `json:"state"`
	SinceMs     int64     `json:"since_ms"`
	Incarnation uint64    `json:"incarnation"`
	Locks       uint64    `json:"locks"`
	Programs    []Program `json:"programs"`
	// TimedOut is as in Node.
	TimedOut bool `json:"timed_out"`
	// Fence is the pending or latest one; Tries are its newest attempts.
	Fence   string   `json:"fence"`
	Tries   []Event  `json:"tries"`
	Command []string `json:"commands"`
}

// Program is a logged-in process of a node.
type Program struct {
	Process string `json:"process"`
	Locks   uint64 `json:"locks"`
	SinceMs int64  `json:"since_ms"`
	Note    string `json:"note"`
}

// nodeDetail describes a node, nil if there is none of this name.
func nodeDetail(best *gulmv1.StatusReply, name string) *NodeDetail {
	i := slices.IndexFunc(best.GetNodes(), func(n *gulmv1.Node) bool { return n.GetName() == name })
	if i < 0 {
		return nil
	}
	n := best.GetNodes()[i]
	out := &NodeDetail{
		Name: name, Address: n.GetAddress(), State: word(n.GetState(), "NODE_STATE_"), SinceMs: n.GetSinceMs(), Incarnation: n.GetIncarnation(),
		Locks: n.GetLocks(), Programs: []Program{}, Tries: []Event{}, TimedOut: hasTimedOut(n),
		Command: []string{"gulm_tool nodeinfo " + text.Operands(name), "gulm_tool locks --node " + text.ShellWord(name)},
	}
	for _, x := range n.GetSessions()[:min(len(n.GetSessions()), maxQueue)] {
		p := Program{Process: x.GetProcess(), Locks: x.GetLocks(), SinceMs: x.GetSinceMs()}
		for _, t := range x.GetTroubles() {
			p.Note = "probe " + t.GetProbe() + " fails: " + t.GetError()
		}
		out.Programs = append(out.Programs, p)
	}
	if f := n.GetFence(); f != nil {
		out.Fence = f.GetReason()
		for _, a := range f.GetAttempts() {
			text := a.GetMethod() + "/" + a.GetDevice() + ": " + a.GetOutcome()
			if a.GetOutcome() != "ok" {
				text = a.GetMethod() + "/" + a.GetDevice() + ": " + diagnosis.Said(a)
			}
			out.Tries = append(out.Tries, Event{AtMs: a.GetStartMs(), Text: text, Bad: a.GetOutcome() != "ok" && !a.GetRunning()})
		}
		if best.GetClusterLeaseMs() == 0 {
			out.Command = append(out.Command, "gulm_tool fence show "+text.Operands(name))
		}
	}
	return out
}
