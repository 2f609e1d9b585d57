package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// runInit runs "gulm_tool init", checks its exit status, and returns all its output.
func runInit(t *testing.T, code int, stdin, line string) string {
	t.Helper()
	t.Setenv("COLUMNS", "1000")
	var out bytes.Buffer
	if got := tool.Main(strings.Fields(line), strings.NewReader(stdin), &out, &out, InitCommand); got != code {
		t.Fatalf("init %s: exit status %d, want %d:\n%s", line, got, code, &out)
	}
	return out.String()
}

func bundleOf(name string) *bundle.Bundle {
	return must(bundle.Decode(must(os.ReadFile("farm/" + name + ".bundle"))))
}

func TestInit_GivesEachMachineOnlyItsOwn(t *testing.T) {
	t.Chdir(t.TempDir())
	out := runInit(t, 0, "geheim\n", `farm --dlm-master servers --set allowed_misses=4 --server-only w
		--device pdu agent=fence_apc ip=2001:db8::9 passwd=- --device dog agent=fence_watchdog
		a 2001:db8::1 --fence pdu port=1  b [2001:db8::2] --fence pdu port=2  c 2001:db8::3 --fence pdu port=3 --fence dog  w 2001:db8::4`)
	if !strings.Contains(out, "  ssh root@c gulm_tool join - <farm/c.bundle\n") || strings.Contains(out, "geheim") {
		t.Errorf("output:\n%s", out)
	}
	config := must(ccs.Load("farm"))
	if l := config.Lock; !slices.Equal(l.Servers, []string{"a", "b", "w"}) || !l.ManageDLM || l.FenceServers || l.AllowedMisses != 4 {
		t.Errorf("settings: %+v", l)
	}
	const server, node = "cluster.ccs config.key fence.ccs nodes.ccs server.key server.pem", "gulm_noded.toml node.key node.pem"
	for name, files := range map[string]string{"a": server + " " + node, "c": node, "w": server} {
		got, want := slices.Sorted(maps.Keys(bundleOf(name).Files)), slices.Sorted(strings.FieldsSeq("ca.pem "+files))
		if !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
		data := must(os.ReadFile("farm/" + name + ".bundle"))
		if bytes.Contains(data, []byte("geheim")) != (name != "c") {
			t.Errorf("%s: the password belongs to lock servers, and only to them", name)
		}
		for _, key := range must(filepath.Glob("farm/*.key")) {
			if own := strings.HasSuffix(key, "-"+name+".key"); bytes.Contains(data, must(os.ReadFile(key))) != own {
				t.Errorf("%s in the bundle of %s: want %v", key, name, own)
			}
		}
	}
	const want = `servers = ["2001:db8::1", "2001:db8::2", "2001:db8::4"]` + "\n" + `watchdog = "/dev/watchdog"` + "\n"
	if got := string(bundleOf("c").Files[bundle.NodeSettings]); got != want {
		t.Errorf("settings of c:\n%s", got)
	}
	for _, path := range append(must(filepath.Glob("farm/*")), "farm") {
		if mode := must(os.Stat(path)).Mode(); mode&0o077 != 0 && filepath.Ext(path) != ".pem" {
			t.Errorf("%s has mode %v", path, mode)
		}
	}
}

func TestInit_TwoPowerSupplies(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "secret", "geheim")
	out := runInit(t, 0, "", `farm --device left agent=fence_apc ip=192.0.2.8 --device right agent=fence_apc ip=192.0.2.9 --device me agent=fence_manual
		a 192.0.2.1 --fence left port=1 --and right port=2 passwd_file=secret --fence me`)
	plan, _ := must(ccs.Load("farm")).FencePlan("a")
	var runs []string
	for _, s := range plan.Methods[0].Expand() {
		runs = append(runs, s.Action(), s.Outlet().String())
	}
	if fmt.Sprint(runs) != "[off left/1 off right/2 on left/1 on right/2]" || len(plan.Methods) != 2 || strings.Contains(out, "warning") {
		t.Errorf("%d methods, the first runs %v:\n%s", len(plan.Methods), runs, out)
	}
}

