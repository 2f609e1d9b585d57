package lock

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// reading are the exported methods of a table that change no lock.
var reading = strings.Fields(`SetLevel Begin Callbacks Changed Check Clone Counters Counts Deadlocks Digest EarlyCallbacks Ended Explain Full HasPersistent Held HeldByEntry Holders FirstHeld HeldIn IsNull
	Joined Open Pressure Query Ranges DeadlocksWithin Resource ResourcesIn Sessions Settled SetLimits SetSuccessor Space SpaceOf Spaces TakeEvents TakeWaitEnds Unacknowledged Waits WaitsInLine Walk WalkBlockers
	WalkHeld WalkInWay Named WalkNamed WalkQueued WalkWaits Watch Watched
	Shown Granted UnshownIn WalkOwned Exclusive HoldingsOf FirstToken IsElected Awaited FirstRequests RequestsFor
	OpenAs CountedSessions RoomForSession LockUsage ResourceUsage SpaceUsage SessionUsage RoomForHold Overdraft EntriesBefore`)

// TestInvariants_everywhere: all other methods check the table with the build tag invariants.
func TestInvariants_everywhere(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	method := regexp.MustCompile(`(?m)^func \(t \*Table\) ([A-Z]\w*)\(.*\{\n(\tif invariants \{\n\t\tdefer t\.mustHold\(\))?`)
	checked := 0
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range method.FindAllStringSubmatch(string(source), -1) {
			if m[2] != "" {
				checked++
			} else if !slices.Contains(reading, m[1]) {
				t.Errorf("%s: %s must begin with \"if invariants { defer t.mustHold() }\" or stand in `reading` above", name, m[1])
			}
		}
	}
	if checked < 15 {
		t.Errorf("only %d methods found", checked)
	}
}
