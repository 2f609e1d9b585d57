package ccs_test

import (
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/ccs"
)

// stated says what a site's agent proves, without which its device is rejected.
func stated(device string) string {
	if strings.Contains(device, "fence_site") || strings.Contains(device, "fence_other") {
		return device + ` proves = "power"`
	}
	return device
}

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
		{apc + `port = "web"`, apc + `PLUG = " Web"`, true},
		{apc + `port = 4`, `agent = "fence_apc" ip = "pdu" port = 4 switch = 1 power_wait = 2`, true},
		{`agent = "fence_site" port = 4`, `agent = "/opt/site/fence_site" port = 4`, true},
		{`agent = "/opt/fence_aws" plug = "i-1"`, `agent = "/usr/sbin/fence_aws.py" plug = "i-1"`, true},
		{ipmi + `port = 1`, ipmi + `port = 2`, true},
		{ipmi, `agent = "fence_ipmilan" ip = "2001:db8::2" plug = "2001:db8::1" port_as_ip = 1`, true},
		{`agent = "fence_alom" ip = "sc"`, `agent = "fence_alom" ip = "sc"`, true},
		{`agent = "fence_drac5" ip = "sc"`, `agent = "fence_drac5" ip = "sc"`, true},
		{`agent = "fence_pve" ip = "h" plug = 100 nodename = "x"`, `agent = "fence_pve" ip = "h" plug = 100 pve_node = "y"`, true},
		{`agent = "fence_openstack" uuid = "AB-1"`, `agent = "fence_openstack" plug = "ab-1"`, true},
		{`agent = "fence_xvm" domain = "vm"`, `agent = "fence_xvm" port = "vm"`, true},
		{`agent = "fence_sbd" devices = "/x,/y" plug = "a"`, `agent = "fence_sbd" devices = "/y, /x" plug = "a"`, true},
		{`agent = "fence_scsi" key = "0a1"`, `agent = "fence_scsi" key = "A1" plug = "b"`, true},
		{`agent = "fence_site" port = "b"`, `agent = "fence_site"`, true},
		{`agent = "fence_openstack" uuid = "u" port = "a"`, `agent = "fence_openstack" uuid = "u" port = "b"`, true},
		{`agent = "fence_site" port = 1 login = "a" passwd = "a" ssh = 1`, `agent = "fence_site" port = 1 login = "b" passwd = "b"`, true},
		{`agent = "fence_site" port = 1 token = "a"`, `agent = "fence_site" port = 1 token = "a"`, true},
		{`agent = "fence_site" port = 1 token = "a"`, `agent = "fence_site" port = 1 token = "b"`, false},
		{`agent = "fence_site" port = 1 ssh_host = "a"`, `agent = "fence_site" port = 1 ssh_host = "b"`, false},
		{`agent = "fence_site" port = 1 snmp_host = "a"`, `agent = "fence_site" port = 1 snmp_host = "b"`, false},
		{`agent = "fence_openstack" uuid = "u" port = "a"`, `agent = "fence_openstack" uuid = "v" port = "a"`, false},
		{`agent = "fence_site"`, `agent = "fence_site"`, false},
		{`agent = "fence_site" ip = "h"`, `agent = "fence_site" ip = "h"`, false},
		{`agent = "/opt/a/fence_site" port = 4`, `agent = "/opt/b/fence_site" port = 4`, false},
		{`agent = "fence_site" url = "https://u:p@h1/" port = 4`, `agent = "fence_site" url = "https://u:p@h2/" port = 4`, false},
		{`agent = "fence_xvm"`, `agent = "fence_xvm"`, false},
		{`agent = "fence_virsh" ip = "h" plug = "a"`, `agent = "fence_virsh" ip = "h" plug = "b"`, false},
		{`agent = "fence_sbd" devices = "/x"`, `agent = "fence_sbd" devices = "/x"`, false},
		{`agent = "fence_scsi" devices = "/x"`, `agent = "fence_scsi" devices = "/x"`, false},
		{`agent = "fence_scsi" key = 1`, `agent = "fence_scsi" key = 10`, false},
		{`agent = "fence_manual" port = 1`, `agent = "fence_manual" port = 1`, false},
		{`agent = "fence_kdump" port = 7410`, `agent = "fence_kdump" port = 7410`, false},
		{`agent = "fence_drac5" ip = "cmc" plug = 1`, `agent = "fence_drac5" ip = "cmc" plug = 2`, false},
		{`agent = "fence_ilo4" ip = "bmc.a.example"`, `agent = "fence_ilo4" ip = "bmc.b.example"`, false},
		{`agent = "fence_ilo4" ip = "192.0.2.7"`, `agent = "fence_ilo4" ip = "192.0.2.8"`, false},
		{ipmi + `target = "0x82"`, ipmi + `target = "0x84"`, false},
		{apc + `port = "4,"`, apc + `port = "5,"`, false},
		{apc + `port = 4`, apc + `port = 5`, false},
		{apc + `port = 4`, apc + `port = "2:4"`, false},
		{apc + `port = 4`, `agent = "fence_apc" ip = "pdu2.example" port = 4`, false},
		{`agent = "fence_site" port = 4`, `agent = "fence_other" port = 4`, false},
		{`agent = "fence_site" rack = 1 port = 4`, `agent = "fence_site" rack = 2 port = 4`, false},
		{ipmi + `ipport = 6230`, ipmi + `ipport = 6231`, false},
	} {
		config, err := ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["a"] } }`),
			Fence:   fmt.Appendf(nil, `fence_devices { da { %s } db { %s } }`, stated(c.a), stated(c.b)),
			Nodes: []byte(`nodes { a { ip_interfaces { eth0 = "192.0.2.1" } fence { m { da { } } } }
				b { ip_interfaces { eth0 = "192.0.2.2" } fence { m { db { } } } } }`),
		})
		if err != nil {
			t.Fatal(err)
		}
		for node, other := range map[string]string{"a": "b", "b": "a"} {
			plan, _ := config.FencePlan(node)
			got, rejected := plan.Methods[0].Steps[0].SharedWith, config.Admit(t.Context(), nil, nil)
			if (got == other) != c.shared || (rejected != nil) != c.shared {
				t.Errorf("%+v: %s shares with %q: %v", c, node, got, rejected)
			}
		}
	}
}
