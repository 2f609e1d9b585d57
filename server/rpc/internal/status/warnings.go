package status

import (
	"fmt"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// maxWarnings bounds the configuration warnings of a status: a mistake is often repeated for every node.
const maxWarnings = 20

// WarningsToWire returns the first limit warnings as texts, and says how many more there are.
func WarningsToWire(all []ccs.Fault, limit int) (out []string) {
	for _, w := range all[:min(len(all), limit)] {
		out = append(out, w.String())
	}
	if more := len(all) - limit; more > 0 {
		out = append(out, fmt.Sprintf("and %d more; lock_gulmd --check lists all that a directory has", more))
	}
	return out
}

// otherWarnings returns the configuration warnings that sharedOutlets and methodsWithoutReboot do not report.
func (m *Model) otherWarnings() []string {
	if m.cfg.Warnings == nil {
		return nil
	}
	shared := m.cfg.Cluster().SharedOutlets()
	others := slices.DeleteFunc(slices.Clone(m.cfg.Warnings()), func(w ccs.Fault) bool {
		return slices.Contains(shared, w) || w.IsMethodWithoutReboot()
	})
	return WarningsToWire(others, maxWarnings)
}

// sharedOutlets reports the nodes that have the same outlet.
func (m *Model) sharedOutlets() (out []*gulmv1.Wait) {
	shared := m.cfg.Cluster().SharedOutlets()
	for _, w := range shared[:min(len(shared), maxWarnings)] {
		out = append(out, diagnosis.KindSharedOutlet.Wait(w.Text, 0))
	}
	return out
}
