package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/view"
)

const (
	// maxKernelResources is how many resources of the kernels' DLM one Locks call lists at most.
	maxKernelResources = 10_000
	// kernelReadTime is how long a node daemon may read, unless the caller has less time or much more. After
	// kernelAnswerTime more it is not awaited any longer.
	kernelReadTime   = 3 * time.Second
	kernelAnswerTime = time.Second
)

// kernelQueries has the questions to node daemons that are not answered yet.
type kernelQueries struct {
	mu   sync.Mutex
	last uint64
	open map[uint64]*kernelQuery
}

// kernelQuery collects the answers to a question.
type kernelQuery struct {
	// awaited are the nodes that have not finished their answers, by session.
	awaited   map[uint64]string
	resources map[string]*gulmv1.Resource // by lockspace and name
	files     []*gulmv1.RangeFile         // with byte ranges that the node daemons serve by themselves
	missing   []string
	truncated bool
	// done is closed when no answer is awaited any more.
	done chan struct{}
}

// begin returns a new question to the sessions of some nodes, and its number. Numbers of a former master differ.
func (x *kernelQueries) begin(awaited map[uint64]string) (uint64, *kernelQuery) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.last = max(x.last+1, uint64(time.Now().UnixNano()))
	q := &kernelQuery{awaited: awaited, resources: map[string]*gulmv1.Resource{}, done: make(chan struct{})}
	if x.open == nil {
		x.open = map[uint64]*kernelQuery{}
	}
	x.open[x.last] = q
	return x.last, q
}

// add takes a part of an answer.
func (x *kernelQueries) add(session uint64, part *gulmv1.KernelLocks) {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.open[part.GetId()]
	if q == nil || q.awaited[session] == "" {
		return
	}
	for _, r := range part.GetResources() {
		q.addResource(r)
	}
	room := maxKernelResources - len(q.files)
	q.files = append(q.files, part.GetRangeFiles()[:min(len(part.GetRangeFiles()), room)]...)
	q.truncated = q.truncated || part.GetTruncated()
	for _, why := range part.GetMissing() {
		q.missing = append(q.missing, fmt.Sprintf("node %s: %s", q.awaited[session], text.Clip(why, status.MaxText)))
	}
	if part.GetLast() {
		q.finish(session)
	}
}

// addResource adds what one node knows of a resource to what others have told.
func (q *kernelQuery) addResource(r *gulmv1.Resource) {
	key := r.GetLockspace() + "\x00" + string(r.GetName())
	switch known := q.resources[key]; {
	case known != nil:
		known.Locks = append(known.Locks, r.GetLocks()...)
	case len(q.resources) < maxKernelResources:
		q.resources[key] = r
	default:
		q.truncated = true
	}
}

func (q *kernelQuery) finish(session uint64) {
	delete(q.awaited, session)
	if len(q.awaited) == 0 {
		close(q.done)
	}
}

// end returns what has been answered. Answers that come later are dropped.
func (x *kernelQueries) end(number uint64) *kernelQuery {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.open[number]
	delete(x.open, number)
	return q
}

// kernelMembers are the members of lockspaces of the kernel's DLM.
type kernelMembers struct {
	names map[uint32]string // by number of the node
	// sessions are those of the node daemons that can be asked, absent the numbers of the other nodes.
	sessions map[uint64]string
	absent   []uint32
	// missing says why nodes cannot be asked.
	missing []string
	// failed are the nodes that are not fenced yet.
	failed map[string]bool
}

// kernelMembers returns the members of one lockspace of the kernel's DLM, or of all. Without a term it has only their names.
func (e *Edge) kernelMembers(t *master.Term, s *state.State, lockspace string) kernelMembers {
	m := kernelMembers{names: map[uint32]string{}, sessions: map[uint64]string{}, failed: map[string]bool{}}
	for sp := range s.Locks().Spaces(0) {
		v := s.Views().View(sp.Number)
		if _, isKernel := names.InKernel(sp.Name); v == nil || !isKernel || lockspace != "" && lockspace != text.Valid(sp.Name) {
			continue
		}
		for i := range v.Members {
			x := &v.Members[i]
			if _, known := m.names[x.Number]; known {
				continue
			}
			m.names[x.Number] = x.Node
			if t == nil {
				continue
			}
			heard, known := t.Beats.LastHeard(x.Session)
			switch silent := time.Since(heard); {
			case x.Standing == view.Expired || x.Standing == view.Fenced:
				m.failed[x.Node] = x.Standing == view.Expired
				m.miss(x, "has failed")
			case known && silent > timing.MissingSilence(e.cfg.Cluster().Expiry()):
				m.miss(x, fmt.Sprintf("has been silent for %v", silent.Round(time.Second)))
			default:
				m.sessions[x.Session] = x.Node
			}
		}
	}
	return m
}

