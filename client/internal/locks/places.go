package locks

import "slices"

// Callers of a node that wait for the same lock share their places in the servers' queue: one that gives up leaves its place to the next
// one, and that one's place is withdrawn. Otherwise a busy lock would be granted again and again to callers that have just given
// up: those are first in the queue.

// sharesPlace reports whether the caller of a new lock may get the place of another one: their requests differ in nothing but when they
// were made.
func (l *Claim) sharesPlace(ask Terms) bool {
	return l.in == nil && l.onWanted == nil && ask.Owner == 0 && !ask.HasTimeout && ask.Number == 0 && ask.Rules == nil && !ask.InSet && !ask.PassesOn
}

// enterQueue records that the servers have queued the request for a new lock.
func (l *Claim) enterQueue() {
	if l.call.sharesPlace && !slices.Contains(l.space.queued[l.name], l) { // a declined grant repeats the request
		l.space.queued[l.name] = append(l.space.queued[l.name], l)
	}
}

// leaveQueue is called at the end of such a request.
func (l *Claim) leaveQueue(c *call) {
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
func (l *Claim) passPlace(c *call) {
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
		l.space.table.claims[l.number], l.space.table.claims[o.number] = l, o
		c.req, d.req = d.req, c.req
		c.req.Done, d.req.Done = d.req.Done, c.req.Done
		return
	}
}
