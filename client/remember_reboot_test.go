package client

import (
	"slices"
	"sync"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

type testMemory struct {
	mu        sync.Mutex
	id        string
	addresses []string
}

func (m *testMemory) Recall() (string, []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id, m.addresses
}

func (m *testMemory) Remember(id string, addresses []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id, m.addresses = id, addresses
}

func TestReboot_RememberedServersOfTheSameCluster(t *testing.T) {
	for name, x := range map[string]struct {
		configured, remembered string // the cluster IDs in their answers
		logsIn                 bool
	}{
		"moved":                         {"down", "old", true},
		"empty disk at the old address": {"", "old", true},
		"restored there":                {"down", "new", false},
		"restored at the configured":    {"new", "old", false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *fakeCluster) {
				configured, master := c.addr(0), c.addr(1)
				if c.elect(master); x.configured == "down" {
					c.stop(configured)
				}
				c.with(func(f *faults) {
					f.locate = func(addr string) *gulmv1.LocateReply {
						if addr == configured {
							return &gulmv1.LocateReply{Cluster: fakeClusterName, ClusterId: x.configured}
						}
						return &gulmv1.LocateReply{
							Cluster: fakeClusterName, ClusterId: x.remembered, Role: gulmv1.ServerRole_SERVER_ROLE_MASTER, Master: &gulmv1.ServerAddress{Address: master},
							Level: transport.OldestLevel,
						}
					}
				})
				m := &testMemory{id: "old", addresses: []string{master}}
				n, err := Dial(transport.WithMemory(shortly(t, 30*time.Second), m), daemonConfig(t, c))
				if err == nil {
					defer n.Close()
				}
				if id, addresses := m.Recall(); (err == nil) != x.logsIn || id != "old" || !slices.Contains(addresses, master) {
					t.Errorf("login: %v; remembers %v of %q", err, addresses, id)
				}
			})
		})
	}
}
