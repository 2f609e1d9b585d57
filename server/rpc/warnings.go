package rpc

import (
	"fmt"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/master"
)

// maxWarnings bounds the configuration warnings of a status: a mistake is often repeated for every node.
const maxWarnings = 20

func warningsToWire(all []ccs.Fault, limit int) (out []string) {
	for _, w := range all[:min(len(all), limit)] {
		out = append(out, w.String())
	}
	if more := len(all) - limit; more > 0 {
		out = append(out, fmt.Sprintf("and %d more; lock_gulmd --check lists all that a directory has", more))
	}
	return out
}

// otherWarnings returns the configuration warnings that sharedOutlets and methodsWithoutReboot do not report.
func (e *Edge) otherWarnings() []string {
	if e.cfg.Warnings == nil {
		return nil
	}
	shared := e.cfg.Cluster().SharedOutlets()
	others := slices.DeleteFunc(slices.Clone(e.cfg.Warnings()), func(w ccs.Fault) bool {
		return slices.Contains(shared, w) || w.IsMethodWithoutReboot()
	})
	return warningsToWire(others, maxWarnings)
}

// sharedOutlets reports the nodes that have the same outlet.
func (e *Edge) sharedOutlets() (out []*gulmv1.Wait) {
	shared := e.cfg.Cluster().SharedOutlets()
	for _, w := range shared[:min(len(shared), maxWarnings)] {
		out = append(out, diagnosis.KindSharedOutlet.Wait(w.Text, 0))
	}
	return out
}

// rehearsalAlarm adds what no device can tell: an outlet that feeds another running node also reports on.
func (e *Edge) rehearsalAlarm(x *master.Rehearsal) string {
	if other := e.cfg.Cluster().SharesOutlet(x.NodeID.Node, x.Outlet); other != "" && x.Alarm == "" {
		return fmt.Sprintf("outlet %v is also that of node %s: correct the plug or the address", x.Outlet, other)
	}
	return x.Alarm
}
