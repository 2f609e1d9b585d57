//go:build e2e

package rangestate_test

import (
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
)

var (
	oneName   = []uint8{0}
	oneInode  = []uint8{0, 0}
	twoInodes = []uint8{0, 1}
	allNames  = []uint8{0, 0, 1}
	allModes  = []mode{nl, pr, ex}
	nlAndEX   = []mode{nl, ex}
	onlyEX    = []mode{ex}
	twiceA    = [nodes]uint8{2, 0}
	onlyA     = [nodes]uint8{1, 0}
	oldB      = [nodes]bool{false, true}
)

func searchAll(t *testing.T, all map[string]bounds) {
	for name, b := range all {
		t.Run(name, func(t *testing.T) {
			states, broken, trace := search(b)
			if broken != "" {
				t.Fatalf("%s:\n%s", broken, trace)
			}
			t.Logf("%d states", states)
		})
	}
}

// The prefixes leave node 0 with an exclusive delegation. With twoLocal it has written the value block of name 1.
var (
	roundTrip = []step{{action: serve}, {action: receive}}
	twoLocal  = slices.Concat([]step{{mode: ex}}, roundTrip, []step{{number: 1, name: 1, mode: ex}, {action: giveUp, number: 1, name: 1, mode: nl}})
	// excludedNL: the servers have its lock 0 on name 0.
	excludedNL = slices.Concat([]step{{mode: nl}}, roundTrip, []step{{action: evict}}, roundTrip, roundTrip,
		[]step{{number: 1, name: 1, mode: ex}}, roundTrip, []step{{action: giveUp, number: 1, name: 1}})
)

func TestSearch(t *testing.T) {
	searchAll(t, map[string]bounds{
		"tries":       {inodes: oneName, modes: allModes, calls: 3, tries: true},
		"failure":     {inodes: oneName, modes: nlAndEX, calls: 3, failure: true},
		"restart":     {inodes: oneName, modes: nlAndEX, calls: 3, restarts: onlyA},
		"three names": {inodes: allNames, modes: allModes, calls: 2, restarts: onlyA},
		"two local":   {inodes: twoInodes, modes: onlyEX, calls: 1, restarts: twiceA, failure: true, prefix: twoLocal},
		"excluded":    {inodes: twoInodes, modes: onlyEX, calls: 3, restarts: onlyA, old: oldB, prefix: excludedNL},
	})
}

func TestSearch_large(t *testing.T) {
	proctest.Long(t)
	searchAll(t, map[string]bounds{
		"one name":     {inodes: oneName, modes: allModes, calls: 4},
		"three names":  {inodes: allNames, modes: allModes, calls: 3},
		"failure":      {inodes: oneName, modes: allModes, calls: 3, failure: true},
		"restart":      {inodes: oneName, modes: allModes, calls: 3, restarts: onlyA},
		"two restarts": {inodes: oneName, modes: nlAndEX, calls: 3, restarts: twiceA},
		"older daemon": {inodes: oneInode, modes: nlAndEX, calls: 3, restarts: onlyA, old: oldB},
		"all together": {inodes: oneName, modes: allModes, calls: 2, tries: true, restarts: [nodes]uint8{1, 1}, failure: true},
	})
}

func TestSearch_finds(t *testing.T) {
	for name, c := range map[string]struct {
		bounds
		want string
	}{
		"grant after a recall":   {bounds{fault: grantAfterRecall, inodes: oneName, modes: onlyEX, calls: 4}, twoHolders},
		"release before stop":    {bounds{fault: releaseBeforeStop, inodes: oneName, modes: onlyEX, calls: 2, failure: true}, grantedEarly},
		"release before fence":   {bounds{fault: releaseBeforeFence, inodes: oneName, modes: onlyEX, calls: 2, failure: true}, grantedEarly},
		"unlock before reports":  {bounds{fault: unlockBeforeReports, inodes: oneName, modes: onlyEX, calls: 2}, twoHolders},
		"unlock before all told": {bounds{fault: unlockBeforeTold, inodes: oneName, modes: onlyEX, calls: 2, restarts: onlyA}, twoHolders},
		"no invalidation":        {bounds{fault: noInvalidation, inodes: oneName, modes: nlAndEX, calls: 3, failure: true}, wrongValue},
		"local lock on a busy number": {
			bounds{fault: localOnBusyNumber, inodes: twoInodes, modes: onlyEX, calls: 3, restarts: onlyA, old: oldB, prefix: excludedNL}, twoHolders,
		},
		"try refused at once": {bounds{fault: refuseCoveredTry, inodes: oneName, modes: allModes, calls: 2, tries: true}, needlessNo},
		"recall not repeated": {bounds{fault: noSecondRecall, inodes: oneName, modes: allModes, calls: 2, restarts: onlyA}, stuck},
		"one report keeps all values": {
			bounds{fault: anyReportKeepsValues, inodes: twoInodes, modes: onlyEX, calls: 1, failure: true, prefix: twoLocal}, wrongValue,
		},
		"lost report repeated as valid":     {bounds{fault: blankIfInFile, inodes: oneName, modes: nlAndEX, calls: 3, restarts: onlyA}, wrongValue},
		"older daemon after a lost report":  {bounds{fault: olderSuccessor, inodes: oneName, modes: onlyEX, calls: 2, restarts: onlyA}, twoHolders},
		"waiting request counted as a lock": {bounds{fault: waiterKeepsValue, inodes: oneName, modes: onlyEX, calls: 3}, wrongValue},
	} {
		t.Run(name, func(t *testing.T) {
			states, broken, trace := search(c.bounds)
			if broken != c.want {
				t.Errorf("found %q, want %q", broken, c.want)
			}
			t.Logf("after %d states:\n%s", states, trace)
		})
	}
}