func (m *kernelMembers) miss(x *view.Member, why string) {
	m.absent = append(m.absent, x.Number)
	m.missing = append(m.missing, fmt.Sprintf("node %s %s: locks on the resources that it masters are as other nodes know them", x.Node, why))
}

// addKernelLocks adds what the node daemons answer to the question for locks of the kernels' DLM.
func (w *lockLister) addKernelLocks(ctx context.Context) {
	t := w.edge.cfg.Master.Current()
	m := w.edge.kernelMembers(t, w.state, w.req.GetLockspace())
	if len(m.names) > 0 && t == nil {
		w.reply.Missing = []string{"only the master asks for locks of the kernels' DLM"}
		return
	}
	w.reply.Missing = m.missing
	if len(m.sessions) == 0 || w.err != nil {
		return
	}

	read := kernelReadTime
	if deadline, ok := ctx.Deadline(); ok {
		read = time.Until(deadline) / 2
	}
	request := &gulmv1.LocksRequest{
		Lockspace: w.req.GetLockspace(), Prefix: w.req.GetPrefix(), Contended: w.req.GetContended(), Node: w.req.GetNode(), Inode: w.req.GetInode(),
		Limit: uint32(min(cmp.Or(int(w.req.GetLimit()), maxKernelResources), maxKernelResources)),
	}
	number, q := w.edge.kernelQueries.begin(maps.Clone(m.sessions))
	for session := range m.sessions {
		question := &gulmv1.KernelLocksQuery{Id: number, Request: request, TimeMs: read.Milliseconds(), Nodes: m.names, Absent: m.absent}
		if !w.edge.cfg.Hub.AskKernelLocks(session, question) {
			w.edge.kernelQueries.add(session, &gulmv1.KernelLocks{Id: number, Missing: []string{"it has no connection to the master"}, Last: true})
		}
	}
	select {
	case <-q.done:
	case <-time.After(read + min(read/2, kernelAnswerTime)):
	case <-ctx.Done():
	}
	w.listKernelLocks(w.edge.kernelQueries.end(number), int(request.GetLimit()), m.failed)
}

// listKernelLocks lists up to limit resources. The locks of failed nodes are kept until the fence has succeeded.
func (w *lockLister) listKernelLocks(q *kernelQuery, limit int, failed map[string]bool) {
	resources := slices.SortedFunc(maps.Values(q.resources), func(a, b *gulmv1.Resource) int {
		return cmp.Or(cmp.Compare(a.GetLockspace(), b.GetLockspace()), slices.Compare(a.GetName(), b.GetName()))
	})
	for _, r := range resources[:min(len(resources), limit)] {
		for _, l := range r.GetLocks() {
			l.Retained = failed[l.GetNode()]
		}
		addConflicts(r)
		w.addResource(r)
	}

	for _, f := range q.files[:min(len(q.files), limit)] {
		w.reply.RangeFiles = append(w.reply.RangeFiles, f)
		w.listed += 1 + len(f.GetRanges())
		w.flush(false)
	}

	w.reply.Missing = append(w.reply.Missing, q.missing...)
	for _, node := range slices.Sorted(maps.Values(q.awaited)) {
		w.reply.Missing = append(w.reply.Missing, fmt.Sprintf("node %s has not answered in time: locks on the resources that it masters are missing", node))
	}
	if q.truncated || max(len(resources), len(q.files)) > limit {
		w.reply.Missing = append(w.reply.Missing, fmt.Sprintf("there are more than %d resources of the kernels' DLM: raise --limit, or narrow the list", limit))
	}
}

// addConflicts adds to each queued lock of a resource what blocks it.
func addConflicts(r *gulmv1.Resource) {
	slices.SortStableFunc(r.GetLocks(), func(a, b *gulmv1.Lock) int { return cmp.Compare(a.GetQueue(), b.GetQueue()) })
	var ahead *gulmv1.Lock // the latest request of the queue
	for _, l := range r.GetLocks() {
		if l.GetQueue() == gulmv1.Queue_QUEUE_GRANTED {
			continue
		}
		for _, holder := range r.GetLocks() {
			if holder == l || !lock.Mode(l.GetRequested()).ConflictsWith(lock.Mode(holder.GetGranted())) {
				continue
			}
			if l.MoreBlockers = len(l.GetBlockers()) == lockBlockers; l.GetMoreBlockers() {
				break
			}
			l.Blockers = append(l.Blockers, &gulmv1.LockBlocker{Node: holder.GetNode(), Lock: holder.GetLock()})
		}
		if len(l.GetBlockers()) == 0 && ahead != nil {
			l.Blockers = []*gulmv1.LockBlocker{{Node: ahead.GetNode(), Lock: ahead.GetLock(), Behind: true}}
		}
		ahead = l
	}
}
