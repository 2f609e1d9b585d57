package rpc

import (
	"context"
	"crypto/x509"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestCertificates_OfDepartedHostsAreDropped(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		_, err := r.serving.Do(t.Context(), state.Login{LoginRequest: member.LoginRequest{Node: "web", BootID: "a", LoginID: member.LoginID{1}}})
		r.must(err)
		for id, kept := range map[identity.ID]bool{
			{Role: identity.Node, Name: "n1"}: true, {Role: identity.Node, Name: "web"}: true, {Role: identity.Admin, Name: "alice"}: true,
			{Role: identity.Node, Name: "gone"}: false,
		} {
			r.certificates.note(id, &x509.Certificate{})
			r.CheckCertificates()
			if _, known := r.CertificateEnds()[id]; known != kept {
				t.Errorf("%v: known = %v", id, known)
			}
		}
		r.certificates.logsRefusal("old")
		time.Sleep(refusalLogPeriod)
		r.certificates.logsRefusal("new")
		r.certificates.logsRefusal("newer")
		if len(r.certificates.refused) != 2 {
			t.Errorf("refusals: %v", r.certificates.refused)
		}
	})
}

func TestListings_KeepOnlyNodesWithACall(t *testing.T) {
	withRig(t, func(t *testing.T, _ *rig) {
		l := &listings{all: semaphore.NewWeighted(maxNodeListings + 1)}
		var ends []func()
		for i, step := range []struct {
			node     string
			admitted bool
		}{{"n1", true}, {"n1", true}, {"n1", false}, {"n1", false}, {"n2", true}, {"n3", false}} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			end, err := l.admit(ctx, identity.ID{Role: identity.Node, Name: step.node})
			cancel()
			if (err == nil) != step.admitted {
				t.Fatalf("call %d: %v", i, err)
			}
			if err == nil {
				ends = append(ends, end)
			}
		}
		for _, end := range ends {
			end()
		}
		if len(l.byNode) != 0 {
			t.Errorf("left: %v", l.byNode)
		}
	})
}

func TestAudit_NamesTheDroppedLockspace(t *testing.T) {
	drop, other := detailsOf(&gulmv1.DropValuesRequest{Lockspace: []byte("orders")}), detailsOf(&gulmv1.PauseFencingRequest{Reason: "work"})
	if drop.reason != `lockspace "orders"` || other.reason != "work" {
		t.Errorf("%+v, %+v", drop, other)
	}
}
