package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

// TestOldCommands: the command lines of scripts for GFS 6.0 work, or name the new command.
func TestOldCommands(t *testing.T) {
	unfolded(t)
	c := tooltest.Start(t, 3, nil)
	for line, want := range map[string]string{
		"getstats localhost:ltpx":                         "I_am = Master\nMaster = lk1\nquorum_needs = 2\nrank = 0\nquorate = true\n",
		"getstats lk2:lt000":                              "I_am = Slave\nMaster = lk1\n", // GULM's word
		"getstats localhost:40042":                        "I_am = Master\n",
		"getstats lk2:LT000":                              "I_am = Slave\n", // GULM's word
		"getstats LK2":                                    "I_am = Slave\n", // GULM's word
		"GetStats localhost:core":                         "run time = ",
		"nodelist localhost":                              "fs01",
		"nodelist lk2.example.com":                        "fs01",
		"nodeinfo localhost fs01":                         "incarnation:",
		"forceexpire --yes localhost fs01 --reason hangs": "fs01 is expired",
	} {
		if r := on(c, strings.Fields(line)...); r.Code != 0 || !strings.Contains(r.Stdout, want) {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
	}
	for line, want := range map[string]string{
		"nodelist fs01":                "fs01 is a node and runs no lock server",
		"servicelist localhost":        "nodeinfo",
		"switchPending localhost":      "shutdown HOST",
		"setverb localhost:ltpx -All":  "log_level",
		"rawstats localhost:ltpx":      "status --json",
		"config localhost":             "config --help lists the commands",
		"rerunqueues localhost:lt000":  "locks --blocked",
		"forceexpire localhost fs01":   "--reason",
		"expire lk1 fs01 --reason new": "one node",
	} {
		if r := on(c, strings.Fields(line)...); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
	}
}

// TestLocalhost_withoutServer: on a machine that runs no lock server, localhost is none. The error
// names the servers instead of a refused connection.
func TestLocalhost_withoutServer(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		ccs.ClusterFile: `cluster { name = "far" lock_gulm { servers = ["lk1"] heartbeat_rate = 2.0 } }`,
		ccs.NodesFile:   `nodes { lk1 { ip_interfaces { eth0 = "192.0.2.1" } fence { p { pdu { port = 1 } } } } }`,
		ccs.FenceFile:   `fence_devices { pdu { agent = "fence_apc" ipaddr = "192.0.2.9" } }`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := run("--config", dir, "nodelist", "localhost")
	if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "runs no lock server of the configuration, which has lk1") {
		t.Errorf("%+v", r)
	}
}

// rhel4 is a cluster.conf whose hosts have addresses without a name service.
const rhel4 = `<?xml version="1.0"?>
<cluster name="alpha" config_version="7">
  <gulm heartbeat_rate="7.5" lt_partitions="2"><lockserver name="127.12.0.1"/></gulm>
  <clusternodes>
    <clusternode name="127.12.0.1" votes="1"><fence><method name="1"><device name="APC Rack 4" port="1" switch="1"/></method></fence></clusternode>
    <clusternode name="127.12.0.2" votes="1"><fence><method name="1"><device name="APC Rack 4" port="2" switch="1"/></method></fence></clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="APC Rack 4" agent="fence_apc" ipaddr="127.12.0.9" login="apc" passwd="geheim"/></fencedevices>
  <rm><resources/></rm>
</cluster>
`

// TestConvert: a cluster.conf of RHEL 4 becomes a configuration that can be loaded. Files that exist
// stay, and passwords are for the owner's group only.
func TestConvert(t *testing.T) {
	dir := t.TempDir()
	old, fresh := filepath.Join(dir, ccs.ClusterConf), filepath.Join(dir, "new")
	if err := os.WriteFile(old, []byte(rhel4), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run("convert", old, fresh)
	if r.Code != 0 || !strings.Contains(r.Stdout, `"APC Rack 4" is now called "APC_Rack_4"`) || !strings.Contains(r.Stdout, "lt_partitions") ||
		!strings.Contains(r.Stdout, "rgmanager") || strings.Contains(r.Stdout, "geheim") {
		t.Fatalf("%+v", r)
	}
	config, err := ccs.Load(fresh)
	if err != nil {
		t.Fatal(err)
	}
	if config.Name != "alpha" || len(config.Nodes) != 2 || config.Expiry().Seconds() != 22.5 || config.Nodes[1].Address() != "127.12.0.2" {
		t.Errorf("%+v", config)
	}
	for _, name := range []string{ccs.NodesFile, ccs.FenceFile} {
		if info, err := os.Stat(filepath.Join(fresh, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}

	if err := os.WriteFile(old+".dummy", []byte(strings.ReplaceAll(rhel4, "fence_apc", "fence_dummy")), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := run("convert", old+".dummy", t.TempDir()); r.Code == 0 || !strings.Contains(r.Stderr, "pretends") {
		t.Errorf("an agent that only pretends: %+v", r)
	}
	if r := run("convert", old, fresh); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "exists") {
		t.Errorf("a second time: %+v", r)
	}
	if r := run("convert", filepath.Join(fresh, ccs.ClusterFile), dir); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "not a cluster.conf") {
		t.Errorf("another file: %+v", r)
	}
	if r := run("--config", dir, "status"); !strings.Contains(strings.Join(strings.Fields(r.Stderr), " "), "gulm_tool convert "+old) {
		t.Errorf("the error does not name the old file: %+v", r)
	}
}
