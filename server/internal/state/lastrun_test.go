package state

import (
	"fmt"
	"testing"
)

func TestLastRuns_ALoopDisplacesOnlyItsOwnShare(t *testing.T) {
	var runs lastRuns
	put := func(share runShare, lock string) JobName {
		name := JobName{"jobs", lock}
		runs.put(LastRun{JobName: name, runShare: share})
		return name
	}
	has := func(name JobName) bool {
		_, known := runs.get(name)
		return known
	}
	cron, other, first := put(runShare{"root", true}, "backup"), put(runShare{"bob", false}, "mail"), put(runShare{"root", false}, "first")
	for user := range 2 * MaxLastRuns / MaxLastRunShare {
		for i := range MaxLastRunShare + 1 {
			put(runShare{"root", false}, fmt.Sprint("item ", user, " ", i))
			put(runShare{fmt.Sprint(user), true}, fmt.Sprint(user, " ", i))
		}
	}
	if !has(cron) || !has(other) || has(first) || len(runs.shareOf) != MaxLastRuns {
		t.Errorf("cron job %v, other user %v, oldest of the loop %v, %d in all", has(cron), has(other), has(first), len(runs.shareOf))
	}
	if !has(put(runShare{"bob", false}, "new")) || has(other) {
		t.Error("in a full table, a new job must replace the oldest of its share")
	}
}
