package lockstate

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
	"unsafe"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/servertest"
)

// bounds limits the moves of a run. Commits, messages and timeouts have no limit.
type bounds struct{ calls, rivals, faults int8 }

// scenario is what may happen to one lock number of a client, and to the lock of a rival on the same resource.
type scenario struct {
	// holds and rivalHolds are the modes at the start, NL for no lock.
	holds, rivalHolds Mode
	// modes and flags are those of the application's calls.
	modes []Mode
	flags servertest.LockFlags
	cache bool
	rival []request
	kinds []moveKind // of faults
	bounds
}

func rivalLocks(mode Mode) request    { return request{op: servertest.StateOpLock, mode: mode} }
func rivalConverts(mode Mode) request { return request{op: servertest.StateOpConvert, mode: mode} }

var (
	rivalUnlocks = request{op: servertest.StateOpUnlock}
	rivalWrites  = request{op: servertest.StateOpUnlock, flags: servertest.LockValBlk, value: 100}
	rivalSpoils  = request{op: servertest.StateOpUnlock, flags: servertest.LockIvValBlk}
	allFaults    = []moveKind{breaks, failsOver, restarts, recalls}

	reusedNumbers = scenario{
		holds: EX, modes: []Mode{EX}, rival: []request{rivalLocks(EX), rivalUnlocks}, kinds: allFaults, bounds: bounds{3, 2, 1},
	}
	conversions = scenario{
		holds: PR, rivalHolds: PR, modes: []Mode{PR, CW}, rival: []request{rivalConverts(EX), rivalUnlocks}, kinds: []moveKind{breaks},
		bounds: bounds{3, 1, 1},
	}
	abandonedConversions = scenario{
		holds: PR, rivalHolds: PR, modes: []Mode{EX}, rival: []request{rivalLocks(PR), rivalUnlocks}, bounds: bounds{4, 2, 0},
	}
	demotions = scenario{
		holds: PR, rivalHolds: PR, modes: []Mode{EX}, flags: servertest.LockConvDeadlk, rival: []request{rivalConverts(EX), rivalUnlocks},
		kinds: allFaults, bounds: bounds{2, 2, 1},
	}
	otherModes = scenario{
		holds: CW, rivalHolds: CR, modes: []Mode{CR, EX}, flags: servertest.LockAltPR, cache: true, rival: []request{rivalConverts(CW), rivalUnlocks},
		kinds: []moveKind{failsOver}, bounds: bounds{2, 2, 1},
	}
	values = scenario{
		holds: EX, modes: []Mode{NL, PR}, flags: servertest.LockValBlk, rival: []request{rivalLocks(EX), rivalWrites, rivalSpoils},
		kinds: []moveKind{breaks}, bounds: bounds{2, 2, 1},
	}
	demotedWriters = scenario{
		holds: PW, rivalHolds: CR, modes: []Mode{EX}, flags: servertest.LockValBlk | servertest.LockConvDeadlk, rival: []request{rivalConverts(EX), rivalWrites},
		bounds: bounds{3, 2, 0},
	}
	daemonRestarts = scenario{
		holds: PR, rivalHolds: PR, modes: []Mode{EX}, rival: []request{rivalUnlocks}, kinds: []moveKind{failsOver, restarts, recalls},
		bounds: bounds{2, 1, 2},
	}
)

func TestSearch_ReusedNumbers(t *testing.T)        { search(t, &reusedNumbers) }
func TestSearch_Conversions(t *testing.T)          { search(t, &conversions) }
func TestSearch_AbandonedConversions(t *testing.T) { search(t, &abandonedConversions) }
func TestSearch_Demotions(t *testing.T)            { search(t, &demotions) }
func TestSearch_OtherModes(t *testing.T)           { search(t, &otherModes) }
func TestSearch_Values(t *testing.T)               { search(t, &values) }
func TestSearch_DemotedWriters(t *testing.T)       { search(t, &demotedWriters) }
func TestSearch_DaemonRestarts(t *testing.T)       { search(t, &daemonRestarts) }

