//go:build e2e

package rangestate_test

import (
	"slices"
	"testing"

	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/cmd/proctest"
)

// This file has the rules of level 3: readers share a delegation, and inodes return to one.

// inodesWith returns a bit for each inode that has such a lock at the servers.
func (r *run) inodesWith(is func(n int, c claim) bool) (bits uint8) {
	for n, locks := range r.servers.locks {
		for _, c := range locks {
			if c.exists() && is(n, c) {
				bits |= 1 << r.inodes[c.name]
			}
		}
	}
	return bits
}

func (r *run) setCovered(inodes uint8, is bool) {
	for name, inode := range r.inodes {
		if inodes&(1<<inode) != 0 && r.servers.exists(uint8(name)) {
			r.servers.covered[name] = is
		}
	}
}

// isWritten reports whether a reader has to know of a lock.
func (r *run) isWritten(_ int, c claim) bool {
	return c.want != none || c.held == ex && r.fault != coverWriter || r.servers.values[c.name] != blank && r.fault != coverValue
}

// contested returns the covered inodes on which a delegation in a mode must grant nothing.
func (r *run) contested(m mode) uint8 {
	return r.inodesWith(func(n int, c claim) bool {
		return r.servers.covered[c.name] && (m == ex || !r.shares || r.isWritten(n, c))
	})
}

func (r *run) needsReports(c *claim) bool {
	isShared := r.shares && (!slices.Contains(r.servers.delegations[:], ex) || r.fault == readUnderExclusive)
	return r.servers.covered[c.name] && (!isShared || c.want == ex && r.fault != serversWriteUnderShared)
}

// changeRoles follows the grant of a delegation. It returns a bit for each lock that is offered.
func (r *run) changeRoles(n uint8, m message, before mode) (offer uint8) {
	s := &r.servers
	if m.kind == settle {
		r.setCovered(r.inodesWith(func(_ int, c claim) bool { return c.held != none || r.fault == excludeAwaited }), false)
	}
	if m.mode == pr && s.delegations[1-n] == none && (before == none || m.kind == settle) {
		r.setCovered(^r.inodesWith(r.isWritten), true)
	}
	if m.kind != takeBack {
		return 0
	}
	own := s.locks[n]
	isTwice := own[0].exists() && own[1].exists() && own[0].name == own[1].name
	private := ^r.inodesWith(func(of int, c claim) bool { return of != int(n) && r.fault != offerShared || c.want != none || isTwice })
	r.setCovered(private, true)
	for i, c := range own {
		if c.exists() && s.covered[c.name] {
			offer |= 1 << i
		}
	}
	return offer
}

// share ends the wait for the kernel, which has weakened any of its locks by now.
func (r *run) share(n uint8) {
	if r.writtenLocks(n) == nil {
		r.drive(n, rangestate.YieldedAll)
	} else {
		r.drive(n, rangestate.YieldedSome)
	}
}

// writtenLocks returns the numbers of the local locks that are reported for readers.
func (r *run) writtenLocks(n uint8) (locks []uint8) {
	o, written := &r.nodes[n], uint8(0)
	d := &o.daemon
	needsReport := func(i int) bool {
		return d.places[i] == local && (o.kernel[i].held == ex && r.fault != keepWriter || d.values[i] != blank && r.fault != keepValue)
	}
	for i, k := range o.kernel {
		if needsReport(i) {
			written |= 1 << r.inodes[k.name]
		}
	}
	for i, k := range o.kernel {
		if needsReport(i) || d.places[i] == local && written&(1<<r.inodes[k.name]) != 0 && r.fault != keepSibling {
			locks = append(locks, uint8(i))
		}
	}
	return locks
}

// takeOffer unlocks the locks of the offered inodes, unless one of an inode has changed since the request.
func (r *run) takeOffer(n uint8, m message) {
	o, changed := &r.nodes[n], uint8(0)
	d := &o.daemon
	for i := range numbers {
		if m.offer&(1<<i) != 0 && (d.changed[i] || d.deferred[i].kind != 0) && r.fault != takeChanged {
			changed |= 1 << r.inodes[m.names[i]]
		}
	}
	for i := range uint8(numbers) {
		if m.offer&(1<<i) != 0 && changed&(1<<r.inodes[m.names[i]]) == 0 && d.places[i] == atServers {
			d.places[i], d.values[i] = comingBack, m.values[i]
			o.requests.push(message{kind: drop, number: i})
		}
	}
}

