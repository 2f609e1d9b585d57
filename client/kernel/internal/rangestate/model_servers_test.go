//go:build e2e

package rangestate_test

import "slices"

type servers struct {
	locks [nodes][numbers]claim
	// waiting has the requests in the order of their arrival, each as 1 + node*numbers + number, and zeros behind them.
	waiting     [nodes * numbers]uint8
	values      [maxNames]value
	covered     [maxNames]bool // a resource that exists is excluded otherwise
	delegations [nodes]mode
	recalled    [nodes]mode
	anyReport   [nodes]bool // only for anyReportKeepsValues
}

func (s *servers) any(is func(claim) bool) bool {
	return slices.ContainsFunc(s.locks[0][:], is) || slices.ContainsFunc(s.locks[1][:], is)
}

func (s *servers) exists(name uint8) bool {
	return s.any(func(c claim) bool { return c.exists() && c.name == name })
}

func (s *servers) isDelegated() bool { return s.delegations != [nodes]mode{} }

func (s *servers) enqueue(n, i uint8) { s.waiting[slices.Index(s.waiting[:], 0)] = 1 + n*numbers + i }

// withdraw ends the request of a lock, if it has one.
func (s *servers) withdraw(n, i uint8) {
	_ = slices.DeleteFunc(s.waiting[:], func(id uint8) bool { return id == 1+n*numbers+i }) // zeroes the rest
	c := &s.locks[n][i]
	if c.want, c.try, c.former = none, false, false; c.held == none {
		*c = claim{}
	}
}

// excluded returns a bit for each inode with an excluded resource.
func (r *run) excluded() (bits uint8) {
	for name, inode := range r.inodes {
		if r.servers.exists(uint8(name)) && !r.servers.covered[name] {
			bits |= 1 << inode
		}
	}
	return bits
}

// create is called before a lock is added to a name.
func (r *run) create(name uint8) {
	if s := &r.servers; !s.exists(name) {
		s.covered[name] = s.isDelegated() && r.excluded()&(1<<r.inodes[name]) == 0
	}
}

// serve applies the first request of a node.
func (r *run) serve(n uint8) {
	s, m, replies := &r.servers, r.nodes[n].requests.pop(), &r.nodes[n].replies
	c := &s.locks[n][m.number]
	switch m.kind {
	case lock:
		r.create(m.name)
		*c = claim{name: m.name}
		fallthrough
	case convert:
		c.want, c.try = m.mode, m.try
		s.enqueue(n, m.number)
	case weaken, restore, unlock:
		if m.kind != weaken {
			s.withdraw(n, m.number)
		}
		r.lower(c, m)
		if m.kind == unlock {
			replies.push(message{kind: unlocked, number: m.number})
		}
	case report:
		if !c.exists() {
			r.create(m.name)
			if *c = (claim{name: m.name, held: m.mode}); s.delegations[n] == ex || !r.shares {
				s.values[m.name] = m.value
			}
			s.anyReport[n] = r.fault == anyReportKeepsValues
		}
		replies.push(message{kind: reported})
	case drop:
		*c = claim{}
	case delegate, resume, takeBack, settle:
		replies.push(r.delegate(n, m))
	case askRoom:
		r.refuseRoom(n)
	case undelegate:
		r.endDelegation(n)
		replies.push(message{kind: undelegated})
	}
	r.settle()
}

// lower gives a lock a mode that is not stronger, also on a covered resource. Without a value, a write may have been lost.
func (r *run) lower(c *claim, m message) {
	if c.held == none || m.mode > c.held {
		return
	}
	if c.held == ex && m.mode < ex {
		if r.servers.values[c.name] = m.value; m.value == blank {
			r.servers.values[c.name] = invalid
		}
	}
	if c.held = m.mode; m.mode == none {
		*c = claim{}
	}
}

func (r *run) delegate(n uint8, m message) message {
	s := &r.servers
	held, reply := s.delegations[n], delegated
	if m.kind == resume {
		reply = resumed
	}
	isBlocked := conflict(m.mode, s.delegations[1-n]) || r.contested(m.mode) != 0
	if m.kind == resume && held == none || (m.mode > held || m.kind == takeBack) && isBlocked {
		return message{kind: reply}
	}
	if s.delegations[n] = m.mode; r.fault != noSecondRecall {
		s.recalled[n] = none
	}
	terms := message{kind: reply, mode: m.mode}
	if r.shares {
		terms.offer = r.changeRoles(n, m, held)
		for name := range uint8(len(r.inodes)) {
			r.grantQueue(name)
		}
		terms.excluded = r.contested(m.mode)
	}
	for i, c := range s.locks[n] {
		if terms.offer&(1<<i) != 0 {
			terms.names[i], terms.values[i] = c.name, s.values[c.name]
		}
	}
	terms.excluded |= r.excluded()
	return terms
}

