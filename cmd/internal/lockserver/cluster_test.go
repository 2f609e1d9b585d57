package lockserver

import (
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// farm is a cluster of real lock servers, which TestMain provides.
type farm struct {
	*testbed.Cluster
	ca *testbed.CA // nil without TLS
}

// quickElections are the ServerArgs of a test that needs raft's default timers. With them a stall of the host may change the master.
var quickElections = []string{}

// newFarm configures the cluster "farm" with the nodes fs01 and fs02. The test runs in parallel with others.
func newFarm(t *testing.T, cfg localcluster.Config) *farm {
	t.Helper()
	t.Parallel()
	return newSerialFarm(t, cfg)
}

func newSerialFarm(t *testing.T, cfg localcluster.Config) *farm {
	t.Helper()
	cfg.Name, cfg.Nodes = "farm", append([]string{"fs01", "fs02"}, cfg.Nodes...)
	if cfg.ServerArgs == nil && !proctest.Full() {
		cfg.ServerArgs = []string{"--leader-lease=10s"} // the master outlasts a stall, to which standbys adapt by themselves
	}
	f := &farm{Cluster: testbed.NewCluster(t, cfg)}
	if cfg.TLS {
		f.ca = testbed.CAOf(t, f.CA)
	}
	return f
}

// settingsOf returns the settings of a server with these certificate files.
func settingsOf(f identity.Files) *Settings {
	return &Settings{TLSCert: f.Cert, TLSKey: f.Key, TLSCA: f.CA}
}
