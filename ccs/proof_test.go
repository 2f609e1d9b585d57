package ccs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
)

// fencedBy returns files in which node n1 has the method m. The lock servers are not fenced.
func fencedBy(servers int, devices, method string) Source {
	nodes := fmt.Sprintf(`n1 { ip_interfaces { eth0 = "192.0.2.9" } fence { m { %s } } }`, method)
	var names []string
	for i := 1; i <= servers; i++ {
		nodes += fmt.Sprintf("\nlk%d { ip_interfaces { eth0 = \"192.0.2.%[1]d\" } }", i)
		names = append(names, fmt.Sprintf(`"lk%d"`, i))
	}
	return Source{
		Cluster: fmt.Appendf(nil, `cluster { name = "c" lock_gulm { servers = [%s] fence_servers = "no" } }`, strings.Join(names, ", ")),
		Nodes:   []byte("nodes { " + nodes + " }"),
		Fence:   []byte("fence_devices { " + devices + " }"),
	}
}

func TestMethodWithoutReboot_IsRejectedWithSeveralServers(t *testing.T) {
	for _, tt := range []struct {
		device, method string
		reported       bool
	}{
		{`agent = "fence_apc"`, `d { }`, false},
		{`agent = "fence_apc"`, `d { action = "off" } d { action = "on" }`, false},
		{`agent = "fence_apc"`, `d { action = "off" }`, true},
		{`agent = "fence_virsh"`, `d { option = "disable" }`, true},
		{`agent = "fence_site" action = "off"`, `d { }`, true},
		{`agent = "fence_site" proves = "access"`, `d { }`, true},
		{`agent = "fence_site" proves = "reset"`, `d { }`, false},
		{`agent = "fence_process" proves = "access"`, `d { }`, true},
		{`agent = "fence_process"`, `d { }`, false},
		{`agent = "fence_aws_vpc_net"`, `d { }`, true},
		{`agent = "fence_aws_vpc_net" proves = "power"`, `d { action = "off" } d { action = "on" }`, true},
		{`agent = "fence_sbd"`, `d { action = "off" }`, false},
		{`agent = "fence_watchdog"`, `d { }`, false},
		{`agent = "fence_watchdog" proves = "access"`, `d { }`, true},
		{`agent = "fence_kdump"`, `d { }`, false},
		{`agent = "fence_manual"`, `d { }`, false},
	} {
		for _, servers := range []int{1, 3} {
			cfg, err := Parse(fencedBy(servers, "d { "+tt.device+" }", tt.method))
			if err != nil {
				t.Fatalf("%+v: %v", tt, err)
			}
			warnings := fmt.Sprint(cfg.Admit(t.Context(), nil, nil))
			if strings.Contains(warnings, `nodes.ccs:1: the method "m" of node "n1" does not reboot`) != (tt.reported && servers > 1) {
				t.Errorf("%+v, %d servers: %s", tt, servers, warnings)
			}
		}
	}
}

func TestProves_DecidesTheKind(t *testing.T) {
	for _, tt := range []struct {
		agent, proves string
		kind          fence.Kind
		power         bool
		level         uint32 // 0: rejected
	}{
		{"fence_pacemaker", "reset", fence.KindReset, true, 2},
		{"fence_site", "hypervisor", fence.KindHypervisor, true, 2},
		{"fence_ipmilan", "hypervisor", fence.KindHypervisor, true, 2},
		{"fence_vmware_rest", "power", fence.KindHypervisor, true, 1},
		{"fence_sbd", "power", fence.KindReset, true, 1},
		{"fence_aws_vpc_net", "power", fence.KindAccess, false, 1},
		{agent: "fence_ipmilan", proves: "reset"},
		{agent: "fence_pacemaker", proves: "hypervisor"},
		{agent: "fence_brocade", proves: "hypervisor"},
	} {
		cfg, err := Parse(fencedBy(1, fmt.Sprintf("d { agent = %q proves = %q }", tt.agent, tt.proves), "d { }"))
		if (err != nil) != (tt.level == 0) {
			t.Errorf("%+v: error %v", tt, err)
		}
		if err != nil {
			continue
		}
		plan, _ := cfg.FencePlan("n1")
		m := plan.Methods[0]
		if level, _ := cfg.Level(); m.Steps[0].Kind() != tt.kind || m.Power != tt.power || level != tt.level {
			t.Errorf("%+v: level %d, method %+v", tt, level, m)
		}
	}
}

// Servers of two versions compare their digests, so a new classification must not change the default.
func TestProves_DefaultIsThatOfLevel1(t *testing.T) {
	for want, agents := range map[string]string{
		wordPower:  "site apc virsh sbd watchdog aws_vpc_net ack_manual pacemaker",
		wordAccess: "scsi brocade kdump manual process heuristics_ping",
	} {
		for agent := range strings.FieldsSeq(agents) {
			if got := defaultProves("fence_" + agent); got != want {
				t.Errorf("fence_%s proves %s, want %s", agent, got, want)
			}
		}
	}
}

