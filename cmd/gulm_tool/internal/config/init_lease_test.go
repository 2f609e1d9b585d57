package config

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
)

func TestInit_LeasesOnly(t *testing.T) {
	t.Chdir(t.TempDir())
	const line = "farm a 192.0.2.1 b 192.0.2.2 c 192.0.2.3 "
	for more, want := range map[string]string{
		"": "give --leases-only",
		"--leases-only --fence m --device m agent=fence_manual": "fences no machine",
		"--leases-only --set fence_servers=yes":                 "fences no machine",
		"--leases-only --set fence_command=/bin/true":           "fences no machine",
		"--leases-only --set cluster_lease=5":                   "less than the expiry time",
		"--leases-only --set cluster_lease=3601":                "out of range",
	} {
		if out := runInit(t, 2, "", line+more); !strings.Contains(out, want) {
			t.Errorf("%s: want %q:\n%s", more, want, out)
		}
	}
	if out := runInit(t, 0, "", line+"--leases-only"); !strings.Contains(out, "overlap") || strings.Contains(out, "warning") {
		t.Errorf("output:\n%s", out)
	}
	config := must(ccs.Load("farm"))
	if level, _ := config.Level(); level != 3 || config.Lock.ClusterLease != 30*time.Second || config.Lock.FenceServers || bundleOf("a").Files["node.pem"] == nil {
		t.Errorf("level %d, settings %+v", level, config.Lock)
	}
	added := must((&machineArgs{}).parse([]string{"d", "192.0.2.4"}))
	for _, serverOnly := range []bool{false, true} {
		if _, roles, err := addServers(config.Source(), added, serverOnly); err != nil || roles[0].Node == serverOnly {
			t.Errorf("server only %v: %+v, %v", serverOnly, roles, err)
		}
	}
}
