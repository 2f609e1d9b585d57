//go:build e2e

package rangestate_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"

	"lock_gulmd/client/kernel/internal/rangestate"
)

type action uint8

// Those up to evict count as calls.
const (
	request action = iota // also converts to a stronger mode
	giveUp
	reclaim
	poll
	actAhead
	fill
	evict
	drain
	admit
	share
	serve
	receive
	learn
	restart
	fail
	fence
	stop
	release
)

type step struct {
	action             action
	node, number, name uint8
	mode               mode
	try                bool
	endsBackoff        bool
}

// steps appends all that can happen next.
func (r *run) steps(all []step, mayCall bool) []step {
	add := func(isPossible bool, a action, n uint8) {
		if isPossible {
			all = append(all, step{action: a, node: n})
		}
	}
	for n := range uint8(nodes) {
		o := &r.nodes[n]
		if !r.isAlive(n) {
			continue
		}
		add(!o.requests.isEmpty(), serve, n)
		add(!o.replies.isEmpty(), receive, n)
		all = r.cacheSteps(all, n, mayCall)
		add(o.daemon.learning, learn, n)
		add(o.daemon.state.Phase() == rangestate.Yielding, share, n)
		add(o.restarts < r.restarts[n], restart, n)
		if mayCall && !o.daemon.learning && (!r.stopped || r.released) {
			add(!o.daemon.state.IsLeaving(), evict, n)
			add(r.shares && o.daemon.state.IsSteady() && o.daemon.excluded != 0, reclaim, n)
			add(r.fills && n == 0 && !o.file.isFull, fill, n)
			if r.ahead {
				all = append(all, step{action: actAhead, node: n, mode: pr}, step{action: actAhead, node: n, mode: ex})
			}
			all = r.kernelSteps(all, n)
		}
	}
	add(r.failure && !r.failed, fail, 0)
	add(r.failed && !r.fenced, fence, 0)
	add(r.failed && !r.stopped, stop, 1)
	add(r.failed && !r.released && (r.fenced || r.fault == releaseBeforeFence) && (r.stopped || r.fault == releaseBeforeStop), release, 0)
	return all
}

func (r *run) kernelSteps(all []step, n uint8) []step {
	o, hasFresh := &r.nodes[n], false
	for i, k := range o.kernel {
		s := step{node: n, number: uint8(i), name: k.name}
		switch {
		case k.want != none || o.unlocking[i] || o.daemon.places[i] == comingBack: // the daemon queues the call
		case k.held != none:
			all = r.modeSteps(all, s, k.held)
			s.action = giveUp
			all = append(all, s)
		case o.daemon.busy[i] || !hasFresh: // numbers without a past are alike
			hasFresh = hasFresh || !o.daemon.busy[i]
			for s.name = 0; int(s.name) < len(r.inodes); s.name++ {
				all = r.modeSteps(all, s, none)
			}
		}
	}
	return all
}

func (r *run) modeSteps(all []step, s step, held mode) []step {
	for _, s.mode = range r.modes {
		if s.mode < held {
			all = append(all, step{action: giveUp, node: s.node, number: s.number, name: s.name, mode: s.mode})
		}
		for _, s.try = range [...]bool{false, true} {
			for _, s.endsBackoff = range [...]bool{false, true} {
				if s.mode > held && (!s.try || r.tries) && (!s.endsBackoff || r.nodes[s.node].daemon.backoff) {
					all = append(all, s)
				}
			}
		}
	}
	return all
}

