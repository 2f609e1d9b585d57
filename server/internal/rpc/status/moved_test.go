package status

import (
	"net/netip"
	"strings"
	"testing"

	"lock_gulmd/ccs"
)

func TestSighting_ShowsOnlyARealMove(t *testing.T) {
	configured, storage := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("198.51.100.1")
	node := &ccs.Node{Addrs: []netip.Addr{configured}, Interfaces: []ccs.Interface{{Addr: configured}, {Addr: storage}}}
	for name, c := range map[string]struct {
		from, own string
		want      bool
	}{
		"at home":                    {"192.0.2.1", "192.0.2.1", false},
		"a new address":              {"192.0.2.33", "192.0.2.33", true},
		"a new address, two nets":    {"192.0.2.33", "198.51.100.1 192.0.2.33", true},
		"masqueraded":                {"203.0.113.9", "192.0.2.1", false},
		"the public address is set":  {"192.0.2.1", "10.0.0.5", false},
		"no address is its own":      {"203.0.113.9", "10.0.0.5", false},
		"an unlisted second network": {"10.0.0.5", "10.0.0.5 192.0.2.1", false},
		"the first link is down":     {"198.51.100.1", "198.51.100.1", false},
	} {
		x := sighting{from: netip.MustParseAddr(c.from)}
		for a := range strings.FieldsSeq(c.own) {
			x.own = append(x.own, netip.MustParseAddr(a))
		}
		if got := x.showsMove(node); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
