package console

import (
	"cmp"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// What is drawn of a lock's queue at most. The rest is a number, and in the lock's panel.
const (
	maxSingles = 6  // requests for a lock that are shown one by one
	maxGroups  = 5  // nodes whose requests for a lock are counted
	maxDepth   = 3  // locks behind each other
	maxBehind  = 10 // locks behind one lock of a cause, at all depths together
)

// Waits are all waiting requests, from the causes to those who wait.
type Waits struct {
	// Requests counts each job once. Jobs is how many of them are jobs.
	Requests int     `json:"requests"`
	Jobs     int     `json:"jobs"`
	OldestMs int64   `json:"oldest_ms"`
	Causes   []Cause `json:"causes"`
	// Partial: requests wait for more locks than were looked at.
	Partial bool `json:"partial"`
	// InKernels: requests may also wait in the kernels' DLM, which the console does not ask.
	InKernels bool `json:"in_kernels"`
}

// Cause is what has to change before requests are granted.
type Cause struct {
	// ID stays the same from one picture to the next.
	ID string `json:"id"`
	// Kind is failed, replay, operator, holder, deadlock or other.
	Kind string `json:"kind"`
	Node string `json:"node"`
	// Title and Note say what it is.
	Title   string  `json:"title"`
	Note    string  `json:"note"`
	SinceMs int64   `json:"since_ms"`
	Places  []Place `json:"places"`
	// Blocked is how many requests wait for it, also behind others.
	Blocked int `json:"blocked"`

	urgency int
	holding string // the end of Title, for the kind holder
}

// Place is a lock, or the ranges of a file, with the requests that wait there.
type Place struct {
	Name
	// Job: those who wait are jobs.
	Job bool `json:"job"`
	// Held says in which mode.
	Held    string   `json:"held"`
	Waiting int      `json:"waiting"`
	Blocked int      `json:"blocked"`
	Waiters []Waiter `json:"waiters"`
	// More requests are left out.
	More int `json:"more"`
}

// Waiter is a waiting request, or the number of similar ones of a node.
type Waiter struct {
	Node string `json:"node"`
	// Process is empty if Count is above 1.
	Process string `json:"process"`
	Count   int    `json:"count"`
	Wants   string `json:"wants"`
	SinceMs int64  `json:"since_ms"`
	Blocked int    `json:"blocked"`
	// Holds are the locks that others do not get because of this request. MoreHolds are left out.
	Holds     []Place `json:"holds"`
	MoreHolds int     `json:"more_holds"`
}

// place is a resource or file with waiting requests.
type place struct {
	name     Name
	resource *gulmv1.Resource
	file     *gulmv1.RangeFile
	queue    []*diagnosis.WaitingRequest
	// holders block the queue, each once.
	holders []*diagnosis.Blocker
	// under is the request for which the holder waits itself.
	under *diagnosis.WaitingRequest
	drawn bool
	isJob bool
}

// scene has the waiting requests by place and by cause.
type scene struct {
	now      int64
	best     *gulmv1.StatusReply
	nodes    map[string]*gulmv1.Node
	sessions map[uint64]*gulmv1.Session
	places   []*place
	at       map[any]*place // by resource or file
	above    map[*diagnosis.WaitingRequest][]*place
	waiting  map[string]int // requests by node
	oldest   int64
	count    int
	jobs     int // of count
}

func newScene(best *gulmv1.StatusReply, resources []*gulmv1.Resource, files []*gulmv1.RangeFile, now int64) *scene {
	s := &scene{now: now, best: best, nodes: map[string]*gulmv1.Node{}, sessions: map[uint64]*gulmv1.Session{}, above: map[*diagnosis.WaitingRequest][]*place{}, waiting: map[string]int{}, at: map[any]*place{}}
	for _, n := range best.GetNodes() {
		s.nodes[n.GetName()] = n
		for _, x := range n.GetSessions() {
			s.sessions[x.GetSession()] = x
		}
	}

	for _, x := range diagnosis.NewWaitGraph(diagnosis.FoldJobs(resources).Resources, files).Requests {
		p := s.placeOf(x)
		if p == nil {
			p = &place{name: nameOf(x.Resource, x.File), resource: x.Resource, file: x.File, isJob: diagnosis.IsJobLock(x.Resource)}
			s.at[target(x)] = p
			s.places = append(s.places, p)
		}
		p.add(x)
		s.count++
		if p.isJob {
			s.jobs++
		}
		s.waiting[x.Node()]++
		if since := s.since(x); s.oldest == 0 || since < s.oldest {
			s.oldest = since
		}
	}
	// The order of the lock table differs between servers.
	slices.SortStableFunc(s.places, func(a, b *place) int { return a.name.compare(b.name) })
	for _, p := range s.places {
		if p.under = p.waitsFor(); p.under != nil {
			s.above[p.under] = append(s.above[p.under], p)
		}
	}
	return s
}

// target returns what a request is for, to compare.
func target(x *diagnosis.WaitingRequest) any {
	if x.File != nil {
		return x.File
	}
	return x.Resource
}

func (s *scene) placeOf(x *diagnosis.WaitingRequest) *place { return s.at[target(x)] }

func (s *scene) since(x *diagnosis.WaitingRequest) int64 { return s.now - x.AgeMs() }

func (p *place) add(x *diagnosis.WaitingRequest) {
	p.queue = append(p.queue, x)
	for i := range x.Blockers {
		b := &x.Blockers[i]
		known := slices.ContainsFunc(p.holders, func(h *diagnosis.Blocker) bool {
			return h.Lock == b.Lock && h.Range == b.Range && (b.Lock != nil || b.Range != nil)
		})
		if !known && !b.IsNext && !b.ByLock.GetBehind() && !b.ByRange.GetWaiting() {
			p.holders = append(p.holders, b)
		}
	}
}

// waitsFor returns a request for which all holders of the place wait in turn, nil if one does not.
func (p *place) waitsFor() *diagnosis.WaitingRequest {
	for _, h := range p.holders {
		if len(h.Next) == 0 || isRetained(h) {
			return nil
		}
	}
	for _, h := range p.holders {
		for _, next := range h.Next {
			if !slices.Contains(p.queue, next) {
				return next
			}
		}
	}
	return nil
}

func isRetained(b *diagnosis.Blocker) bool { return b.Lock.GetRetained() || b.ByRange.GetRetained() }

// draw returns the picture, the most urgent cause first.
func (s *scene) draw() Waits {
	out := Waits{Requests: s.count, Jobs: s.jobs, OldestMs: s.oldest, Causes: []Cause{}, InKernels: len(s.best.GetKernelLockspaces()) > 0}
	index := map[string]int{}
	add := func(p *place, c Cause) {
		c.ID = causeID(&c)
		i, ok := index[c.ID]
		if !ok {
			i = len(out.Causes)
			index[c.ID] = i
			out.Causes = append(out.Causes, c)
		}
		room := maxBehind
		out.Causes[i].Places = append(out.Causes[i].Places, s.drawPlace(p, 1, &room))
	}
	for _, p := range s.places {
		if p.under == nil {
			add(p, s.cause(p))
		}
	}
	for _, p := range s.places { // each of these waits for itself
		if !p.drawn {
			add(p, Cause{Kind: "deadlock", Title: "Deadlock", Note: "the servers deny its youngest request", urgency: 1})
		}
	}

	for i := range out.Causes {
		c := &out.Causes[i]
		slices.SortStableFunc(c.Places, func(a, b Place) int { return cmp.Compare(b.Blocked, a.Blocked) })
		for _, p := range c.Places {
			c.Blocked += p.Blocked
		}
	}
	slices.SortStableFunc(out.Causes, func(a, b Cause) int {
		return cmp.Or(cmp.Compare(b.urgency, a.urgency), cmp.Compare(b.Blocked, a.Blocked))
	})
	return out
}

// drawPlace returns a place with its waiters: single ones, and those that hold up others; the rest by node. room is how many
// more places may be shown behind it.
func (s *scene) drawPlace(p *place, depth int, room *int) Place {
	p.drawn = true
	out := Place{Name: p.name, Job: p.isJob, Waiting: len(p.queue), Waiters: []Waiter{}, Held: p.held()}

	var groups []Waiter
	for _, x := range p.queue {
		w := Waiter{
			Node: x.Node(), Process: process(s.sessions[x.Key.Session]), Count: 1, Wants: p.wants(x), SinceMs: s.since(x), Blocked: 1, Holds: []Place{},
		}
		for _, held := range s.above[x] {
			if held.drawn {
				continue
			}
			if *room == 0 || depth > maxDepth {
				w.MoreHolds++
				w.Blocked += s.drawPlace(held, depth+1, room).Blocked
				continue
			}
			*room--
			place := s.drawPlace(held, depth+1, room)
			w.Holds = append(w.Holds, place)
			w.Blocked += place.Blocked
		}
		out.Blocked += w.Blocked
		if len(w.Holds) > 0 || len(p.queue) <= maxSingles {
			out.Waiters = append(out.Waiters, w)
			continue
		}
		i := slices.IndexFunc(groups, func(g Waiter) bool { return g.Node == w.Node })
		if i < 0 {
			groups = append(groups, w)
			continue
		}
		g := &groups[i]
		g.Count, g.Blocked, g.SinceMs, g.Process = g.Count+1, g.Blocked+w.Blocked, min(g.SinceMs, w.SinceMs), ""
		g.MoreHolds += w.MoreHolds
		if g.Wants != w.Wants {
			g.Wants = "wants it"
		}
	}

	byBlocked := func(a, b Waiter) int { return cmp.Compare(b.Blocked, a.Blocked) }
	slices.SortStableFunc(out.Waiters, byBlocked)
	slices.SortStableFunc(groups, byBlocked)
	if len(groups) > maxGroups+1 {
		for _, g := range groups[maxGroups:] {
			out.More += g.Count
		}
		groups = groups[:maxGroups]
	}
	out.Waiters = append(out.Waiters, groups...)
	if depth > maxDepth { // there is no room for more links: only their number is shown
		out.Waiters, out.More = []Waiter{}, out.Blocked
	}
	return out
}

// held says in which mode a place is held by what blocks its queue.
func (p *place) held() string {
	switch {
	case p.file.GetFlock():
		return "flock"
	case p.file != nil:
		return "byte ranges"
	case len(p.holders) == 0 || p.isJob:
		return ""
	}
	return "held in " + mode(p.holders[0].Lock.GetGranted())
}

func (p *place) wants(x *diagnosis.WaitingRequest) string {
	switch {
	case isStandby(x.Lock):
		return "stands by"
	case p.isJob:
		return "waits"
	case x.Lock != nil:
		return "wants " + mode(x.Lock.GetRequested())
	case x.Range.GetMode() == gulmv1.Mode_MODE_PR:
		return "wants to read"
	}
	return "wants to write"
}

func mode(m gulmv1.Mode) string { return strings.TrimPrefix(m.String(), "MODE_") }
