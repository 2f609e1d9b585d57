//go:build e2e

package noded

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// The login of a job carries its request. After an outage that Dial has waited out, the job cannot tell how old that grant is.
func TestRunLocked_AsksAgainAfterALoginThatOutlastsTheLease(t *testing.T) {
	const lease = 30 * time.Second
	for outage, wantGrants := range map[time.Duration]uint64{lease / 2: 1, 2 * lease: 2} {
		inKeeping(t, gulmtest.ClusterOptions{}, func(k *keeping) {
			m := k.machine("n1")
			var cfg client.Config
			m.asProgram(m.start(), "job", client.ReleaseLocks, 0)(&cfg)
			k.cluster.KillServer("lk1")
			time.AfterFunc(outage, k.cluster.StartAll)

			var token uint64 // in a new cluster it counts the grants
			err := client.RunLocked(k.t.Context(), "job", func(ctx context.Context) error {
				token = client.LockFrom(ctx).Token()
				return nil
			}, client.WithConfig(cfg), client.WithLockspace("leased", client.JoinOptions{Policy: client.PolicyLease, Lease: lease}))
			if err != nil || token != wantGrants {
				k.t.Errorf("after an outage of %v the job has run with grant %d, want %d: %v", outage, token, wantGrants, err)
			}
		})
	}
}
