package ccs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
)

func parsed(t *testing.T, src Source) *Config {
	t.Helper()
	cfg, err := Parse(src)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestAdmit_RejectsWhatCannotFence(t *testing.T) {
	bin := t.TempDir()
	for name, metadata := range map[string]string{
		"fence_site":    `<resource-agent name="fence_site"><actions><action name="off"/><action name="on"/><action name="reboot"/>`,
		"fence_wrapper": `<resource-agent name="fence_dummy"><actions><action name="off"/><action name="on"/><action name="reboot"/>`,
		"fence_bmc":     `<resource-agent name="fence_ipmilan"><actions><action name="off"/><action name="on"/><action name="reboot"/>`,
		"fence_port":    `<resource-agent><actions><action name="off"/><action name="on" automatic="1"/>`,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\necho '"+metadata+"</actions></resource-agent>'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{"fence_link": "fence_hop", "fence_hop": "/bin/true", "fence_alias": "fence_site"} {
		if err := os.Symlink(target, filepath.Join(bin, link)); err != nil {
			t.Fatal(err)
		}
	}
	runner := &fence.Runner{Path: bin, WaitDelay: time.Minute}
	for command, want := range map[string]string{"/bin/true": "only pretends", bin + "/fence_link": "only pretends", bin + "/fence_alias": "<nil>"} {
		src := fencedBy(3, `d { agent = "fence_manual" }`, "d { }")
		src.Cluster = []byte(strings.Replace(string(src.Cluster), "servers", fmt.Sprintf("fence_command = %q servers", command), 1))
		if got := fmt.Sprint(parsed(t, src).Admit(t.Context(), nil, runner)); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", command, got, want)
		}
	}
	for _, c := range []struct{ agent, a, b, want string }{
		{"fence_bmc", `ip = "h"`, `ip = "h"`, "same outlet"},
		{"fence_bmc", `ip = "h" port = 1`, `ip = "h" port = 2`, "same outlet"},
		{"fence_bmc", `ip = "h"`, `ip = "i"`, "<nil>"},
		{"fence_bmc", `ip = "h" nodename = "a"`, `ip = "h" nodename = "b"`, "<nil>"},
		{"fence_bmc", ``, ``, "<nil>"},
		{"fence_site", `ip = "h"`, `ip = "h"`, "<nil>"},
		{"fence_site", `ip = "h" port = 8443`, `ip = "h" port = 8443`, "set nodename"},
		{"fence_site", `ip = "h" port = 8443 nodename = "a"`, `ip = "h" port = 8443 nodename = "b"`, "<nil>"},
	} {
		cfg := parsed(t, Source{
			Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["a"] } }`),
			Fence:   fmt.Appendf(nil, `fence_devices { d { agent = %q proves = "power" } }`, c.agent),
			Nodes: fmt.Appendf(nil, `nodes { a { ip_interfaces { eth0 = "192.0.2.1" } fence { m { d { %s } } } }
				b { ip_interfaces { eth0 = "192.0.2.2" } fence { m { d { %s } } } } }`, c.a, c.b),
		})
		if got := fmt.Sprint(cfg.Admit(t.Context(), nil, runner)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
	for device, want := range map[string]string{
		`"fence_dummy"`:                          "only pretends",
		`"/opt/fence_dummy.py" proves = "power"`: "only pretends",
		`"fence_wrapper" proves = "hypervisor"`:  "only pretends",
		`"/bin/true"`:                            "only pretends",
		`"/bin/true" verify = "no"`:              "only pretends",
		`"fence_link"`:                           "only pretends",
		`"fence_alias" proves = "power"`:         "<nil>",
		`"fence_port"`:                           "does not reboot",
		`"fence_gce" baremetalsolution = 1`:      "never proves",
		`"fence_site"`:                           "set proves",
		`"fence_site" proves = "power"`:          "<nil>",
		`"fence_rib"`:                            "is called fence_ilo today",
		`"fence_missing"`:                        "set proves",
		`"fence_missing" proves = "reset"`:       "<nil>",
		`"fence_manual"`:                         "<nil>",
		`"fence_process" action = "off"`:         "<nil>",
	} {
		cfg := parsed(t, fencedBy(3, "d { agent = "+device+" }", "d { }"))
		if got := fmt.Sprint(cfg.Admit(t.Context(), nil, runner)); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", device, got, want)
		}
		if err := cfg.Admit(t.Context(), cfg, runner); err != nil {
			t.Errorf("%s is stored: %v", device, err)
		}
	}
}

func TestAdmit_ToleratesOnlyStoredDefects(t *testing.T) {
	const stored = `cluster { name = "c" lock_gulm { servers = ["a", "b", "c"] } }|nodes {
		a { ip_interfaces { eth0 = "192.0.2.1" } fence { m { pdu { port = 1 } } } }
		b { ip_interfaces { eth0 = "192.0.2.2" } fence { m { pdu { port = 01 } } } }
		c { ip_interfaces { eth0 = "192.0.2.3" } fence { m { pdu { plug = 1 } } } }
		off { ip_interfaces { eth0 = "192.0.2.4" } fence { m { pdu { port = 4 action = "off" } } } }
		fake { ip_interfaces { eth0 = "192.0.2.5" } fence { m { toy { } } } }
	}|fence_devices { pdu { agent = "fence_apc" ip = "pdu" passwd = "x" } toy { agent = "fence_dummy" } }`
	parse := func(text string) *Config {
		files := strings.Split(text, "|")
		return parsed(t, Source{Cluster: []byte(files[0]), Nodes: []byte(files[1]), Fence: []byte(files[2])})
	}
	added := func(use string) string {
		return `nodes { new { ip_interfaces { eth0 = "192.0.2.6" } fence { m { ` + use + " } } }\n"
	}
	for _, c := range []struct{ old, changed, want string }{
		{"servers =", "allowed_misses = 5 servers =", "<nil>"},
		{`passwd = "x"`, `passwd = "y" login = "z" timeout = 90`, "<nil>"},
		{"port = 1 ", "port = 9 ", "<nil>"},
		{"port = 4", "port = 9", "<nil>"},
		{"fake {", "renamed {", "<nil>"},
		{"nodes {", added("pdu { port = 6 }"), "<nil>"},
		{"nodes {", added("pdu { port = 1 }"), `"new" has the same outlet`},
		{"nodes {", added("pdu { port = 4 }"), `"new" has the same outlet`},
		{"nodes {", added("toy { }"), "only pretends"},
		{"nodes {", added(`pdu { port = 6 action = "off" }`), "does not reboot"},
		{"port = 1 ", `port = "1,4" `, `"a" has the same outlet (pdu/4)`},
		{"plug = 1 ", `plug = 3 action = "off" `, "does not reboot"},
		{"servers =", `fence_command = "/usr/sbin/fence_dummy" servers =`, "fence_command only pretends"},
	} {
		wanted := parse(strings.Replace(stored, c.old, c.changed, 1))
		if got := fmt.Sprint(wanted.Admit(t.Context(), parse(stored), nil)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
	single := parse(strings.Replace(stored, `, "b", "c"`, "", 1))
	if got := fmt.Sprint(parse(stored).Admit(t.Context(), single, nil)); !strings.Contains(got, "1 fault") || !strings.Contains(got, "does not reboot") {
		t.Errorf("from one server to three: %s", got)
	}
}
