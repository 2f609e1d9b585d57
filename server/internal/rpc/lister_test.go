package rpc

import (
	"testing"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestLister_ManyHoldersFitIntoMessages: no message of a list is larger than what gRPC clients accept by default, unless a
// single resource is.
func TestLister_ManyHoldersFitIntoMessages(t *testing.T) {
	const clientDefault = 4 << 20
	withHolders := func(n int) *gulmv1.Resource {
		r := &gulmv1.Resource{}
		l := &gulmv1.Lock{Node: "a-node-of-the-cluster", Session: 1 << 20, Lock: 1 << 20, Token: 1 << 40}
		for range n {
			r.Locks = append(r.Locks, l)
		}
		return r
	}
	listed, oversized := 0, 0
	w := &lockLister{send: func(m *gulmv1.LocksReply) error {
		listed += len(m.GetResources())
		if size := proto.Size(m); size > clientDefault {
			if oversized++; len(m.GetResources()) > 1 || size > maxSendMessage {
				t.Errorf("a message has %d resources and %d bytes", len(m.GetResources()), size)
			}
		}
		return nil
	}}
	for i := range resourcesPerMessage + 10 {
		if w.addResource(withHolders(600)); i == resourcesPerMessage {
			w.addResource(withHolders(120_000))
		}
	}
	w.flush(true)
	if listed != resourcesPerMessage+11 || oversized != 1 {
		t.Errorf("%d resources are listed, and %d messages are too large for a default client", listed, oversized)
	}
}
