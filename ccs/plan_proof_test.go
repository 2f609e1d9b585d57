package ccs

import (
	"fmt"
	"slices"
	"testing"

	"lock_gulmd/fence"
)

// methodWith returns the only fence method of a node that uses some of four devices.
func methodWith(t *testing.T, uses string) fence.Method {
	t.Helper()
	c := mustParse(t, Source{
		Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["lk1"] heartbeat_rate = 10.0 } }`),
		Nodes:   []byte(`nodes { lk1 { ip_interfaces { eth0 = "192.0.2.1" } fence { m { ` + uses + ` } } } }`),
		Fence: fmt.Appendf(nil, `fence_devices { pdu { agent = "fence_apc" } san { agent = "fence_site" proves = "access" }
			kdump { agent = %q } watchdog { agent = %q } }`, fence.KdumpAgent, fence.WatchdogAgent),
	})
	plan, _ := c.FencePlan("lk1")
	c.Nodes[0].Methods = nil
	if _, ok := c.FencePlan("lk1"); ok {
		t.Error("a node without methods has a plan")
	}
	return plan.Methods[0]
}

func TestFencePlan_PowerNeedsStepThatCutsIt(t *testing.T) {
	for uses, want := range map[string]bool{
		`pdu { plug = 1 }`: true,
		`san { plug = 1 }`: false,
		`san { plug = 1 action = "off" } pdu { plug = 1 action = "on" }`: false,
	} {
		if got := methodWith(t, uses).Power; got != want {
			t.Errorf("%s cuts the power: %v", uses, got)
		}
	}
}

func TestFencePlan_PassesSenderAndExpiry(t *testing.T) {
	for uses, want := range map[string]fence.Param{
		`kdump { ipport = 7410 }`: {Key: "nodename", Value: "192.0.2.1"},
		`watchdog {}`:             {Key: "expiry_ms", Value: "30000"},
	} {
		if got := methodWith(t, uses).Steps[0].Params; !slices.Contains(got, want) {
			t.Errorf("%s: parameters %v lack %v", uses, got, want)
		}
	}
}
