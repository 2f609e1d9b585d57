package config

import (
	"bytes"
	"reflect"
	"regexp"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func FuzzParse(f *testing.F) {
	f.Add([]byte("# comment\ntotem {\n\tcluster_name: \"farm\"\n\tinterface {\n\t\tlinknumber: 0\n\t}\n}\nnodelist {\n\tnode {\n\t\tring0_addr: 192.0.2.1 # first\n" +
		"\t\tnodeid: 1\n\t}\n\tnode {\n\t\tring7_addr: fs2\n\t}\n\tnode {\n\t}\n}\n"))
	f.Add([]byte("\ufefftotem {\r\ntoken: 4294967295\ntoken_coefficient: 9\nconsensus: 1\nip_version: ipv4\n}\nnodelist {\nnode {\nname: a\n}\n}"))
	f.Add([]byte("nodelist {\nnode {\nname: a\nname: b\n"))
	namesPlace := regexp.MustCompile(`^(line \d+: |the section |it )`)
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		c, err := parseCorosync(data)
		if err != nil {
			if !namesPlace.MatchString(err.Error()) {
				t.Errorf("%q names no place", err)
			}
			return
		}
		if len(c.Nodes) == 0 || c.Token <= 0 || c.Consensus <= 0 {
			t.Errorf("accepted as %+v", c)
		}
		lines := bytes.Count(data, []byte("\n")) + bytes.Count(data, []byte("\r")) + 1
		for _, n := range c.Nodes {
			if n.Line < 1 || n.Line > lines {
				t.Errorf("a node is on line %d of %d", n.Line, lines)
			}
		}
		longer, err := parseCorosync([]byte(string(data) + "\nquorum {\nname: other\ntoken: 1\n} # end\n"))
		if err != nil || !reflect.DeepEqual(longer, c) {
			t.Errorf("another section turns %+v into %+v, %v", c, longer, err)
		}
	})
}