// TestSearch_Larger raises the bounds of one scenario, with all kinds of fault, for as long as the next search is likely to fit into a gigabyte.
// The seed chooses the scenario and the order of the bounds.
func TestSearch_Larger(t *testing.T) {
	proctest.Long(t)
	const enough = 500_000
	seed := proctest.FirstSeed(t, 1)
	all := []scenario{reusedNumbers, conversions, abandonedConversions, demotions, otherModes, values, daemonRestarts, demotedWriters}
	s, rnd := all[seed%uint64(len(all))], rand.New(rand.NewPCG(seed, 0))
	s.kinds = allFaults
	for states := 0; states < enough; states = search(t, &s) {
		*[]*int8{&s.calls, &s.calls, &s.rivals, &s.faults}[rnd.IntN(4)]++
	}
}

// searcher visits every state that a scenario can reach.
type searcher struct {
	t        *testing.T
	scenario *scenario
	servers  *servers
	// visited is true for the states of the present path, and false for finished ones.
	visited map[uint64]bool
	start   world
	path    []move
	made    map[moveKind]bool
}

// search checks all runs of a scenario, and returns the number of states.
func search(t *testing.T, s *scenario) int {
	defer debug.SetGCPercent(debug.SetGCPercent(proctest.Size(400, 100))) // replays leave much garbage
	v, r := newServers()
	w := world{process: &process{scalars: scalars{confirmed: r.applied, sent: r.applied}}, replica: r}
	w.do(v, move{calls, request{op: servertest.StateOpLock, mode: s.holds, flags: s.flags & servertest.LockValBlk}})
	if s.rivalHolds != NL {
		w.do(v, move{rivals, rivalLocks(s.rivalHolds)})
	}
	for moves := w.progress(nil); len(moves) > 0; moves = w.progress(nil) {
		w.do(v, moves[0])
	}
	if w.left = s.bounds; w.process.lock.Relied() != s.holds || w.replica.rival.mode != s.rivalHolds {
		t.Fatalf("the first locks are not granted: %+v", w.replica)
	}

	x := &searcher{t: t, scenario: s, servers: v, visited: map[uint64]bool{}, start: w, made: map[moveKind]bool{}}
	x.visit(w)
	t.Logf("%+v: %d states, %d of the servers", s.bounds, len(x.visited), len(v.replicas))
	for _, kind := range []moveKind{cancels, abandons, rivals, timesOut, commitAll} {
		if !x.made[kind] {
			t.Errorf("no run has the move %q", kind)
		}
	}
	return len(x.visited)
}

func (x *searcher) visit(w world) {
	shape := w
	shape.process = nil
	key := shallowSum(shape)
	if onPath, known := x.visited[key]; onPath {
		x.fail("client and servers go round in a circle")
	} else if known {
		return
	}

	moves := w.progress(make([]move, 0, 16))
	if what := w.violation(); what != "" {
		x.fail(what)
	}
	if what := w.violationAtRest(); what != "" && len(moves) == 0 {
		x.fail(what)
	}
	if len(x.path) > 200 {
		x.fail("client and servers never come to rest")
	}
	x.visited[key] = true
	for _, m := range w.choices(x.scenario, moves) {
		next := w
		x.path, x.made[m.kind] = append(x.path, m), true
		next.do(x.servers, m)
		x.visit(next)
		x.path = x.path[:len(x.path)-1]
	}
	x.visited[key] = false
}

// fail ends the test with the moves that have led to a violation.
func (x *searcher) fail(what string) {
	var lines []string
	w := x.start
	for _, m := range x.path {
		text := string(m.kind)
		switch {
		case m.op != 0:
			text += " " + m.String()
		case m.kind == receives && w.wire != nil:
			text += " " + w.wire.message.String()
		case m.kind == receives:
			text += " " + x.servers.take(w.outbox).message.String()
		}
		w.do(x.servers, m)
		lines = append(lines, fmt.Sprintf("client %v, servers %v after: %s", servertest.LockMode(w.process.lock.Relied()), servertest.LockMode(w.replica.own.mode), text))
	}
	x.t.Fatalf("%s\n%s", what, strings.Join(lines, "\n"))
}

func TestWithhold_KeepsAnEarlierDemotion(t *testing.T) {
	for _, was := range []bool{false, true} {
		var l Lock
		l.Adopt(PR, nil)
		if l.Withhold(NL, was); l.Demoted() != was {
			t.Errorf("demoted before: %v, now: %v", was, l.Demoted())
		}
	}
}

func TestLock_Size(t *testing.T) {
	if size := unsafe.Sizeof(Lock{}); size > 32 {
		t.Errorf("a Lock has %d bytes, which moves the client's locks to the next size class", size)
	}
}
