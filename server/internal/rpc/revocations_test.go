package rpc

import (
	"context"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestAuthorize_WaitsForMissedRevocations(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		asked := make(chan struct{})
		r.cfg.Revocations = &Revocations{Asked: asked}
		passes := func(method string) bool {
			ctx, cancel := context.WithTimeout(r.connected(r.issue("server/lk1")), time.Second)
			defer cancel()
			_, err := r.authorize(ctx, method)
			return err == nil
		}
		for method, want := range map[string]bool{
			gulmv1.CoreService_Locate_FullMethodName:           false,
			gulmv1.PeerService_ShareRevocations_FullMethodName: true,
			healthpb.Health_Check_FullMethodName:               true,
		} {
			if passes(method) != want {
				t.Errorf("%s passes before the exchange: %v", method, !want)
			}
		}
		if close(asked); !passes(gulmv1.CoreService_Locate_FullMethodName) {
			t.Error("a call waits after the exchange")
		}
	})
}

func TestShareRevocations_NeedsCertificates(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		ctx, offered, own := r.as("server/lk1"), &gulmv1.Revocations{Server: "lk1"}, &gulmv1.Revocations{}
		_, err := r.ShareRevocations(ctx, offered)
		r.wantErr("without lists", err, gulmerr.ErrInvalid)
		r.cfg.Revocations = &Revocations{Share: func(*gulmv1.Revocations) *gulmv1.Revocations { return own }}
		if answer, err := r.ShareRevocations(ctx, offered); err != nil || answer != own {
			t.Errorf("%v, %v", answer, err)
		}
	})
}
