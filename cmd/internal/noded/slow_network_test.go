package noded

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// The first job of a machine does not wait for its lock, and is not cancelled.
func TestImpairedNetwork_JobRuns(t *testing.T) {
	for name, impair := range map[string]func(*gulmtest.Cluster){
		"slow node":          func(c *gulmtest.Cluster) { c.Net.SetRoundTrip(time.Second, "n1") },
		"slow master":        func(c *gulmtest.Cluster) { c.Net.SetRoundTrip(time.Second, c.Master()) },
		"all slow":           func(c *gulmtest.Cluster) { c.Net.SetRoundTrip(time.Second) },
		"no new connections": func(c *gulmtest.Cluster) { c.Net.BlockNewConnections("n1") },
		"MTU":                func(c *gulmtest.Cluster) { c.Net.DropLargePackets("n1") },
	} {
		t.Run(name, func(t *testing.T) {
			inKeeping(t, gulmtest.ClusterOptions{Servers: 3}, func(k *keeping) {
				impair(k.cluster)
				m := k.machine("n1")
				var cfg client.Config
				m.asProgram(m.start(), "job", client.ReleaseLocks, 0)(&cfg)
				err := client.RunLocked(k.t.Context(), "job", func(ctx context.Context) error {
					time.Sleep(k.cluster.Config.Expiry())
					return context.Cause(ctx)
				}, client.WithConfig(cfg), client.WithWait(0))
				if err != nil {
					k.t.Error(err)
				}
			})
		})
	}
}
