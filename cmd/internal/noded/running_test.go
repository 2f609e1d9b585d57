//go:build e2e

package noded

import (
	"log/slog"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestCallDuring_RefutesAFenceThatHasMissedTheMachine(t *testing.T) {
	t.Parallel()
	c := testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"calling", "silent"}, Settings: steadyExpiry + ` fence_servers = "no"`,
		Devices: `switch { agent = "fence_site" proves = "power" verify = "no" }`, Scripts: map[string]string{"fence_site": "#!/bin/sh\ncat >/dev/null\n"},
	})
	c.StartServers()
	expire := func(name string) *forwarder {
		f := newForwarder(1, slog.New(slog.DiscardHandler))
		t.Cleanup(f.calls.Close)
		f.node = c.Login(name)
		_, err := f.node.Join(t.Context(), "fs", client.JoinOptions{})
		c.Must(err)
		_, err = c.Admin("lk1").ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: name, Reason: "test"})
		c.Must(err)
		return f
	}
	expire("calling").callDuring(func() {
		_, err := c.WaitStatus(t.Context(), "the failure of the method", func(s *gulmv1.StatusReply) bool {
			return strings.Contains(s.String(), "node calling kept running")
		})
		c.Must(err)
	})
	expire("silent")
	c.WaitFenced("lk1", "silent")
}
