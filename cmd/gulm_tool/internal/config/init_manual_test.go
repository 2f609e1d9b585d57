package config

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
)

const manualCorosync = `totem {
	version: 2
	cluster_name: farm
}
nodelist {
	node {
		name: fs1
		nodeid: 1
		ring0_addr: 192.0.2.1
	}
	node {
		name: fs2
		nodeid: 2
		ring0_addr: 192.0.2.2
	}
	node {
		name: fs3
		nodeid: 3
		ring0_addr: 192.0.2.3
	}
}
`

// manualSetups has, for each section of choosing.md, what describeSetup must say after each of its commands.
var manualSetups = map[string][]string{
	"Three machines with a PDU or BMCs": {
		"expiry 6s; 3 x (server node fence_apc_snmp)",
		"expiry 6s; 3 x (server node watchdog fence_ipmilan fence_watchdog)",
	},
	"Two machines and a witness":    {"expiry 6s; servers are not fenced; 2 x (server node fence_apc_snmp); 1 x (server)"},
	"Virtual machines":              {"expiry 20s; 3 x (server node fence_vmware_rest)"},
	"Watchdog only":                 {"expiry 6s; 3 x (server node watchdog fence_watchdog)"},
	"Jobs only":                     {"expiry 6s; leases only; 3 x (server node)"},
	"An existing Pacemaker cluster": {"expiry 16s; servers are not fenced; 3 x (server node nodeid fence_apc_snmp)"},
}

// TestInit_SetupsOfTheManual runs the commands of choosing.md as they are written. Each row of its table leads to one.
func TestInit_SetupsOfTheManual(t *testing.T) {
	sections := strings.Split(string(must(os.ReadFile("../../../../deploy/docs/choosing.md"))), "\n## ")
	rows := regexp.MustCompile(`(?m)^\| \[[^]]+\]\(#([a-z-]+)\)`).FindAllStringSubmatch(sections[0], -1)
	if sections = sections[1:]; len(rows) != len(manualSetups) || len(sections) != len(manualSetups) {
		t.Fatalf("%d rows and %d sections, want %d of each", len(rows), len(sections), len(manualSetups))
	}
	for i, section := range sections {
		heading, _, _ := strings.Cut(section, "\n")
		t.Run(heading, func(t *testing.T) {
			if anchor := strings.ReplaceAll(strings.ToLower(heading), " ", "-"); rows[i][1] != anchor {
				t.Errorf("row %d leads to #%s, want #%s", i+1, rows[i][1], anchor)
			}
			var got []string
			for _, block := range regexp.MustCompile("(?s)```\n(.*?)```").FindAllStringSubmatch(section, -1) {
				runManualInit(t, block[1])
				got = append(got, describeSetup(must(ccs.Load("farm"))))
			}
			if want := manualSetups[heading]; len(got) == 0 || !slices.Equal(got, want) {
				t.Errorf("the commands create\n%q, want\n%q", got, want)
			}
		})
	}
}

// runManualInit runs a block in a new directory, and answers its prompt for a secret.
func runManualInit(t *testing.T, block string) {
	t.Helper()
	line, isInit := strings.CutPrefix(strings.TrimSpace(strings.ReplaceAll(block, "\\\n", "")), "gulm_tool init ")
	if !isInit || strings.ContainsAny(line, "\n\\\"'`$&|;<>()*?#") {
		t.Fatalf("not one gulm_tool init that a shell only splits into words:\n%s", block)
	}
	t.Chdir(t.TempDir())
	write(t, "corosync.conf", manualCorosync)
	for out := range strings.Lines(runInit(t, 0, "secret\n", line)) {
		if strings.Contains(out, "warning:") && !strings.Contains(out, "witness") { // the page announces that one
			t.Errorf("init %s: %s", line, out)
		}
	}
}

// describeSetup names the settings in which the setups differ, and counts the machines of each kind.
func describeSetup(config *ccs.Config) string {
	facts := []string{"expiry " + config.Expiry().String()}
	switch {
	case config.LeasesOnly():
		facts = append(facts, "leases only")
	case !config.Lock.FenceServers:
		facts = append(facts, "servers are not fenced")
	}
	if !config.Lock.TrustReboot {
		facts = append(facts, "reboots are not trusted")
	}
	count := map[string]int{}
	for _, node := range config.Nodes {
		count[describeMachine(config, node)]++
	}
	for _, node := range config.Nodes {
		if kind := describeMachine(config, node); count[kind] > 0 {
			facts = append(facts, fmt.Sprintf("%d x (%s)", count[kind], kind))
			delete(count, kind)
		}
	}
	return strings.Join(facts, "; ")
}

// describeMachine names what a machine's bundle installs, and its fence agents in order.
func describeMachine(config *ccs.Config, node ccs.Node) string {
	var words []string
	add := func(has bool, word string) {
		if has {
			words = append(words, word)
		}
	}
	files := bundleOf(node.Name).Files
	add(files[ccs.ClusterFile] != nil, "server")
	add(files[bundle.NodeSettings] != nil, "node")
	add(strings.Contains(string(files[bundle.NodeSettings]), "/dev/watchdog"), "watchdog")
	add(node.ID != 0, "nodeid")
	for _, method := range node.Methods {
		for _, use := range method.Uses {
			device, _ := config.Device(use.Device)
			words = append(words, device.Agent)
		}
	}
	return strings.Join(words, " ")
}
