//go:build e2e

package transport

import (
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestRepairTexts: a message with texts of any bytes can be sent afterwards, at every depth, and
// fields of bytes stay as they are.
func TestRepairTexts(t *testing.T) {
	const odd = "caf\xe9"
	m := &gulmv1.StatusReply{
		Cluster: odd, WaitingFor: []string{"fine", odd}, Breaker: &gulmv1.Breaker{Reason: odd}, Counters: map[string]uint64{"a": 1},
		Nodes: []*gulmv1.Node{{Leases: []*gulmv1.Lease{{Lockspace: odd}}, Fence: &gulmv1.Fence{Attempts: []*gulmv1.FenceAttempt{{Output: odd}}}}},
	}
	if _, err := proto.Marshal(m); err == nil {
		t.Fatal("protobuf sends any bytes: nothing to repair")
	}
	RepairTexts(m)
	if _, err := proto.Marshal(m); err != nil {
		t.Fatal(err)
	}
	if got := m.GetWaitingFor(); got[0] != "fine" || got[1] != "caf\uFFFD" || !utf8.ValidString(got[1]) {
		t.Errorf("texts are %q", got)
	}

	r := &gulmv1.Resource{Name: []byte(odd)}
	RepairTexts(r)
	if string(r.GetName()) != odd {
		t.Errorf("bytes became %q", r.GetName())
	}
}
