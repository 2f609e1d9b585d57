//go:build e2e

package noded

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

var (
	lowLimit   = regexp.MustCompile(`max_(locks|resources|lockspaces|sessions) = \d+ `)
	limitKinds = []diagnosis.Kind{
		diagnosis.KindMaxLocks, diagnosis.KindMaxResources, diagnosis.KindMaxLockspaces, diagnosis.KindMaxSessions,
		diagnosis.KindNodeShare, diagnosis.KindLockReserve,
	}
)

// lowerLimit sets a limit of cluster.ccs that the applications reach. It stays until the status has told the operator to raise it.
func (w *room) lowerLimit(s step) *defect {
	line := fmt.Sprintf("%s = %d ", oneOf(s.rnd, "max_locks", "max_resources", "max_lockspaces", "max_sessions"), oneOf(s.rnd, 2, 4, 8))
	w.operator.hasLimited.Store(true)
	w.configure(func(files ccs.Source) (ccs.Source, error) { // it may take effect after an error
		files.Cluster = bytes.Replace(lowLimit.ReplaceAll(files.Cluster, nil), []byte("fence_start_delay"), []byte(line+"fence_start_delay"), 1)
		return files, nil
	})
	return &defect{at: w.servers, undo: func() {}}
}

// raiseLimit does what the status says about a limit.
func (w *room) raiseLimit(status *gulmv1.StatusReply) {
	isLimit := func(x *gulmv1.Wait) bool { return slices.Contains(limitKinds, diagnosis.Kind(x.GetKind())) }
	if w.defects.include("limit lowered") || !slices.ContainsFunc(status.GetWaits(), isLimit) {
		return
	}
	w.hit("limit raised")
	w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = lowLimit.ReplaceAll(files.Cluster, nil)
		return files, nil
	})
}