func TestInit_PasswordsStayText(t *testing.T) {
	for _, secret := range []string{` a "b" 'c' `, `\n$HOME # } {`, "0123", "pä=ß\t-"} {
		for _, end := range []string{"", "\n", "\r\n"} {
			t.Chdir(t.TempDir())
			write(t, "secret", secret+end)
			out := runInit(t, 0, secret+end, "farm --device pdu agent=fence_apc passwd=- --device bmc agent=fence_ipmilan a 192.0.2.1 --fence pdu port=1 --fence bmc passwd_file=secret")
			files := bundleOf("a").Files
			config := must(ccs.Parse(ccs.Source{Dir: "/nowhere", Cluster: files[ccs.ClusterFile], Nodes: files[ccs.NodesFile], Fence: files[ccs.FenceFile]}))
			prompted, read := config.Devices[0].Params[0].Secret.Reveal(), config.Nodes[0].Methods[1].Uses[0].Params[0].Secret.Reveal()
			if prompted != secret || read != secret || strings.Contains(out, secret) {
				t.Errorf("%q: prompted %q, read %q, output:\n%s", secret+end, prompted, read, out)
			}
		}
	}
}

func TestInit_WritesNothingAfterAMistake(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "two", "geheim\nmore\n")
	const me, a = "farm --device me agent=fence_manual ", " a 192.0.2.1 --fence me "
	const pdu = me + "--device pdu agent=fence_apc a 192.0.2.1 --fence pdu "
	for line, want := range map[string]string{
		"farm":                            "name the machines",
		"../farm" + a:                     "name of the cluster",
		me + a + "--server a":             "with --lock-servers",
		"farm" + a:                        "no --device defines",
		"farm --device me" + a:            "has no agent",
		me + "passwd=geheim" + a:          "passwd is a secret",
		me + "url=https://u:geheim@h" + a: "url is a secret",
		me + "passwd=-" + a:               "no passwd was entered",
		me + "passwd_file=two" + a:        "alone on one line",
		me + "passwd_file=none" + a:       "no such file",
		me + "}x{y=1" + a:                 "not the name of a parameter",
		me + "a 192.0.2.1":                "a has no fence method",
		me + "a a.example.com --fence me": `"a" is not followed by an IP address`,
		me + a + a:                        "node a already",
		me + a + "b 192.0.2.2 --fence me": "two lock servers",
		me + "a 192.0.2.1 --and me":       "does not follow a --fence",
		me + a + "b 192.0.2.2 --and me":   "does not follow a --fence",
		me + a + "--and you":              "has --and you, but no --device",
		pdu + "port=1 --and pdu port=1":   "outlet pdu/1 twice",
		pdu + "port=1 --and pdu plug=2 b 192.0.2.2 --fence pdu port=2 --lock-servers a": "same outlet (pdu/2)",
		pdu + "port=1 action=off b 192.0.2.2 --fence me c 192.0.2.3 --fence me":         "does not reboot",
		"farm --device me agent=fence_dummy" + a:                                        "only pretends",
		me + a + "--lock-servers b":                                                     `"b" is not one of the machines`,
		me + a + "--dlm-master central":                                                 "choose nodes or servers",
		me + a + "--set alowed_misses=3":                                                "allowed_misses",
		me + a + "--admin x/y":                                                          "ROLE/NAME",
		me + a + "--corosync two":                                                       "two: line 1",
		"abcdefghijklmnopq" + me[len("farm"):] + a:                                      "16",
	} {
		if out := runInit(t, gulmerr.ExitUsage, "", line); !strings.Contains(out, want) || strings.Contains(out, "geheim") {
			t.Errorf("%s: want %q:\n%s", line, want, out)
		}
		if entries := must(os.ReadDir(".")); len(entries) != 1 {
			t.Fatalf("%s has left %v", line, entries)
		}
	}
	runInit(t, 0, "", me+a)
}

func TestInit_NeverOverwrites(t *testing.T) {
	const line = "farm --device me agent=fence_manual a 192.0.2.1 --fence me"
	for _, name := range []string{"fence.ccs", "ca.pem", "a.bundle", "server-a.key"} {
		t.Chdir(t.TempDir())
		write(t, "farm/"+name, "mine")
		out := runInit(t, gulmerr.ExitUsage, "", line)
		if !strings.Contains(out, name+" exists") || len(must(os.ReadDir("farm"))) != 1 || string(must(os.ReadFile("farm/"+name))) != "mine" {
			t.Errorf("%s: %v:\n%s", name, must(os.ReadDir("farm")), out)
		}
	}

	// Other files stay, and what an interrupted run has left goes.
	t.Chdir(t.TempDir())
	write(t, "farm/notes", "mine")
	write(t, "farm/"+stagingDir+"/ca.key", "half")
	runInit(t, 0, "", line)
	if _, err := os.Stat("farm/" + stagingDir); err == nil || string(must(os.ReadFile("farm/notes"))) != "mine" {
		t.Errorf("%v", must(os.ReadDir("farm")))
	}
	runInit(t, gulmerr.ExitUsage, "", line+" --admin anna")
}

