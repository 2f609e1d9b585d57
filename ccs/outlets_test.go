package ccs_test

import (
	"fmt"
	"testing"

	"lock_gulmd/ccs"
)

func TestSharedOutlets_spellings(t *testing.T) {
	const (
		apc  = `agent = "fence_apc" ip = "pdu.example" `
		ipmi = `agent = "fence_ipmilan" ip = "2001:db8::1" `
	)
	for _, c := range []struct {
		a, b   string
		shared bool
	}{
		{apc + `port = 4`, apc + `plug = "04"`, true},
		{apc + `port = 4`, apc + `port = "5, 4"`, true},
		{apc + `port = 4`, apc + `port = "5;4" plug_separator = ";"`, true},
		{apc + `port = 4`, apc + `port = "1:4"`, true},
		{apc + `port = 4 login = "a"`, apc + `port = 4 login = "b" ssh = 1 ipport = 22`, true},
		{apc + `port = 4`, `agent = "fence_apc_snmp" ipaddr = "PDU.example." snmp_version = "2c" port = 4`, true},
		{`agent = "fence_site" port = 4`, `agent = "/usr/sbin/fence_site" port = 4`, true},
		{ipmi + `lanplus = 1`, `agent = "fence_redfish" ip = "2001:DB8:0::1"`, true},
		{apc + `port = 4`, apc + `port = 5`, false},
		{apc + `port = 4`, apc + `port = "2:4"`, false},
		{apc + `port = 4`, `agent = "fence_apc" ip = "pdu2.example" port = 4`, false},
		{`agent = "fence_site" port = 4`, `agent = "fence_other" port = 4`, false},
		{`agent = "fence_site" rack = 1 port = 4`, `agent = "fence_site" rack = 2 port = 4`, false},
		{ipmi + `ipport = 6230`, ipmi + `ipport = 6231`, false},
	} {
		config, err := ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["a"] } }`),
			Fence:   fmt.Appendf(nil, `fence_devices { da { %s } db { %s } }`, c.a, c.b),
			Nodes: []byte(`nodes { a { ip_interfaces { eth0 = "192.0.2.1" } fence { m { da { } } } }
				b { ip_interfaces { eth0 = "192.0.2.2" } fence { m { db { } } } } }`),
		})
		if err != nil {
			t.Fatal(err)
		}
		for node, other := range map[string]string{"a": "b", "b": "a"} {
			plan, _ := config.FencePlan(node)
			got := config.SharesOutlet(node, plan.Methods[0].Steps[0].Outlet())
			if (got == other) != c.shared || (len(config.SharedOutlets()) == 1) != c.shared {
				t.Errorf("%+v: %s shares with %q: %v", c, node, got, config.SharedOutlets())
			}
		}
	}
}