func (r *run) take(s step) {
	o := &r.nodes[s.node]
	switch s.action {
	case request:
		k := &o.kernel[s.number]
		k.name, k.want, k.try = s.name, s.mode, s.try
		o.daemon.backoff = o.daemon.backoff && !s.endsBackoff
	case giveUp:
		r.giveUp(s.node, s.number, s.mode)
	case reclaim:
		r.step(s.node, rangestate.WantOffer)
	case actAhead:
		r.actAhead(s.node, s.mode)
	case fill:
		o.file.isFull = true
	case share:
		r.share(s.node)
	case poll:
		r.step(s.node, rangestate.RoomAsked)
		o.requests.push(message{kind: askRoom})
	case drain:
		r.sendRelease(s.node, s.number)
	case admit:
		o.daemon.hasRoom = o.daemon.state.AwaitsRoom()
		r.drive(s.node, rangestate.DelayOver)
	case evict:
		r.drive(s.node, rangestate.Evict)
	case serve:
		r.serve(s.node)
	case receive:
		r.receive(s.node)
	case learn:
		r.learn(s.node)
	case restart:
		r.restart(s.node)
	case fail:
		r.failed = true
		r.disconnect(0)
	case fence:
		r.fenced = true
	case stop:
		r.stopped = true
	case release:
		r.release()
	}
	if s.action < fail {
		r.dispatch(s.node)
	}
	r.check()
	if r.released && r.fenced && r.stopped {
		r.nodes[0] = node{}
	}
}

// describe is called before the step.
func (r *run) describe(s step) string {
	o, who := &r.nodes[s.node], string(rune('A'+s.node))
	switch s.action {
	case request, giveUp:
		return fmt.Sprintf("%s: lock %d on name %d to %v, try=%t", who, s.number, s.name, s.mode, s.try)
	case serve:
		return fmt.Sprintf("servers: %s of %s", kindNames[o.requests[0].kind], who)
	case receive:
		return fmt.Sprintf("%s: reads %s", who, kindNames[o.replies[0].kind])
	}
	return who + ": " + [...]string{
		poll: "asks for room in vain", drain: "sends a deferred release", admit: "gets room, or retries",
		actAhead: "acts ahead for " + s.mode.String(), fill: "cannot write the next note",
		evict: "returns the range", learn: "learns a lock, or that there is no more", restart: "restarts", fail: "fails",
		fence: "is fenced", stop: "stops for the view", release: "is released", share: "shares the range", reclaim: "asks for its inodes",
	}[s.action]
}

// link says how a state was reached.
type link struct {
	from int32
	step step
}

// search visits all states within the bounds, or stops at a violation and returns a shortest trace to it. It keeps only
// 64-bit hashes of visited states: among a million states, two collide in one of 30 million searches.
func search(b bounds) (states int, broken, trace string) {
	type entry struct {
		world world
		link  int32
		calls uint8
	}
	seed, r := maphash.MakeSeed(), &run{bounds: &b}
	fewestCalls, links := map[uint64]uint8{}, []link{{}}
	var next []entry
	var steps []step
	for _, s := range b.prefix {
		r.take(s)
	}
	for level := []entry{{world: r.world}}; len(level) > 0; level, next = next, level[:0] {
		for i := range level {
			e := &level[i]
			r.world = e.world
			steps = r.steps(steps[:0], e.calls < b.calls)
			for _, s := range steps {
				r.world = e.world
				if r.take(s); r.broken != "" {
					return len(fewestCalls), r.broken, replay(&b, links, link{e.link, s})
				}
				calls, hash := e.calls, maphash.Comparable(seed, r.world)
				if s.action <= evict {
					calls++
				}
				if before, ok := fewestCalls[hash]; !ok || calls < before {
					fewestCalls[hash] = calls
					next = append(next, entry{r.world, int32(len(links)), calls})
					links = append(links, link{e.link, s})
				}
			}
		}
	}
	return len(fewestCalls), "", ""
}

func replay(b *bounds, links []link, last link) string {
	path := []step{last.step}
	for at := last.from; at != 0; at = links[at].from {
		path = append(path, links[at].step)
	}
	r := &run{bounds: b}
	var lines []string
	slices.Reverse(path)
	for _, s := range slices.Concat(b.prefix, path) {
		lines = append(lines, r.describe(s))
		r.take(s)
	}
	return strings.Join(lines, "\n")
}
