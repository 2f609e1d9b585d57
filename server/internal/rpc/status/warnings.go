package status

import (
	"maps"
	"slices"
	"strings"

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
		out = append(out, diagnosis.Fact{Cause: diagnosis.MoreWarnings, Count: uint64(more)}.String())
	}
	return out
}

// defectKinds are the problems for the defects that a stored configuration may have.
var defectKinds = map[ccs.Defect]diagnosis.Kind{
	ccs.SharedOutlet: diagnosis.KindSharedOutlet, ccs.PretendingAgent: diagnosis.KindFencePretends, ccs.NoReboot: diagnosis.KindFenceNoReboot,
}

// otherWarnings returns the configuration warnings that defects does not report.
func (m *Model) otherWarnings() []string {
	if m.cfg.Warnings == nil {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(m.cfg.Warnings()), func(w ccs.Fault) bool { return defectKinds[w.Defect()] != "" })
	return WarningsToWire(others, maxWarnings)
}

// defects reports the first few defects of each kind: all nodes usually have the same ones.
func (m *Model) defects() (out []*gulmv1.Wait) {
	const maxNamed = 5
	texts := map[diagnosis.Kind][]string{}
	for _, w := range m.cfg.Cluster().Defects(m.cfg.Master) {
		if kind, ok := defectKinds[w.Defect()]; ok {
			texts[kind] = append(texts[kind], strings.ReplaceAll(w.Text, `"`, "")) // other records quote no names
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(texts)) {
		for _, text := range texts[kind][:min(len(texts[kind]), maxNamed)] {
			out = append(out, diagnosis.Fact{Kind: kind, Report: text}.Wait())
		}
		if more := len(texts[kind]) - maxNamed; more > 0 {
			out = append(out, diagnosis.Fact{Kind: kind, Cause: diagnosis.MoreWarnings, Count: uint64(more)}.Wait())
		}
	}
	return out
}
