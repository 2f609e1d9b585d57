package corosync

import (
	"reflect"
	"strings"
	"testing"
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
	want := &Config{Name: "farm", Nodes: []Node{
		{Line: 9, Name: "fs1", ID: 1, Links: [8]string{"2001:db8::1", "fs1-b"}}, {Line: 18, Links: [8]string{"fs2"}},
	}}
	for name, text := range map[string]string{
		"plain":             sample,
		"BOM and CRLF":      "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"),
		"CR":                strings.ReplaceAll(sample, "\n", "\r"),
		"trailing comments": strings.ReplaceAll(sample, "\n", " # note {\n"),
		"no spaces":         strings.NewReplacer(": ", ":", " {", "{").Replace(sample),
		"quotes":            strings.Replace(sample, "name: fs1", `name : "fs1"`, 1),
		"no last line feed": strings.TrimSpace(sample),
	} {
		if got, err := Parse([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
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
		"no nodelist":                      "totem {\n}\n",
		"UTF-16":                           "\xff\xfet\x00o\x00",
		"line 1: want":                     `<cluster name="farm">`,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
