//go:build e2e

package server_test

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// The alert for hung jobs leaves leaders out. This one has got its lock at its first attempt.
func TestJobs_ALeaderHasItsOwnLabel(t *testing.T) {
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		var option client.RunOption
		boots := make(chan *gulmtest.Boot)
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			boots <- boot
			<-ctx.Done()
		})
		node, err := (<-boots).Dial(t.Context(), func(cfg *client.Config) { option = client.WithConfig(*cfg) })
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		err = client.Lead(t.Context(), "db", func(context.Context, uint64) error {
			if got := w.jobMetrics(w.AwaitMaster(time.Minute)); got[`gulm_jobs_running{lockspace="jobs",wait="leader"}`] != 1 {
				t.Error(got)
			}
			return nil
		}, option)
		if err != nil {
			t.Error(err)
		}
	})
}
