package console

import (
	"fmt"
	"math"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
)

// maxChain is how many links the chain of a lock has. The last one leads to the panel with the next ones.
const maxChain = 20

// LockPanel is all about one lock, one job, or the ranges of a file. Its lists are empty if the lock is free.
type LockPanel struct {
	Name
	// Job: the claims are jobs.
	Job bool `json:"job"`
	// Chain leads from its holder to what keeps it in the end; empty if no request waits.
	Chain []Link  `json:"chain"`
	Held  []Claim `json:"held"`
	Queue []Claim `json:"queue"`
	// LastRun is nil if none is kept.
	LastRun *LastRun `json:"last_run"`
	// History has all runs of the job that were killed or lost, as far as the events go back.
	History []Ending `json:"history"`
	Command string   `json:"command"`
}

// Link is one step of a chain of waits: Node holds the lock Name.
type Link struct {
	Name
	Node    string `json:"node"`
	Note    string `json:"note"`
	SinceMs int64  `json:"since_ms"`
}

// Claim is a lock, a request or a job.
type Claim struct {
	// ID stays the same from one picture to the next.
	ID      string `json:"id"`
	Node    string `json:"node"`
	Process string `json:"process"`
	// User is set for a job in its panel.
	User string `json:"user,omitempty"`
	// Doing is a verb, as in "runs" or "wants EX". SinceMs is when it got the lock or began to wait, 0 if that is not known.
	Doing   string `json:"doing"`
	SinceMs int64  `json:"since_ms"`
	Note    string `json:"note"`
	// Trouble: it has the lock, and may be doing no work.
	Trouble bool `json:"trouble"`
	// Value is what a leader announces, or a standby will. Slots are those that a job holds, if its lock has several.
	Value string `json:"value,omitempty"`
	Slots []int  `json:"slots,omitempty"`
	// End is the command that ends a job.
	End string `json:"end,omitempty"`
}

func (s *scene) claim(node string, session, number uint64, ageMs int64) Claim {
	return Claim{ID: fmt.Sprintf("%d/%d", session, number), Node: node, Process: process(s.sessions[session]), SinceMs: s.now - ageMs}
}

// lockPanel describes a lock.
func (c *Config) lockPanel(p *Picture, name Name) *LockPanel {
	s := p.scene
	out := &LockPanel{Name: name, Chain: []Link{}, Held: []Claim{}, Queue: []Claim{}, Command: "gulm_tool locks --lockspace " + text.ShellWord(name.Lockspace)}
	if !strings.Contains(name.raw, "\x00") {
		out.Command += " --prefix " + text.ShellWord(name.raw)
	}
	out.History = slices.DeleteFunc(s.endings(p.events, math.MaxInt64), func(e Ending) bool { return e.Name != name })
	if i := slices.IndexFunc(s.places, func(x *place) bool { return x.name == name }); i >= 0 {
		out.Chain = s.chain(s.places[i])
	}

	if i := slices.IndexFunc(p.Jobs.LastRuns, func(r LastRun) bool { return r.Name == name }); i >= 0 {
		out.LastRun = &p.Jobs.LastRuns[i]
	}

	folded, r, file := c.lookUp(p, name)
	hasRun := len(out.History) > 0 || out.LastRun != nil
	out.Job = diagnosis.IsJobLock(r) || r == nil && hasRun
	for _, l := range r.GetLocks() {
		claim := s.claim(l.GetNode(), l.GetSession(), l.GetLock(), l.GetAgeMs())
		switch {
		case out.Job:
			claim = s.jobClaim(folded, l)
			claim.End, claim.User = s.endCommand(name, l), s.sessions[l.GetSession()].GetProgram().GetUser()
			out.add(l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED, claim)
		case l.GetQueue() == gulmv1.Queue_QUEUE_GRANTED:
			out.add(false, s.holding(claim, l, l.GetGranted()))
		case l.GetQueue() == gulmv1.Queue_QUEUE_CONVERTING:
			out.add(true, wanting(claim, l.GetRequested()))
			claim.SinceMs = 0 // the age is that of the conversion
			out.add(false, s.holding(claim, l, l.GetGranted()))
		default:
			out.add(true, wanting(claim, l.GetRequested()))
		}
	}
	for _, l := range file.GetRanges() {
		claim := s.claim(l.GetNode(), l.GetSession(), l.GetOwner(), l.GetAgeMs())
		if l.GetWaiting() {
			out.add(true, wanting(claim, l.GetMode()))
		} else {
			out.add(false, s.holding(claim, l, l.GetMode()))
		}
	}
	return out
}

