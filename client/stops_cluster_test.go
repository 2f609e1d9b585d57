//go:build e2e

package client_test

import (
	"testing"

	"lock_gulmd/server/gulmtest"
)

func TestFenceStops_DependsOnTheAgent(t *testing.T) {
	for agent, want := range map[string]bool{"fence_apc": true, "fence_brocade": false} {
		inClusterWith(t, gulmtest.ClusterOptions{Servers: 1, Agent: agent}, func(t *testing.T, c *gulmtest.Cluster) {
			if stops, err := boot(t, c, "n1").node.FenceStops(t.Context()); err != nil || stops != want {
				t.Errorf("%s: %v, %v; want %v", agent, stops, err, want)
			}
		})
	}
}