func TestInit_FromCorosync(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "corosync.conf", "totem {\ncluster_name: old\n}\nnodelist {\n"+
		"node {\nname: a\nnodeid: 7\nring0_addr: 192.0.2.1\nring1_addr: 198.51.100.1\n}\n"+
		"node {\nnodeid: 3221225986\nring0_addr: 192.0.2.2\nring1_addr: 198.51.100.2\n}\n}\n")
	const line = "farm --corosync corosync.conf --device me agent=fence_manual a --fence me w 192.0.2.3 --server-only w"
	if out := runInit(t, gulmerr.ExitUsage, "", line); !strings.Contains(out, `line 11: the node has no name: add "NAME 192.0.2.2"`) {
		t.Error(out)
	}
	out := runInit(t, 0, "", line+" b 192.0.2.2 --fence me")
	var got []string
	for _, n := range must(ccs.Load("farm")).Nodes {
		got = append(got, fmt.Sprint(n.Name, " ", n.ID, " ", n.Address()))
	}
	want := []string{"a 7 192.0.2.1,198.51.100.1", "b 0 192.0.2.2,198.51.100.2", "w 0 192.0.2.3"}
	if !slices.Equal(got, want) || !strings.Contains(out, `names the cluster "old"`) || !strings.Contains(out, "nodeid 3221225986") {
		t.Errorf("%q:\n%s", got, out)
	}
}

func TestInit_BesideCorosync(t *testing.T) {
	for _, c := range []struct {
		token, args, expiry string
		fences, warns       bool
	}{
		{"500", "", "6s", false, false},
		{"3000", "", "14s", false, false},
		{"30000", "", "1m24s", false, false},
		{"30000\nconsensus: 60000", "", "1m54s", false, false},
		{"30000", "--set heartbeat_rate=0.5 --set fence_servers=yes", "1m22.5s", true, false},
		{"30000", "--set allowed_misses=33", "1m8s", false, true},
		{"30000", "--set allowed_misses=4", "10s", false, true},
		{"900000", "", "10m0s", false, true},
	} {
		t.Chdir(t.TempDir())
		write(t, "corosync.conf", "totem {\ntoken: "+c.token+"\n}\nnodelist {\nnode {\nname: a\nring0_addr: 192.0.2.1\n}\n}\n")
		out := runInit(t, 0, "", "farm --corosync corosync.conf --device me agent=fence_manual a --fence me "+c.args)
		got := must(ccs.Load("farm"))
		if got.Expiry().String() != c.expiry || got.Lock.FenceServers != c.fences || strings.Contains(out, "token plus consensus") != c.warns || !strings.Contains(out, "fence pause") {
			t.Errorf("%+v: got %+v\n%s", c, got.Lock, out)
		}
	}
}

func TestInit_ResolvesCorosyncNames(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ version, found, want string }{
		{"", "::ffff:192.0.2.1", "192.0.2.1"},
		{"", "192.0.2.1 2001:db8::1", "2001:db8::1"},
		{"ipv4", "192.0.2.1 2001:db8::1", "192.0.2.1"},
		{"ipv4-6", "2001:db8::1", "2001:db8::1"},
		{"", "127.0.1.1 fe80::1 192.0.2.1", "192.0.2.1"},
		{"", "127.0.1.1", `line 5: a resolves to no address that other machines can use: write the address there, or add "a ADDRESS"`},
		{"", "192.0.2.1 192.0.2.2", "several addresses"},
	} {
		write(t, "corosync.conf", "totem {\nip_version: "+c.version+"\n}\nnodelist {\nnode {\nring0_addr: a\n}\n}\n")
		o := &initOptions{env: &tool.Env{Stderr: io.Discard}, corosync: "corosync.conf"}
		o.lookup = func(context.Context, string, string) (found []netip.Addr, _ error) {
			for text := range strings.FieldsSeq(c.found) {
				found = append(found, netip.MustParseAddr(text))
			}
			return found, nil
		}
		nodes, err := o.fromCorosync(t.Context(), nil)
		if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && (nodes[0].Name != "a" || nodes[0].Interfaces[0].Addr.String() != c.want) {
			t.Errorf("%+v: got %+v, %v", c, nodes, err)
		}
	}
}
