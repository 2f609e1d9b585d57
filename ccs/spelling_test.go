package ccs

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// spelled parses a cluster with these keys in lock_gulm and in the use of its fence device, and returns its warnings or faults.
func spelled(lock, use string) (*Config, string) {
	config, err := Parse(Source{
		Cluster: fmt.Appendf(nil, "cluster { name = \"a\" lock_gulm { servers = [\"n1\"] %s\n} }", lock),
		Nodes:   fmt.Appendf(nil, `nodes { n1 { ip_interfaces { eth0 = "192.0.2.1" } fence { m { pdu { %s } } } } }`, use),
		Fence:   []byte(`fence_devices { pdu { agent = "fence_apc" } }`),
	})
	if err != nil {
		return nil, err.Error()
	}
	var said []string
	for _, w := range config.Warnings() {
		said = append(said, w.String())
	}
	return config, strings.Join(said, "\n")
}

func TestDuration_spellings(t *testing.T) {
	for _, tt := range []struct {
		text  string
		want  time.Duration // 0 for a fault
		level uint32
		said  string
	}{
		{`2.0`, 2 * time.Second, 1, ""},
		{`2`, 2 * time.Second, 1, `heartbeat_rate = 2 is an integer, and means one heartbeat every 2s; write 2.0 or "2s"`},
		{`010`, 8 * time.Second, 1, "octal and means 8"},
		{`"2s"`, 2 * time.Second, 2, ""},
		{`'1500ms'`, 1500 * time.Millisecond, 2, ""},
		{`"1m"`, time.Minute, 2, ""},
		{`2s`, 0, 0, `put it in quotes: "2s"`},
		{`"2"`, 0, 0, `such as "2s"`},
		{`"2 seconds"`, 0, 0, `such as "2s"`},
		{`"2m"`, 0, 0, `heartbeat_rate = "2m" is out of range`},
		{`"-2s"`, 0, 0, "out of range"},
	} {
		config, said := spelled("heartbeat_rate = "+tt.text, "port = 1")
		if !strings.Contains(said, tt.said) || tt.said == "" && said != "" || (config == nil) != (tt.want == 0) {
			t.Errorf("%s: %q, want %q", tt.text, said, tt.said)
		} else if config != nil {
			if level, _ := config.Level(); config.Lock.HeartbeatRate != tt.want || level != tt.level {
				t.Errorf("%s: %v at level %d", tt.text, config.Lock.HeartbeatRate, level)
			}
		}
	}
}

// TestDuration_timeout: seconds in quotes have always been possible there, and need no new level.
func TestDuration_timeout(t *testing.T) {
	for text, want := range map[string]uint32{`90`: 1, `"90"`: 1, `"1m30s"`: 2} {
		config, said := spelled("heartbeat_rate = 2.0", "timeout = "+text)
		if config == nil {
			t.Fatal(said)
		}
		if level, _ := config.Level(); level != want || config.Nodes[0].Methods[0].Uses[0].Timeout != 90*time.Second {
			t.Errorf("%s: level %d, %+v", text, level, config.Nodes[0].Methods)
		}
	}
}

func TestOutlet_leadingZero(t *testing.T) {
	for text, want := range map[string]struct{ sent, said string }{
		`010`: {"8", "nodes.ccs:1: port = 010 is sent to the agent as 8"}, `07`: {"7", "as 7"}, `0x10`: {"16", "as 16"}, `-010`: {"-8", "as -8"},
		`10`: {"10", ""}, `0`: {"0", ""}, `-7`: {"-7", ""}, `"010"`: {"010", ""}, `1e1`: {"1e1", ""}, `01.10`: {"01.10", ""},
	} {
		config, said := spelled("heartbeat_rate = 2.0", "port = "+text)
		if config == nil || config.Nodes[0].Methods[0].Uses[0].Params[0].Value != want.sent || !strings.Contains(said, want.said) || want.said == "" && said != "" {
			t.Errorf("%s: %q, %+v", text, said, config)
		}
	}
}

func TestAdmit_RejectsMisleadingTextUnlessStored(t *testing.T) {
	plain, _ := spelled("heartbeat_rate = 2.0", "port = 1")
	for _, tt := range []struct{ lock, use, want string }{
		{"", "port = 010", "as 8"},
		{"", "key = 0x10", "as 16"},
		{"", "port = 1 timeout = 060", "means 48"},
		{"allowed_misses = 010", "port = 1", "means 8"},
		{"# patient\rallowed_misses = 9", "port = 1", "CR alone"},
		{"allowed_misses = 0x10", `port = "010"`, "<nil>"},
	} {
		config, said := spelled(tt.lock, tt.use)
		if config == nil {
			t.Fatal(said)
		}
		for _, stored := range []*Config{nil, plain} {
			if got := fmt.Sprint(config.Admit(t.Context(), stored, nil)); !strings.Contains(got, tt.want) {
				t.Errorf("%+v: %s", tt, got)
			}
		}
		changed, _ := spelled("core_port = 7\n"+tt.lock, tt.use+` login = "x"`)
		if err := changed.Admit(t.Context(), config, nil); err != nil {
			t.Errorf("%+v is stored: %v", tt, err)
		}
	}
	stored, _ := spelled("", "port = 010")
	if other, _ := spelled("", "port = 011"); other.Admit(t.Context(), stored, nil) == nil {
		t.Error("a stored number has excused another one")
	}
	for _, text := range []string{"+1", "1_0", "0b10", "0o10", "0x1p4", "08"} {
		if config, _ := spelled("", "port = "+text); config != nil {
			t.Errorf("%s is read as a number", text)
		}
	}
}

func TestLineEnds_loneCR(t *testing.T) {
	const hint = "cluster.ccs:1: a line ends with CR alone"
	if _, err := Parse(Source{Cluster: []byte("# farm\rcluster {\r}\r")}); err == nil || !strings.Contains(err.Error(), hint) {
		t.Errorf("a comment first: %v", err)
	}
	if config, said := spelled("heartbeat_rate = 2.0 # fast\rallowed_misses = 9", "port = 1"); config == nil || !strings.Contains(said, hint) {
		t.Errorf("a hidden key: %q", said)
	}
	if _, said := spelled("heartbeat_rate = 2.0 # fast\r\n\rallowed_misses = 9 # many\r", "port = 1"); said != "" {
		t.Errorf("nothing hidden: %q", said)
	}
}