// lookUp returns the resource with a name or, if there is none, the file. It prefers what the picture was made from.
func (c *Config) lookUp(p *Picture, name Name) (diagnosis.Folded, *gulmv1.Resource, *gulmv1.RangeFile) {
	isIt := func(r *gulmv1.Resource) bool {
		return r.GetLockspace() == name.Lockspace && string(r.GetName()) == name.raw
	}
	if i := slices.IndexFunc(p.Jobs.folded.Resources, isIt); i >= 0 {
		return p.Jobs.folded, p.Jobs.folded.Resources[i], nil
	}
	if i := slices.IndexFunc(p.scene.places, func(x *place) bool { return x.name == name }); i >= 0 {
		return diagnosis.Folded{}, p.scene.places[i].resource, p.scene.places[i].file
	}
	resources, files := c.Named(name.Lockspace, []byte(name.raw), p.NowMs)
	folded := diagnosis.FoldJobs(resources)
	if i := slices.IndexFunc(folded.Resources, isIt); i >= 0 {
		return folded, folded.Resources[i], nil
	}
	if len(files) > 0 {
		return folded, nil, files[0]
	}
	return folded, nil, nil
}

func (l *LockPanel) add(waits bool, c Claim) {
	if waits {
		l.Queue = append(l.Queue, c)
	} else {
		l.Held = append(l.Held, c)
	}
}

// heldLock is a lock, a byte range or a flock.
type heldLock interface {
	GetSession() uint64
	GetRetained() bool
	GetHeldFor() string
}

// holding completes the claim of a holder that is no job.
func (s *scene) holding(c Claim, l heldLock, m gulmv1.Mode) Claim {
	c.Doing = "holds " + mode(m)
	if l.GetRetained() {
		c.Note, c.Trouble = "the lock waits for "+l.GetHeldFor(), true
	} else if how := s.whyIdle(c.Node, s.sessions[l.GetSession()], false); how != "" {
		c.Doing, c.Trouble = c.Doing+" "+how, true
	}
	return c
}

// wanting completes the claim of a request that is no job.
func wanting(c Claim, m gulmv1.Mode) Claim {
	c.Doing = "wants " + mode(m)
	return c
}

// endCommand returns Claim.End. It is empty for a job that waits, or whose node cannot be told to end it.
func (s *scene) endCommand(name Name, l *gulmv1.Lock) string {
	doing := diagnosis.StateOfJob(l, s.sessions[l.GetSession()])
	if doing == diagnosis.JobFinished || doing == diagnosis.JobRunning && !diagnosis.IsSilent(s.nodes[l.GetNode()]) {
		return diagnosis.EndJobCommand(name.Lockspace, name.raw, l.GetToken())
	}
	return ""
}

// chain leads from a place over the requests of its holders to the cause, or once around a deadlock.
func (s *scene) chain(p *place) []Link {
	var out []Link
	seen := map[*place]bool{}
	for p.under != nil && !seen[p] {
		next := s.placeOf(p.under)
		out = append(out, Link{Name: p.name, Node: p.under.Node(), Note: "and waits for " + next.name.Lock, SinceMs: s.since(p.under)})
		seen[p], p = true, next
	}
	if p.under == nil {
		c := s.cause(p)
		out = append(out, Link{Name: p.name, Node: c.Node, Note: endOfChain(&c), SinceMs: c.SinceMs})
	}
	out = out[:min(len(out), maxChain)]
	if seen[p] {
		out[len(out)-1].Note += " (deadlock)"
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