func (r *run) endDelegation(n uint8) {
	s := &r.servers
	s.delegations[n], s.recalled[n], s.anyReport[n] = none, none, false
	if !s.isDelegated() {
		s.covered = [maxNames]bool{}
	}
}

// settle grants, refuses and recalls what is due, and forgets resources without locks.
func (r *run) settle() {
	s := &r.servers
	for name := range uint8(len(r.inodes)) {
		isHeld := s.any(func(c claim) bool { return c.held != none && c.name == name })
		if r.shares && s.covered[name] && !isHeld && s.values[name] != invalid && r.fault != keepTakenValue {
			s.values[name] = blank
		}
		if s.waiting[0] != 0 {
			r.grantQueue(name)
		}
		if !s.exists(name) {
			s.values[name], s.covered[name] = blank, false
		}
	}
	if !s.any(func(c claim) bool { return c.want != none && s.covered[c.name] }) {
		return
	}
	wanted := ex
	if r.shares && slices.Contains(s.delegations[:], ex) && !s.any(func(c claim) bool { return s.covered[c.name] && (c.want == nl || c.want == ex || c.try) }) {
		wanted = pr
	}
	for n, m := range s.delegations {
		if m != none && s.recalled[n] < wanted {
			s.recalled[n] = wanted
			r.nodes[n].replies.push(message{kind: recall, mode: wanted})
		}
	}
}

// grantQueue serves the conversions of a resource, and then its new requests, each in order.
func (r *run) grantQueue(name uint8) {
	s, isBehind := &r.servers, false
	for _, converts := range [...]bool{true, false} {
		for _, id := range s.waiting {
			if id == 0 {
				break
			}
			n, i := (id-1)/numbers, (id-1)%numbers
			c := &s.locks[n][i]
			if c.name != name || (c.held != none) != converts {
				continue
			}
			isBlocked := isBehind || isOpposed(&s.locks, n, i)
			switch {
			case !r.needsReports(c) && !isBlocked:
				c.held = c.want
				r.answer(n, message{kind: granted, number: i, name: name, value: s.values[name]})
			case c.try && (!s.covered[name] || r.fault == refuseCoveredTry):
				r.checkRefusal(n, i)
				r.answer(n, message{kind: refused, number: i})
			default:
				isBehind = true
			}
		}
	}
}

func (r *run) answer(n uint8, m message) {
	if !r.servers.locks[n][m.number].former {
		r.nodes[n].replies.push(m)
	}
	r.servers.withdraw(n, m.number)
}

// isOpposed reports whether another lock holds a mode that conflicts with a request.
func isOpposed(locks *[nodes][numbers]claim, n, i uint8) bool {
	c := &locks[n][i]
	for o := range locks {
		for j := range locks[o] {
			if other := &locks[o][j]; other != c && other.name == c.name && conflict(other.held, c.want) {
				return true
			}
		}
	}
	return false
}

// disconnect ends the stream of a node. Its locks stay, and so do its requests unless it has failed.
func (r *run) disconnect(n uint8) {
	r.nodes[n].requests, r.nodes[n].replies = queue{}, queue{}
	if r.servers.delegations[n] != none {
		r.servers.recalled[n] = ex
	}
	for i := range uint8(numbers) {
		c := &r.servers.locks[n][i]
		if c.former = c.want != none; !r.isAlive(n) {
			r.servers.withdraw(n, i)
		}
	}
	r.settle()
}

// release ends the locks and the delegation of the failed node.
func (r *run) release() {
	s := &r.servers
	for i := range s.locks[0] {
		r.lower(&s.locks[0][i], message{})
	}
	if s.delegations[0] == ex && r.fault != noInvalidation && !s.anyReport[0] {
		for name, is := range s.covered {
			if is {
				s.values[name] = invalid
			}
		}
	}
	r.endDelegation(0)
	r.released, r.inherited = true, r.written
	r.settle()
}
