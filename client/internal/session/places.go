package session

import "slices"

// Callers of a node that wait for the same lock share their places in the servers' queue: one that gives up leaves its place to the next
// one, and that one's place is withdrawn. Otherwise a busy lock would be granted again and again to callers that have just given
// up: those are first in the queue.

// sharesPlace reports whether the caller of a new lock may get the place of another one: their requests differ in nothing but when they
// were made.
func (l *claim) sharesPlace(ask terms) bool {
	return l.in == nil && l.file == nil && ask.owner == 0 && !ask.hasTimeout && ask.number == 0 && ask.holder == nil && !ask.set && !ask.passesOn
}

// enterQueue records that the servers have queued the request for a new lock.
func (l *claim) enterQueue() {
	if l.call.sharesPlace && !slices.Contains(l.space.queued[l.name], l) { // a declined grant repeats the request
		l.space.queued[l.name] = append(l.space.queued[l.name], l)
	}
}

// leaveQueue is called at the end of such a request.
func (l *claim) leaveQueue(c *call) {
	queue := l.space.queued[l.name]
	i := slices.Index(queue, l)
	switch {
	case !c.sharesPlace || i < 0:
	case len(queue) == 1:
		delete(l.space.queued, l.name)
	default:
		l.space.queued[l.name] = slices.Delete(queue, i, i+1)
	}
}

// passPlace lets the next caller that waits for the same have the place of a call that is given up.
func (l *claim) passPlace(c *call) {
	queue := l.space.queued[l.name]
	own := slices.Index(queue, l)
	if !l.state.Queued() || own < 0 || l.blocks {
		return
	}
	for i := own + 1; i < len(queue); i++ {
		o := queue[i]
		d := o.call
		if d.abandoned || !o.state.Queued() || d.mode != c.mode || d.flags != c.flags || o.blocks {
			continue
		}
		queue[own], queue[i] = o, l
		l.number, o.number = o.number, l.number
		l.space.node.locks[l.number], l.space.node.locks[o.number] = l, o
		c.req, d.req = d.req, c.req
		c.req.Done, d.req.Done = d.req.Done, c.req.Done
		return
	}
}
