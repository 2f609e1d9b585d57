//go:build e2e

package noded

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestNothingOutlivesItsOwner takes callers through faults that get no machine fenced. It adds what a drawn schedule cannot have: real
// commands, KeepLocks, and a check of the descriptors of this process. The seed decides the calls, the nodes and the lengths.
func TestNothingOutlivesItsOwner(t *testing.T) {
	// A finalizer would close the descriptors that have leaked.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 << 20))
	for _, kind := range []string{"fencing", "leases"} {
		t.Run(kind, func(t *testing.T) {
			for seed := range gulmtest.Seeds(t, *schedules) {
				seed.Campaign.Expect("command started")
				for _, call := range []string{"RunLocked", "Lead", "Dial", "LockSet", "RangeLock"} {
					seed.Campaign.Expect(call, call+" failed")
				}
				l := layout{
					lockServers: oneOf(seed.Rand("shape"), 1, 3), leasesOnly: kind == "leases", lastingCallers: true, usualExpiry: true, slowBoot: true,
					lease: 15 * time.Second,
				}
				dir := proctest.MemoryDir(t)
				synctest.Test(t, func(t *testing.T) {
					w := newRoom(newSimulation(t, seed, dir, ""), l)
					w.cluster.Net.SetRoundTrip(2*ms, w.nodes...) // so that a short deadline can end a call on its way
					w.play(stepsAmongCalls(w, seed.Rand("faults")))
					for _, call := range w.cluster.Power.Calls() {
						t.Errorf("%s was fenced", call.Plan.Node)
					}
				})
				checkNoDescriptors(t, dir)
			}
		})
	}
}

// stepsAmongCalls lets each fault hit a rush of calls.
func stepsAmongCalls(w *room, rnd *rand.Rand) []step {
	outage := func(length, pause time.Duration) (steps []step) {
		for _, name := range w.servers {
			steps = append(steps, step{what: "machine off", at: name, length: length})
		}
		steps[len(steps)-1].pause = pause
		return steps
	}
	rounds := proctest.Size(1, 3)
	steps := slices.Concat(
		[]step{{what: "expiry time changed", node: "n1", choices: twiceTheExpiry, patient: true, pause: 5 * time.Second}},
		// The applications start after their node daemons, but before the lock servers.
		outage(3*time.Second+upTo(rnd, 4000), 0),
		[]step{{what: "power cycle", node: "n1"}, {what: "power cycle", node: "n2", pause: 2 * time.Second}},
		[]step{{what: "impatient calls", length: time.Duration(rounds) * 150 * time.Second, pause: 35 * time.Second}},
	)
	for range rounds {
		node, away, cut := oneOf(rnd, w.nodes...), 4*time.Second-upTo(rnd, 1000), time.Second+upTo(rnd, 2000)
		if w.leasesOnly { // the node expires, and its daemon exits
			cut += w.lease
		}
		for _, fault := range [][]step{
			{{what: "daemon restart", node: node, pause: 5 * time.Second}},
			{{what: "daemon down", node: "n1", length: away}, {what: "daemon down", node: "n2", length: away, pause: 9 * time.Second}},
			outage(ms+upTo(rnd, 4000), 20*time.Second),
			append(outage(12*time.Second+upTo(rnd, 15_000), upTo(rnd, 8000)), step{what: "daemon restart", node: node, pause: 45 * time.Second}),
			{{what: "application reset", node: node, choices: rnd.Uint64(), pause: 5 * time.Second}},
			{{what: "cut off", node: node, at: node, length: cut, pause: cut + 5*time.Second}},
		} {
			steps = slices.Concat(steps, []step{{what: "impatient calls"}}, fault)
		}
	}
	return steps
}

// twiceTheExpiry are the choices with which "expiry time changed" leaves a node daemon time to stay away.
const twiceTheExpiry = 1

func checkNoDescriptors(t *testing.T, dir string) {
	all, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range all {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, dir) {
			t.Errorf("a descriptor of %s is left", path)
		}
	}
}
