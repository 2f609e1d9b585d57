package batch

import (
	"context"
	"slices"
	"sync"
	"time"

	"lock_gulmd/server/internal/state"
)

// turn is how many requests a session adds to a log entry before others have theirs.
const turn = 64

// queue holds the requests that wait for a log entry. Nodes take turns, and so do the
// sessions of each node, so that a busy one delays the others by one turn, not by all
// that it has queued. The requests of one session stay in order.
//
// A node has requests in a few entries in flight only, so that there is always one for the
// others: they need not wait until those of a busy node are applied.
type queue struct {
	capacity int
	// inFlight is in how many entries in flight a node may have requests.
	inFlight int

	mu     sync.Mutex
	length int // of all groups, by weight
	nodes  map[string]*nodeQueue
	turns  []*nodeQueue // nodes whose requests may be taken, next first
}

type nodeQueue struct {
	name     string
	sessions map[uint64]*sessionQueue
	turns    []*sessionQueue // sessions with requests, next first
	inFlight int             // entries with requests of the node that are not applied yet
}

// batch is what an entry carries, and the nodes whose requests these are.
type batch struct {
	groups []state.Group
	weight int // of all groups
	nodes  []*nodeQueue
	// arrived says when each group came.
	arrived []time.Time
}

type sessionQueue struct {
	groups  []state.Group
	arrived []time.Time // of the groups
	// empty is closed when the last group is taken.
	empty chan struct{}
}

func newQueue(capacity, inFlight int) *queue {
	return &queue{capacity: capacity, inFlight: inFlight, nodes: map[string]*nodeQueue{}}
}

// weight is how much of the queue's capacity a group takes. A group without requests,
// which only confirms replies, counts as one.
func weight(g *state.Group) int { return max(1, len(g.Requests)) }

// push queues the requests of a session of node. While the queue is full it waits until
// all earlier ones of the same session are taken. So the queue holds at most one turn
// of each session beyond its capacity. wake is called whenever there is something to take.
func (q *queue) push(ctx context.Context, node string, g state.Group, wake func()) error {
	for {
		piece, rest := splitGroup(g, turn)
		if full := q.tryPush(node, piece); full != nil {
			select {
			case <-full:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		wake()
		if len(rest.Requests) == 0 {
			return nil
		}
		g = rest
	}
}

// tryPush queues g and returns nil. If the queue is full and the session has requests in
// it, nothing is queued, and the channel returned is closed when those are taken.
func (q *queue) tryPush(node string, g state.Group) (full <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()

	n := q.nodes[node]
	if n == nil {
		n = &nodeQueue{name: node, sessions: map[uint64]*sessionQueue{}}
		q.nodes[node] = n
	}

	s := n.sessions[g.Session]
	switch {
	case s == nil:
		s = &sessionQueue{empty: make(chan struct{})}
		n.sessions[g.Session] = s
		if n.turns = append(n.turns, s); len(n.turns) == 1 && n.inFlight < q.inFlight {
			q.turns = append(q.turns, n)
		}
	case q.length >= q.capacity:
		return s.empty
	}

	s.groups, s.arrived = append(s.groups, g), append(s.arrived, time.Now())
	q.length += weight(&g)
	return nil
}

// take moves requests to an entry until it has limit, and as many groups without any, in turns. Call applied when they are.
func (q *queue) take(taken *batch, limit int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, n := range taken.nodes {
		if n.inFlight == q.inFlight && len(n.turns) > 0 {
			q.turns = append(q.turns, n) // this is one of its entries
		}
	}
	for room := limit - taken.weight; room > 0 && len(q.turns) > 0; {
		n := q.turns[0]
		q.turns = q.turns[1:]
		s := n.turns[0]
		n.turns = n.turns[1:]

		from := len(taken.groups)
		s.take(taken, min(turn, room))
		for i := range taken.groups[from:] {
			w := weight(&taken.groups[from+i])
			taken.weight += w
			q.length -= w
			room -= w
		}
		if !slices.Contains(taken.nodes, n) {
			taken.nodes = append(taken.nodes, n)
			n.inFlight++
		}

		if len(s.groups) > 0 {
			n.turns = append(n.turns, s)
		} else {
			close(s.empty)
			delete(n.sessions, taken.groups[from].Session)
		}
		if len(n.turns) > 0 {
			q.turns = append(q.turns, n)
		}
	}
	q.turns = slices.DeleteFunc(q.turns, func(n *nodeQueue) bool { return n.inFlight == q.inFlight })
}

// applied lets the nodes of an entry that was applied have requests in another one.
func (q *queue) applied(b batch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, n := range b.nodes {
		if n.inFlight == q.inFlight && len(n.turns) > 0 {
			q.turns = append(q.turns, n)
		}
		if n.inFlight--; n.inFlight == 0 && len(n.turns) == 0 {
			delete(q.nodes, n.name)
		}
	}
}

// take moves groups with up to limit requests from s to the end of taken.
func (s *sessionQueue) take(taken *batch, limit int) {
	for limit > 0 && len(s.groups) > 0 {
		piece, rest := splitGroup(s.groups[0], limit)
		taken.groups, taken.arrived = append(taken.groups, piece), append(taken.arrived, s.arrived[0])
		limit -= weight(&piece)
		if len(rest.Requests) > 0 {
			s.groups[0] = rest
			break
		}
		s.groups, s.arrived = s.groups[1:], s.arrived[1:]
	}
}

// splitGroup returns the first limit requests of a group, and the others.
func splitGroup(g state.Group, limit int) (first, rest state.Group) {
	first, rest = g, g
	n := min(limit, len(g.Requests))
	first.Requests, rest.Requests = g.Requests[:n:n], g.Requests[n:]
	return first, rest
}
