package ccs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// TestConvert_otherLockManager: a cluster.conf of cman has no lock servers, so the first nodes become
// that. Hosts without an address are left to the operator, and named.
func TestConvert_otherLockManager(t *testing.T) {
	for nodes, servers := range map[int]string{1: `["n1"]`, 2: `["n1"]`, 3: `["n1", "n2", "n3"]`, 7: `["n1", "n2", "n3"]`} {
		conf := `<cluster name="a"><cman/><clusternodes>`
		for i := range nodes {
			conf += fmt.Sprintf(`<clusternode name="n%d"><fence><method name="single"><device name="human" nodename="n%[1]d"/></method></fence></clusternode>`, i+1)
		}
		conf += `</clusternodes><fencedevices><fencedevice name="human" agent="fence_manual"/></fencedevices></cluster>`

		files, notes, err := Convert([]byte(conf), func(host string) (string, error) {
			if host == "n1" {
				return "", errors.New("no such host")
			}
			return "10.0.0." + host[1:], nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if text := string(files[ClusterFile]); !strings.Contains(text, "servers = "+servers) || !strings.Contains(text, "heartbeat_rate = 15.0") {
			t.Errorf("%d nodes: %s", nodes, text)
		}
		if all := strings.Join(notes, "\n"); !strings.Contains(all, "another lock manager") || !strings.Contains(all, "the address of n1 is not known") {
			t.Errorf("%d nodes: notes %s", nodes, all)
		}
		_, err = Parse(Source{Cluster: files[ClusterFile], Nodes: files[NodesFile], Fence: files[FenceFile]})
		if err == nil || !strings.Contains(err.Error(), "has 1 fault") || !strings.Contains(err.Error(), "ADDRESS") {
			t.Errorf("%d nodes: %v", nodes, err)
		}
	}
	for _, text := range []string{"", "cluster { }", "<html/>", "<cluster>"} {
		if _, _, err := Convert([]byte(text), nil); err == nil {
			t.Errorf("%q was converted", text)
		}
	}
}

// TestConvert_timeout: attributes are text, also those that are numbers here.
func TestConvert_timeout(t *testing.T) {
	files, _, err := Convert([]byte(`<cluster name="a"><gulm><lockserver name="n1"/></gulm><clusternodes>
<clusternode name="n1"><fence><method name="1"><device name="kd" timeout="20"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="kd" agent="fence_kdump" timeout="10"/></fencedevices></cluster>`), func(string) (string, error) { return "10.0.0.1", nil })
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := Parse(Source{Cluster: files[ClusterFile], Nodes: files[NodesFile], Fence: files[FenceFile]})
	if err != nil {
		t.Fatal(err)
	}
	if d, _ := cfg.Device("kd"); d.Timeout.Seconds() != 10 || cfg.Nodes[0].Methods[0].Uses[0].Timeout.Seconds() != 20 {
		t.Errorf("%+v", cfg)
	}
}

// TestConvert_similarNames: devices whose names become the same must not become one, since a node would be
// fenced by the outlet of another. Lock servers may stand in an attribute.
func TestConvert_similarNames(t *testing.T) {
	files, notes, err := Convert([]byte(`<cluster name="a"><gulm servers="n1, n2,n3"/><clusternodes>
<clusternode name="n1"><fence><method name="1"><device name="rack/1" port="1"/></method></fence></clusternode>
<clusternode name="n2"><fence><method name="1"><device name="rack 1" port="1"/></method></fence></clusternode>
<clusternode name="n3"><fence><method name="1"><device name="rack_1" port="1"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="rack_1" agent="fence_apc" ipaddr="10.0.9.3"/><fencedevice name="rack 1" agent="fence_apc" ipaddr="10.0.9.2"/>
<fencedevice name="rack/1" agent="fence_apc" ipaddr="10.0.9.1"/></fencedevices></cluster>`), func(host string) (string, error) { return "10.0.0." + host[1:], nil })
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := Parse(Source{Cluster: files[ClusterFile], Nodes: files[NodesFile], Fence: files[FenceFile]})
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		plan, _ := cfg.FencePlan(node)
		if got := paramsOf(plan.Methods[0].Steps[0]); !strings.Contains(got, "ipaddr=10.0.9."+node[1:]) {
			t.Errorf("%s is fenced by %s", node, got)
		}
	}
	if all := strings.Join(notes, "\n"); len(cfg.Lock.Servers) != 3 || strings.Contains(all, "lockserver") || strings.Contains(all, "servers") {
		t.Errorf("lock servers %q, notes %s", cfg.Lock.Servers, all)
	}
}

// TestConvert_latin1: files of that time are not always UTF-8.
func TestConvert_latin1(t *testing.T) {
	const conf = `<cluster name="a"><gulm servers="n1"/><clusternodes>
<clusternode name="n1"><fence><method name="1"><device name="pdu" port="1"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="pdu" agent="fence_apc" ipaddr="10.0.9.1" login="Schl` + "\xfc" + `ssel"/></fencedevices></cluster>`
	resolve := func(string) (string, error) { return "10.0.0.1", nil }
	for _, encoding := range []string{"ISO-8859-1", "latin1", "ISO-8859-15", "windows-1252"} {
		files, _, err := Convert([]byte(`<?xml version="1.0" encoding="`+encoding+`"?>`+conf), resolve)
		if err != nil || !strings.Contains(string(files[FenceFile]), `"Schlüssel"`) {
			t.Errorf("%s: %v, %s", encoding, err, files[FenceFile])
		}
	}
	if _, _, err := Convert([]byte(`<?xml version="1.0" encoding="EBCDIC"?>`+conf), resolve); err == nil || !strings.Contains(err.Error(), "EBCDIC") {
		t.Errorf("an unknown encoding: %v", err)
	}
	for _, encoding := range []string{"UTF-8", "utf8"} {
		if files, _, err := Convert([]byte(`<?xml version="1.0" encoding="`+encoding+`"?>`+conf), resolve); err == nil {
			t.Errorf("Latin-1 that claims to be %s gives %s", encoding, files[FenceFile])
		}
	}
	for _, encoding := range []string{"UTF-8", "UTF-16", "latin1"} {
		for form, data := range asSaved(t, `<?xml version="1.0" encoding="`+encoding+`"?>`+strings.Replace(conf, "\xfc", "ü", 1)) {
			if files, _, err := Convert(data, resolve); err != nil || !strings.Contains(string(files[FenceFile]), `"Schlüssel"`) {
				t.Errorf("%s that claims to be %s: %v, %s", form, encoding, err, files[FenceFile])
			}
		}
	}
}
