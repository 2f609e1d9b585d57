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
		"fence_port":    `<resource-agent><actions><action name="off"/><action name="on" automatic="1"/>`,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\necho '"+metadata+"</actions></resource-agent>'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for device, want := range map[string]string{
		`"fence_dummy"`:                          "only pretends",
		`"/opt/fence_dummy.py" proves = "power"`: "only pretends",
		`"fence_wrapper" proves = "hypervisor"`:  "only pretends",
		`"/bin/true"`:                            "only pretends",
		`"fence_port"`:                           "does not reboot",
		`"fence_gce" baremetalsolution = 1`:      "never proves",
		`"fence_site"`:                           "<nil>",
		`"fence_missing"`:                        "<nil>",
		`"fence_manual"`:                         "<nil>",
		`"fence_process" action = "off"`:         "<nil>",
	} {
		cfg := parsed(t, fencedBy(3, "d { agent = "+device+" }", "d { }"))
		runner := &fence.Runner{Path: bin, WaitDelay: time.Minute}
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
