package diagnosis_test

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// TestNameConflict_namesBothCauses: the servers cannot tell a restarted container from a second one.
func TestNameConflict_namesBothCauses(t *testing.T) {
	for _, leaseMs := range []int64{0, 30_000} {
		answers := healthy()
		s := answers[0].Status
		s.ClusterLeaseMs, s.Waits = leaseMs, []*gulmv1.Wait{{Kind: string(diagnosis.KindNameConflict), Node: "fs03"}}
		title := headline(answers).Title
		for _, want := range []string{"fs03 has restarted", "two machines", "wait", "rename one if both run"} {
			if !strings.Contains(title, want) {
				t.Errorf("want %q in %q", want, title)
			}
		}
	}
}
