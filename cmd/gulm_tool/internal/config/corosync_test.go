package config

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"lock_gulmd/proto/host"
)

const sample = `# Please read the corosync.conf.5 manual page
totem {
	cluster_name: farm
	interface {
		linknumber: 0
	}
}
nodelist {
	node {
		name: fs1
		nodeid: 1
		ring0_addr: 2001:db8::1
		ring1_addr: fs1-b
	}
	# node {
	#	ring0_addr: gone
	# }
	node {
		ring0_addr: fs2
	}
}
quorum {
	device {
		name: qnetd
	}
}
`

func TestParse_AsPeopleSaveIt(t *testing.T) {
	want := &Corosync{Name: "farm", Token: 3 * time.Second, Consensus: 3600 * time.Millisecond, Nodes: []CorosyncNode{
		{Line: 9, Name: "fs1", ID: 1, Links: [8]string{"2001:db8::1", "fs1-b"}}, {Line: 18, Links: [8]string{"fs2"}},
	}}
	for name, text := range map[string]string{
		"plain":             sample,
		"BOM and CRLF":      "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"),
		"UTF-16":            "\xfe\xff\x00" + strings.Join(strings.Split(sample, ""), "\x00"),
		"CR":                strings.ReplaceAll(sample, "\n", "\r"),
		"trailing comments": strings.ReplaceAll(sample, "\n", " # note {\n"),
		"no spaces":         strings.NewReplacer(": ", ":", " {", "{").Replace(sample),
		"quotes":            strings.Replace(sample, "name: fs1", `name : "fs1"`, 1),
		"no last line feed": strings.TrimSpace(sample),
	} {
		if got, err := parseCorosync(host.DecodeText([]byte(text))); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestParse_Rejects(t *testing.T) {
	for want, text := range map[string]string{
		"quorum is not closed":             strings.TrimSuffix(sample, "}\n"),
		"line 27: want":                    sample + "}\n",
		"line 11: nodeid":                  strings.Replace(sample, "nodeid: 1", "nodeid: one", 1),
		"line 13: the node has ring0_addr": strings.Replace(sample, "ring1", "ring0", 1),
		"line 17: this node is not":        strings.Replace(sample, "fs1-b\n\t}", "fs1-b", 1),
		"line 2: token":                    "totem {\ntoken: 30s\n}\n",
		"line 2: consensus":                "totem {\nconsensus: -1\n}\n",
		"no nodelist":                      "totem {\n}\n",
		"not text":                         "t\x00o\x00",
		"line 1: want":                     `<cluster name="farm">`,
	} {
		if _, err := parseCorosync([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestParse_EffectiveToken(t *testing.T) {
	for _, c := range []struct {
		totem string
		nodes int
		ms    int64
	}{
		{"", 1, 3000},
		{"", 16, 12100},
		{"token: 0", 3, 3650},
		{"token: 30000", 2, 30000},
		{"token: 30000", 3, 30650},
		{"token: 5000\ntoken_coefficient: 0", 9, 5000},
		{"token_coefficient: 2000", 4, 7000},
		{"interface {\ntoken: 9\n}", 2, 3000},
		{"token_coefficient: 4294967295", maxNodes, 4294967295},
	} {
		got, err := parseCorosync([]byte("totem {\n" + c.totem + "\n}\nnodelist {\n" + strings.Repeat("node {\n}\n", c.nodes) + "}\n"))
		if err != nil {
			t.Fatal(err)
		}
		if got.Token.Milliseconds() != c.ms {
			t.Errorf("%+v: got %v", c, got.Token)
		}
	}
}

func TestParse_EffectiveConsensus(t *testing.T) {
	for totem, ms := range map[string]int64{"": 4380, "consensus: 0": 4380, "token: 30000": 36780, "token: 30000\nconsensus: 50000": 50000} {
		got, err := parseCorosync([]byte("totem {\n" + totem + "\n}\nnodelist {\n" + strings.Repeat("node {\n}\n", 3) + "}\n"))
		if err != nil || got.Consensus.Milliseconds() != ms {
			t.Errorf("%q: got %+v, %v, want %d ms", totem, got, err, ms)
		}
	}
}

func TestParse_MemoryInProportion(t *testing.T) {
	const size = 4 << 20
	fill := func(text string) string { return strings.Repeat(text, size/len(text)) }
	var keys strings.Builder
	for i := 0; keys.Len() < size; i++ {
		fmt.Fprintf(&keys, "%x:\n", i)
	}
	for name, text := range map[string]string{
		"line feeds": fill("\n"), "returns": fill("\r\r\n"), "comments": fill("#\n"), "sections": fill("a{\n}\n"),
		"long value": "a:" + fill("b"), "long section": fill("a") + "{\nb{\n" + fill("c:\n") + "}\n}\n",
		"keys":           "nodelist{\nnode{\n" + keys.String() + "}\n}\n",
		"rejected nodes": "nodelist{\n" + fill("node{\n}\n") + "}\n", "rejected depth": fill("a{\n"),
	} {
		data := []byte(text + "\n" + sample)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parseCorosync(data)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > 4*uint64(len(data)) || (err != nil) != strings.HasPrefix(name, "rejected") {
			t.Errorf("%s: %d bytes for a file of %d: %v", name, used, len(data), err)
		}
	}
}
