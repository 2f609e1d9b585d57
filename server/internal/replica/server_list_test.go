package replica

import (
	"testing"
)

func TestServerList_HasEachServerOnce(t *testing.T) {
	for name, list := range map[string][]Peer{
		"sound":            {{Name: "a", RaftAddr: "a:1"}, {Name: "b", RaftAddr: "b:1"}},
		"name twice":       {{Name: "a", RaftAddr: "a:1"}, {Name: "a", RaftAddr: "b:1"}},
		"address twice":    {{Name: "a", RaftAddr: "a:1"}, {Name: "b", RaftAddr: "a:1"}},
		"without this one": {{Name: "b", RaftAddr: "b:1"}},
	} {
		if errs := (Config{Server: "a", Servers: list}).validateServers(); (errs == nil) != (name == "sound") {
			t.Errorf("%s: %v", name, errs)
		}
	}
}