func TestCheckAgents_WarnsOfUnclearProof(t *testing.T) {
	const switches = `<action name="off"/><action name="on"/><action name="reboot"/>`
	bin := t.TempDir()
	for name, actions := range map[string]string{
		"fence_site": switches, "fence_apc": switches, "fence_virsh": switches, "fence_pacemaker": switches,
		"fence_port": `<action name="off"/><action name="on" automatic="1"/>`, "fence_line": `<action name="reboot"/>`,
	} {
		script := "#!/bin/sh\necho '<resource-agent><actions>" + actions + "</actions></resource-agent>'\n"
		if err := os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	runner := &fence.Runner{Path: bin, WaitDelay: time.Minute}
	for _, tt := range []struct {
		devices, method string
		want            []string
	}{
		{`d { agent = "fence_apc" }`, `d { }`, nil},
		{`d { agent = "fence_site" }`, `d { }`, []string{"set proves"}},
		{`d { agent = "fence_site" proves = "power" }`, `d { }`, nil},
		{`d { agent = "fence_pacemaker" }`, `d { }`, []string{"set proves"}},
		{`d { agent = "fence_pacemaker" proves = "reset" }`, `d { }`, nil},
		{`d { agent = "fence_line" }`, `d { }`, nil},
		{`d { agent = "fence_pacemaker" proves = "reset" }`, `d { action = "off" }`, []string{"the node is reset"}},
		{`d { agent = "fence_port" }`, `d { }`, []string{"does not reboot"}},
		{`d { agent = "fence_port" proves = "power" }`, `d { }`, []string{"does not reboot", "only cuts it off"}},
		{`d { agent = "fence_apc" } v { agent = "fence_virsh" }`, `d { } v { action = "on" }`, []string{"on, which is not sent"}},
	} {
		cfg, err := Parse(fencedBy(3, tt.devices, tt.method))
		if err != nil {
			t.Fatal(err)
		}
		got := append(cfg.Warnings(), cfg.CheckAgents(t.Context(), runner)...)
		got = slices.DeleteFunc(got, func(f Fault) bool { return f.File == ClusterFile || f.Line > 1 }) // about the lock servers
		missing := func(want string) bool { return !strings.Contains(fmt.Sprint(got), want) }
		if len(got) != len(tt.want) || slices.ContainsFunc(tt.want, missing) {
			t.Errorf("%s %s: %v, want %q", tt.devices, tt.method, got, tt.want)
		}
	}
}

func TestAgentThatCannotFence_IsAWarning(t *testing.T) {
	for _, tt := range []struct {
		device, use, warning string
		reported             bool
	}{
		{`agent = "fence_ovh"`, ``, "set timeout = 300", true},
		{`agent = "fence_ovh" timeout = 300`, ``, "set timeout", false},
		{`agent = "fence_ovh" timeout = 300`, ``, "rescue system", true},
		{`agent = "fence_gce"`, `baremetalsolution = 1`, "always reports on", true},
		{`agent = "fence_gce" baremetalsolution = "false"`, ``, "always reports on", false},
		{`agent = "fence_kubevirt"`, ``, "force-delete", true},
		{`agent = "fence_sbd" crashdump = 1`, ``, "is not passed on", true},
		{`agent = "fence_apc_snmp"`, `port = "1,2"`, "only the first plug", false},
	} {
		cfg, err := Parse(fencedBy(3, "d { "+tt.device+" }", "d { "+tt.use+" }"))
		if err != nil {
			t.Fatalf("%+v: %v", tt, err)
		}
		if warnings := fmt.Sprint(cfg.Warnings()); strings.Contains(warnings, tt.warning) != tt.reported {
			t.Errorf("%+v: %s", tt, warnings)
		}
	}
}

func TestListOfPlugs_IsSplitIfTheAgentSkipsSome(t *testing.T) {
	const both = "[off d/1 off d/2 on d/1 on d/2]"
	for _, tt := range []struct{ agent, use, want string }{
		{"fence_apc_snmp", `port = "1,2"`, both},
		{"/usr/sbin/fence_ipdu", `plug = "1; 2;" plug_separator = ";"`, both},
		{"fence_apc_snmp", `port = "1,2" action = "off" } d { port = "1,2" action = "on"`, both},
		{"fence_apc", `port = "1,2"`, "[off d/1,2 on d/1,2]"},
	} {
		cfg, err := Parse(fencedBy(3, fmt.Sprintf("d { agent = %q }", tt.agent), "d { "+tt.use+" }"))
		if err != nil {
			t.Fatalf("%+v: %v", tt, err)
		}
		plan, _ := cfg.FencePlan(cfg.Nodes[0].Name)
		var runs []string
		for _, s := range plan.Methods[0].Expand() {
			runs = append(runs, s.Action(), s.Outlet().String())
		}
		if fmt.Sprint(runs) != tt.want {
			t.Errorf("%+v: %v", tt, runs)
		}
	}
}
