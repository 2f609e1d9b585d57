package locks

import (
	"fmt"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// underPolicy is a resource or a file with ranges, in a lockspace with a policy.
type underPolicy interface {
	GetPolicy() gulmv1.Policy
	GetLeaseMs() uint32
}

// policyWords names the policy of a lockspace, unless it is the default one.
func policyWords(x underPolicy) string {
	switch x.GetPolicy() {
	case gulmv1.Policy_POLICY_FENCE:
		return ""
	case gulmv1.Policy_POLICY_LEASE:
		return fmt.Sprintf(" (policy lease of %v: no fence)", tool.Millis(int64(x.GetLeaseMs())))
	}
	return " (policy " + tool.Policy(x.GetPolicy()) + ")"
}

// policyJSON is the policy of the lockspace of a resource or a file. LeaseMs is the time
// of the lease under the policy lease, else 0.
type policyJSON struct {
	Policy  string `json:"policy"`
	LeaseMs uint32 `json:"lease_ms"`
}

func policyToJSON(x underPolicy) policyJSON {
	return policyJSON{tool.Policy(x.GetPolicy()), x.GetLeaseMs()}
}
