package noded

import (
	"bytes"
	"fmt"
	"regexp"

	"lock_gulmd/ccs"
)

var lowLimit = regexp.MustCompile(`max_(locks|resources|lockspaces|sessions) = \d+ `)

// lowerLimit sets a limit of cluster.ccs that the applications reach. It stays until the status has told the operator to raise it.
func (w *room) lowerLimit(s step) *defect {
	line := fmt.Sprintf("%s = %d ", oneOf(s.rnd, "max_locks", "max_resources", "max_lockspaces", "max_sessions"), oneOf(s.rnd, 2, 4, 8))
	w.operator.hasLimited.Store(true)
	w.operator.limits.Add(1)
	w.configure(func(files ccs.Source) (ccs.Source, error) { // it may take effect after an error
		files.Cluster = bytes.Replace(lowLimit.ReplaceAll(files.Cluster, nil), []byte("fence_start_delay"), []byte(line+"fence_start_delay"), 1)
		return files, nil
	})
	return &defect{at: w.servers, undo: func() { w.operator.limits.Add(-1) }}
}

// raiseLimit is not for the time in which the operator wants the low limit.
func (w *room) raiseLimit(string) {
	if w.operator.limits.Load() > 0 {
		return
	}
	w.hit("limit raised")
	w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = lowLimit.ReplaceAll(files.Cluster, nil)
		return files, nil
	})
}
