package locks

import (
	"bytes"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// TestLease_locks: "locks" shows the lease of a lockspace, and what its retained locks wait
// for.
func TestLease_locks(t *testing.T) {
	const held = "lease of node fs01 to end, 12s left"
	r := &gulmv1.Resource{
		Lockspace: "app", Name: []byte("r"), Policy: gulmv1.Policy_POLICY_LEASE, LeaseMs: 30_000,
		Locks: []*gulmv1.Lock{{Node: "fs01", Session: 1, Lock: 2, Granted: gulmv1.Mode_MODE_EX, Retained: true, HeldFor: held}},
	}
	var out bytes.Buffer
	if err := printLocks(&out, &List{Folded: diagnosis.FoldJobs([]*gulmv1.Resource{r})}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`app "r" (policy lease of 30s: no fence)`, "retained for " + held} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, out.String())
		}
	}
	if got := policyToJSON(r); got != (policyJSON{"lease", 30_000}) {
		t.Errorf("for programs it is %+v", got)
	}
	for policy, want := range map[gulmv1.Policy]string{gulmv1.Policy_POLICY_FENCE: "", gulmv1.Policy_POLICY_MANUAL: " (policy manual)"} {
		if got := policyWords(&gulmv1.RangeFile{Policy: policy}); got != want {
			t.Errorf("policy %v is shown as %q", policy, got)
		}
	}
}
