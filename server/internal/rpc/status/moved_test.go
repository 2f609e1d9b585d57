package status

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

func TestMovedTo_NeedsACurrentCallOfTheOriginal(t *testing.T) {
	const moved = "192.0.2.33"
	for name, c := range map[string]struct {
		beatFrom, configured string
		after                time.Duration
		want                 string
	}{
		"its heartbeats come from there": {moved, "192.0.2.1", 0, moved},
		"the original runs":              {"192.0.2.1", "192.0.2.1", 0, ""},
		"the original runs behind NAT":   {"203.0.113.9", "192.0.2.1", 0, ""},
		"its earlier boot is silent":     {"192.0.2.1", "192.0.2.1", time.Minute, moved},
		"it has stopped calling":         {moved, "192.0.2.1", 2 * time.Minute, ""},
		"a move was configured since":    {moved, "192.0.2.44", 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := clusterWithNodeAt(t, "192.0.2.1")
			m := &Model{cfg: Config{Cluster: func() *ccs.Config { return cluster }}}
			m.NoteHeartbeat("fs1", c.beatFrom)
			m.NoteAddresses("fs1", moved, [][]byte{netip.MustParseAddr(moved).AsSlice()})
			cluster = clusterWithNodeAt(t, c.configured)
			time.Sleep(c.after)
			if n, _ := cluster.Node("fs1"); m.movedTo(n) != c.want {
				t.Errorf("%s: got %q, want %q", name, m.movedTo(n), c.want)
			}
		})
	}
}

func TestMovedTo_LastsUntilTheNextTestOfALargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const moved = "192.0.2.44"
		cluster := clusterWithNodeAt(t, "192.0.2.1")
		n, _ := cluster.Node("fs1")
		cluster.Nodes = append(cluster.Nodes, make([]ccs.Node, 298)...)
		m := &Model{cfg: Config{Cluster: func() *ccs.Config { return cluster }}}
		m.NoteAddresses("fs1", moved, [][]byte{netip.MustParseAddr(moved).AsSlice()})
		for _, want := range []string{moved, moved, ""} {
			if time.Sleep(400 * time.Second); m.movedTo(n) != want {
				t.Errorf("got %q, want %q", m.movedTo(n), want)
			}
		}
	})
}

func clusterWithNodeAt(t *testing.T, address string) *ccs.Config {
	t.Helper()
	c, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "farm" lock_gulm { servers = ["lk1"] } }`),
		Fence:   []byte(`fence_devices { human { agent = "fence_manual" } }`),
		Nodes: []byte(`nodes { lk1 { ip_interfaces { a = "192.0.2.100" } fence { off { human { } } } }
			fs1 { ip_interfaces { a = "` + address + `" } fence { off { human { } } } } }`),
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}
