package ccs

import (
	"strings"
	"testing"
	"time"
)

// converted returns the configuration of a cluster.conf with these top elements, and the notes.
func converted(t *testing.T, top string) (*Config, string) {
	t.Helper()
	files, notes, err := Convert([]byte(`<cluster name="a" config_version="3">`+top+`<clusternodes>
<clusternode name="n1" nodeid="7" votes="2"><altname name="n1-b" port="5407"/><unfence><device name="pdu" passwd="geheim"/></unfence>
<fence><method name="1"><device name="pdu" port="1"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="pdu" agent="fence_apc" ipaddr="192.0.2.9"/></fencedevices></cluster>`), func(host string) (string, error) {
		return map[string]string{"n1": "192.0.2.1", "n1-b": "198.51.100.1"}[host], nil
	})
	if err != nil {
		t.Fatal(err)
	}
	config, err := Parse(Source{Cluster: files[ClusterFile], Nodes: files[NodesFile], Fence: files[FenceFile]})
	if err != nil {
		t.Fatalf("%s: %v", top, err)
	}
	return config, strings.Join(notes, "\n")
}

func TestConvert_timing(t *testing.T) {
	for _, tt := range []struct {
		top                string
		expiry, startDelay float64
		note               string
	}{
		{``, 45, 300, ""},
		{`<totem token="120000"/><fence_daemon post_fail_delay="30" post_join_delay="60"/>`, 150, 60, "after 150 s, from token of <totem> and post_fail_delay"},
		{`<totem token="10000" consensus="2000"/>`, 10, 300, "consensus of <totem> is left out"},
		{`<cman deadnode_timeout="21" two_node="1"/>`, 21, 300, "two_node of <cman> is left out"},
		{`<gulm heartbeat_rate="5" allowed_misses="3"/><fence_daemon post_fail_delay="10"/>`, 30, 300, "post_fail_delay"},
		{`<fence_daemon post_fail_delay="-1" post_join_delay="-1"/>`, 45, 86400, "post_fail_delay = -1 is left out"},
		{`<totem token="3600000"/>`, 600, 300, "600 s instead of 3600 s"},
		{`<totem token="1"/>`, 0.3, 300, "out of range"},
		{`<totem token="long"/>`, 45, 300, `token = "long" of <totem> is left out`},
	} {
		config, notes := converted(t, tt.top)
		if off := (config.Expiry() - toDuration(tt.expiry)).Abs(); off > 10*time.Millisecond ||
			config.Lock.FenceStartDelay != toDuration(tt.startDelay) || !strings.Contains(notes, tt.note) {
			t.Errorf("%s: expiry %v, start delay %v, notes:\n%s", tt.top, config.Expiry(), config.Lock.FenceStartDelay, notes)
		}
	}
}

func TestConvert_carriesOverOrNames(t *testing.T) {
	config, notes := converted(t, `<quorumd label="q"/>`)
	if n := config.Nodes[0]; n.ID != 7 || len(n.Addrs) != 2 || n.Addrs[1].String() != "198.51.100.1" {
		t.Errorf("%+v", n)
	}
	for _, dropped := range []string{"<quorumd>", "<unfence>", "votes of <clusternode>", "port of <altname>"} {
		if !strings.Contains(notes, dropped+" is left out") {
			t.Errorf("no note on %s:\n%s", dropped, notes)
		}
	}
	if strings.Count(notes, "left out") != 4 || strings.Contains(notes, "geheim") {
		t.Errorf("notes:\n%s", notes)
	}
	if _, _, err := Convert([]byte("totem {\n\tversion: 2\n}\n"), nil); err == nil || !strings.Contains(err.Error(), "corosync.conf") {
		t.Errorf("a corosync.conf: %v", err)
	}
}
