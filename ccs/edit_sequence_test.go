package ccs

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// editedSetup is a kind of cluster. device is "" if its nodes have no fence methods.
type editedSetup struct {
	settings, device, agent string
	witnesses               bool
}

func (s editedSetup) source() Source {
	var nodes strings.Builder
	for i := 1; i <= 3; i++ {
		method := ""
		if s.device != "" && (i < 3 || !s.witnesses) {
			method = fmt.Sprintf("fence { first { %s { port = %d } } }", s.device, i)
		}
		fmt.Fprintf(&nodes, "m%d { ip_interfaces { eth0 = \"192.0.2.%[1]d\" } %s }\n", i, method)
	}
	devices := ""
	if s.device != "" {
		devices = fmt.Sprintf("%s { agent = %q }", s.device, s.agent)
	}
	return Source{
		Cluster: fmt.Appendf(nil, `cluster { name = "farm" lock_gulm { servers = ["m1", "m2", "m3"] %s } }`, s.settings),
		Nodes:   fmt.Appendf(nil, "nodes {\n%s}\n", &nodes), Fence: fmt.Appendf(nil, "fence_devices { %s }", devices),
	}
}

// edit makes one change that the manual allows. number is new in each call.
func (s editedSetup) edit(src Source, c *Config, rnd *rand.Rand, number int) (Source, error) {
	addr := netip.AddrFrom4([4]byte{192, 0, 2, byte(number)})
	fresh := Node{Name: fmt.Sprint("m", number), Interfaces: []Interface{{Addr: addr}}}
	old, servers := c.Nodes[rnd.IntN(len(c.Nodes))].Name, len(c.Lock.Servers)
	switch choice := rnd.IntN(5); {
	case choice == 0 && s.witnesses && servers < 5:
		src, err := AddNode(src, fresh)
		if err != nil {
			return src, err
		}
		return AddServers(src, fresh.Name)
	case choice <= 1:
		if s.device != "" {
			fresh.Methods = []Method{{Name: "first", Uses: []Use{{Device: s.device, Params: []Param{{Key: "port", Value: fmt.Sprint(number)}}}}}}
		}
		return AddNode(src, fresh)
	case c.IsServer(old) && servers > 3:
		return RemoveServers(src, old)
	case c.IsServer(old):
		return MoveServer(src, old, addr)
	case choice == 2 && servers < 5:
		return AddServers(src, old)
	case choice == 3:
		return RenameNode(src, old, fresh.Name)
	}
	return RemoveNode(src, old)
}

func TestEdit_RandomSequencesStayValid(t *testing.T) {
	first := proctest.FirstSeed(t, 1)
	for seed := first; seed-first < proctest.Size[uint64](3, 100); seed++ {
		for name, s := range map[string]editedSetup{
			"PDU":         {device: "pdu", agent: "fence_apc"},
			"witness":     {device: "pdu", agent: "fence_apc", settings: `fence_servers = "no"`, witnesses: true},
			"watchdog":    {device: "dog", agent: "fence_watchdog"},
			"script":      {settings: `fence_command = "/usr/local/sbin/fence"`},
			"leases only": {settings: "cluster_lease = 30"},
		} {
			src, rnd := s.source(), rand.New(rand.NewPCG(seed, 0))
			for number := 4; number < 50; number++ {
				c, err := Parse(src)
				if err == nil {
					src, err = s.edit(src, c, rnd, number)
				}
				if err != nil {
					t.Fatalf("%s, seed %d: %v\n%s\n%s", name, seed, err, src.Cluster, src.Nodes)
				}
			}
		}
	}
}

func TestRemoveServers_OnlyAWitnessLeavesTheNodes(t *testing.T) {
	for setup, want := range map[editedSetup]int{
		{device: "pdu", agent: "fence_apc", settings: `fence_servers = "no"`, witnesses: true}: 2,
		{settings: `fence_command = "/usr/local/sbin/fence"`}:                                  3,
		{settings: "cluster_lease = 30"}:                                                       3,
	} {
		src, err := RemoveServers(setup.source(), "m2", "m3", "m3")
		if err != nil {
			t.Fatal(err)
		}
		if c, err := Parse(src); err != nil || len(c.Nodes) != want {
			t.Errorf("%+v: %v\n%s", setup, err, src.Nodes)
		}
	}
}
