//go:build e2e

package rangestate_test

import (
	"slices"
	"testing"

	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/cmd/proctest"
)

// This file has the rules for large caches. A deferred release is sent at any time. A recall gets room at any time, and its holder goes on
// granting until then.

func (r *run) cacheSteps(all []step, n uint8, mayCall bool) []step {
	d := &r.nodes[n].daemon
	for i, m := range d.deferred {
		if m.kind != 0 {
			all = append(all, step{action: drain, node: n, number: uint8(i)})
		}
	}
	if d.state.IsDelayed() {
		all = append(all, step{action: admit, node: n})
	}
	if d.state.AwaitsRoom() && mayCall {
		all = append(all, step{action: poll, node: n})
	}
	return all
}

func (r *run) sendRelease(n, i uint8) {
	o := &r.nodes[n]
	o.requests.push(o.daemon.deferred[i])
	o.daemon.deferred[i], o.daemon.changed[i] = message{}, o.daemon.state.Phase() == rangestate.Offering
}

// sendReleasesFor sends those with the number or the name of a request.
func (r *run) sendReleasesFor(n, i uint8) {
	for _, m := range r.nodes[n].daemon.deferred {
		if m.kind != 0 && (m.number == i || m.name == r.nodes[n].kernel[i].name) && r.fault != requestPassesRelease {
			r.sendRelease(n, m.number)
		}
	}
}

// refuseRoom ends a recall for which no request waits any more.
func (r *run) refuseRoom(n uint8) {
	if s := &r.servers; !s.any(func(c claim) bool { return c.want != none && s.covered[c.name] }) {
		if r.fault != recallStaysSent {
			s.recalled[n] = none
		}
		r.nodes[n].replies.push(message{kind: recallEnded})
	}
}

// excludedPR: node 0 has an exclusive delegation, and the servers have its lock 0 on name 0.
var excludedPR = slices.Concat([]step{{mode: pr}}, excludedNL[1:])

func TestSearch_caches(t *testing.T) {
	calls := proctest.Size[uint8](2, 3)
	searchAll(t, map[string]bounds{
		"deferred": {shares: true, defers: true, inodes: twoInodes, modes: allModes, calls: calls, restarts: onlyA, prefix: excludedPR},
		"admitted": {shares: true, admits: true, inodes: oneName, modes: prAndEX, calls: calls + 1},
		"ended":    {shares: true, admits: true, inodes: oneName, modes: onlyEX, calls: 3, restarts: [nodes]uint8{calls - 2, 1}},
	})
}

func TestSearch_findsCacheFaults(t *testing.T) {
	for want, b := range map[string]bounds{
		twoHolders: {fault: requestPassesRelease, defers: true, inodes: twoInodes, modes: nlAndEX, calls: 3, old: oldB, prefix: excludedPR},
		stuck:      {fault: recallStaysSent, admits: true, inodes: oneName, modes: []mode{nl}, calls: 2, restarts: [nodes]uint8{0, 1}, prefix: twoLocal[:3]},
	} {
		if _, broken, trace := search(b); broken != want {
			t.Errorf("found %q, want %q:\n%s", broken, want, trace)
		}
	}
}
