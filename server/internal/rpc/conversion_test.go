package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state/view"
)

func TestStatus_KeepsTheCodeOfACallThatWasNotCancelled(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		unavailable := grpcstatus.Error(codes.Unavailable, "the connection is closed")
		for want, err := range map[codes.Code]error{codes.Unavailable: unavailable, codes.Canceled: errors.Join(unavailable, context.Canceled)} {
			if got := grpcstatus.Code(r.status("call", err)); got != want {
				t.Errorf("%v: %v, want %v", err, got, want)
			}
		}
	})
}

func TestViews_AreSentWithTheirMembers(t *testing.T) {
	sent := viewsToWire([]view.Event{{Members: []view.Member{{Number: 1}, {Number: 2}}, Gone: []view.Member{{Number: 3}}}})[0]
	if len(sent.GetMembers()) != 2 || len(sent.GetGone()) != 1 || sent.GetGone()[0].GetNumber() != 3 {
		t.Errorf("%v", sent)
	}
}

func TestHeartbeat_ReportsTroublesAndABoundedNumberOfWaits(t *testing.T) {
	now := time.Unix(1000, 0)
	troubles := troublesFromWire([]*gulmv1.ProbeTrouble{{Probe: "disk", StopsInMs: 2000}}, now)
	if len(troubles) != 1 || troubles[0].Probe != "disk" || troubles[0].Stops.Sub(now) != 2*time.Second {
		t.Errorf("troubles %+v", troubles)
	}
	if waits := nodeWaitsFromWire(make([]*gulmv1.Wait, status.MaxNodeWaits+1), now); len(waits) != status.MaxNodeWaits {
		t.Errorf("%d waits", len(waits))
	}
}