var (
	prAndEX = []mode{pr, ex}
	// writerAndReader: node 0 has name 0 in EX and name 1 in PR, both local.
	writerAndReader = slices.Concat([]step{{mode: ex}}, roundTrip, []step{{number: 1, name: 1, mode: pr}})
	// excludedEX: node 0 has an exclusive delegation, and the servers have its lock 0 on name 0.
	excludedEX = slices.Concat([]step{{mode: ex}}, excludedNL[1:])
	// excludedValue: that lock has written the value block, and is in PR.
	excludedValue = slices.Concat(excludedEX, []step{{action: giveUp, mode: pr}, {action: serve}})
	// offeredValue: it is in EX again, and the servers have offered it.
	offeredValue = slices.Concat(excludedValue, []step{{mode: ex}}, roundTrip, []step{{action: reclaim}, {action: serve}})
)

func TestSearch_sharing(t *testing.T) {
	searchAll(t, map[string]bounds{
		"offered":   {shares: true, inodes: twoInodes, modes: prAndEX, calls: 3, prefix: offeredValue},
		"tries":     {shares: true, inodes: oneName, modes: prAndEX, calls: 3, tries: true},
		"siblings":  {shares: true, inodes: oneInode, modes: prAndEX, calls: 2, prefix: writerAndReader},
		"restart":   {shares: true, inodes: twoInodes, modes: prAndEX, calls: 1, restarts: twiceA, failure: true, prefix: writerAndReader},
		"take back": {shares: true, inodes: twoInodes, modes: prAndEX, calls: 2, restarts: onlyA, prefix: excludedEX},
	})
}

func TestSearch_sharingLarge(t *testing.T) {
	proctest.Long(t)
	searchAll(t, map[string]bounds{
		"one name":    {shares: true, inodes: oneName, modes: allModes, calls: 4},
		"three names": {shares: true, inodes: allNames, modes: allModes, calls: 3},
		"restart":     {shares: true, inodes: oneName, modes: allModes, calls: 3, restarts: onlyA},
		"siblings":    {shares: true, inodes: oneInode, modes: prAndEX, calls: 2, restarts: onlyA, failure: true, prefix: writerAndReader},
		"take back":   {shares: true, inodes: twoInodes, modes: prAndEX, calls: 3, restarts: onlyA, prefix: excludedEX},
		"failure":     {shares: true, inodes: twoInodes, modes: prAndEX, calls: 3, failure: true, prefix: excludedEX},
	})
}

func TestSearch_findsSharingFaults(t *testing.T) {
	for name, c := range map[string]struct {
		bounds
		want string
	}{
		"daemon grants a write under a shared delegation": {bounds{fault: writeUnderShared, inodes: oneName, calls: 3}, twoHolders},
		"servers grant a write under a shared delegation": {bounds{fault: serversWriteUnderShared, inodes: oneName, calls: 2}, twoHolders},
		"read under an exclusive delegation":              {bounds{fault: readUnderExclusive, inodes: oneName, calls: 2}, twoHolders},

		"write during the conversion": {bounds{fault: grantDuringChange, inodes: twoInodes, calls: 2, prefix: writerAndReader}, twoHolders},
		"writer stays local":          {bounds{fault: keepWriter, inodes: oneName, calls: 2}, twoHolders},
		"value stays local":           {bounds{fault: keepValue, inodes: twoInodes, calls: 1, prefix: twoLocal}, wrongValue},
		"sibling stays local":         {bounds{fault: keepSibling, inodes: oneInode, calls: 2, prefix: writerAndReader}, twoHolders},
		"awaited inode excluded":      {bounds{fault: excludeAwaited, inodes: twoInodes, calls: 2, prefix: writerAndReader}, twoHolders},
		"change not noted":            {bounds{fault: changeNotNoted, inodes: oneName, calls: 2, restarts: onlyA}, twoHolders},
		"writer covered":              {bounds{fault: coverWriter, inodes: oneName, calls: 3}, twoHolders},
		"value covered":               {bounds{fault: coverValue, inodes: twoInodes, calls: 2, prefix: excludedValue}, wrongValue},
		"shared inode offered":        {bounds{fault: offerShared, inodes: twoInodes, calls: 3, prefix: excludedValue}, twoHolders},
		"waiter keeps a taken value":  {bounds{fault: keepTakenValue, inodes: twoInodes, calls: 3, prefix: offeredValue}, wrongValue},
		"changed lock taken back":     {bounds{fault: takeChanged, inodes: twoInodes, calls: 3, prefix: excludedEX}, wrongValue},
	} {
		t.Run(name, func(t *testing.T) {
			c.shares, c.modes = true, prAndEX
			if _, broken, trace := search(c.bounds); broken != c.want {
				t.Errorf("found %q, want %q:\n%s", broken, c.want, trace)
			}
		})
	}
}
