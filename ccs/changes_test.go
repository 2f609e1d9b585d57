package ccs

import (
	"fmt"
	"strings"
	"testing"
)

// TestChanges changes the base configuration and compares all changes with their effects.
func TestChanges(t *testing.T) {
	now, term := " | "+effectNow, " | "+effectTerm
	extra := `lk4 { ip_interfaces { eth0 = "10.9.0.14" } fence { power { pdu { port = 5 } } } } lk5 { ip_interfaces { eth0 = "10.9.0.15" } fence { power { pdu { port = 6 } } } } fs01 {`
	for _, c := range []struct {
		name    string
		replace []string
		want    []string
	}{
		{"comments, order and defaults", []string{`ipaddr = "10.9.1.1" login = "gulm"`, `login = 'gulm' ipaddr = "10.9.1.1"`, "heartbeat_rate = 2.0", "max_lockspaces = 256 # default"}, nil},
		{"two at once", []string{"heartbeat_rate = 2.0", "heartbeat_rate = 3 max_locks = 5000000", "geheim-pdu", "geheim-new"}, []string{
			`cluster/lock_gulm/heartbeat_rate: 2.0 -> 3.0 | ` + effectLonger,
			`cluster/lock_gulm/max_locks: 4194304 -> 5000000` + now,
			`fence_devices/pdu/passwd: a secret -> another secret` + now,
		}},
		{"shorter", []string{"heartbeat_rate = 2.0", "heartbeat_rate = 1.5"}, []string{`cluster/lock_gulm/heartbeat_rate: 2.0 -> 1.5 | ` + effectShorter}},
		{"switch", []string{"heartbeat_rate = 2.0", `fence_servers = "no"`}, []string{`cluster/lock_gulm/fence_servers: "yes" -> "no"` + term}},
		{"who manages the kernels' locks", []string{"heartbeat_rate = 2.0", `dlm_master = "servers"`}, []string{
			`cluster/lock_gulm/dlm_master: "nodes" -> "servers" | ` + effectMount, ProtocolKey + `: TCP -> lock servers | ` + effectMount,
		}},
		{"start", []string{"heartbeat_rate = 2.0", `fence_start_delay = 5`}, []string{`cluster/lock_gulm/fence_start_delay: 300.0 -> 5.0 | ` + effectStart}},
		{"cluster name", []string{`"farm7"`, `"farm8"`}, []string{`cluster/name: "farm7" -> "farm8" | refused: ` + refusedName}},
		{"another node", []string{"fs01 {", "fs02 {"}, []string{`nodes/fs01: "10.8.0.21" -> ` + now, `nodes/fs02:  -> "10.8.0.21"` + now}},
		{"unfenced", []string{"fs01 {", "unfenced = ['web-*'] fs01 {"}, []string{`nodes/unfenced:  -> ["web-*"]` + now}},
		{"number and address of a node", []string{`usedev = "eth1"`, "nodeid = 7"}, []string{
			ProtocolKey + `: TCP -> SCTP | ` + effectMount,
			`nodes/fs01/address: "10.8.0.21" -> "10.9.0.21,10.8.0.21"` + now, `nodes/fs01/nodeid:  -> 7 | ` + effectLogin,
		}},
		{"second network", []string{`eth0 = "10.9.0.11"`, `eth0 = "10.9.0.11" eth1 = "10.8.0.11"`, `eth0 = "10.9.0.13"`, `eth0 = "10.9.0.13" eth1 = "10.8.0.13"`}, []string{
			ProtocolKey + `: TCP -> SCTP | ` + effectMount,
			`nodes/lk1/address: "10.9.0.11" -> "10.9.0.11,10.8.0.11"` + now,
			`nodes/lk3/address: "10.9.0.13" -> "10.9.0.13,10.8.0.13"` + now,
		}},
		{"device", []string{"pdu2 {", "pdu3 {", "pdu2 { ", "pdu3 { ", "pdu2 {", "pdu3 {"}, []string{
			`nodes/fs01/fence/2:both/2: pdu2 -> pdu3` + now, `nodes/fs01/fence/2:both/4: pdu2 -> pdu3` + now,
			`fence_devices/pdu2: "/opt/fence_apc" -> ` + now, `fence_devices/pdu3:  -> "/opt/fence_apc"` + now,
		}},
		{"parameter", []string{`lanplus = "yes"`, `cipher = 3`}, []string{`fence_devices/bmc/cipher:  -> "3"` + now, `fence_devices/bmc/lanplus: "yes" -> ` + now}},
		{"one server moves", []string{"10.9.0.13", "10.9.0.33"}, []string{
			`nodes/lk3/address: "10.9.0.13" -> "10.9.0.33" | after a restart of lock server lk3`,
		}},
		{"one server gets another port", []string{"core_port = 50040", "core_port = 50041"}, []string{`nodes/lk2/core_port: 50040 -> 50041 | after a restart of lock server lk2`}},
		{"two servers move", []string{"10.9.0.13", "10.9.0.33", "core_port = 50040", ""}, []string{
			`nodes/lk2/core_port: 50040 -> 40040 | refused: lk2, lk3 would move`,
			`nodes/lk3/address: "10.9.0.13" -> "10.9.0.33" | refused: lk2, lk3 would move`,
		}},
		{"port of all", []string{"heartbeat_rate = 2.0", "raft_port = 7"}, []string{`cluster/lock_gulm/raft_port: 40041 -> 7 | refused: lk1, lk2, lk3 would move`}},
		{
			"port for new servers only",
			[]string{"heartbeat_rate = 2.0", "raft_port = 7", "lk1 {", "lk1 { raft_port = 40041 ", "lk3 {", "lk3 { raft_port = 40041 ", "core_port = 50040", "core_port = 50040 raft_port = 40041"},
			[]string{`cluster/lock_gulm/raft_port: 40041 -> 7` + now},
		},
		{"3 to 5 servers", []string{`"lk3"`, `"lk3", "lk4", "lk5"`, "fs01 {", extra}, []string{
			`cluster/lock_gulm/servers: ["lk1", "lk2", "lk3"] -> ["lk1", "lk2", "lk3", "lk4", "lk5"] | at once; lk4, lk5 join one after the other when they are started with empty disks`,
			`nodes/lk4:  -> "10.9.0.14"` + now, `nodes/lk5:  -> "10.9.0.15"` + now,
		}},
		{"one server instead of three", []string{`"lk1", "lk2", "lk3"`, `"lk2"`}, []string{
			`cluster/lock_gulm/servers: ["lk1", "lk2", "lk3"] -> ["lk2"] | at once; lk1, lk3 leave one after the other and are told to stop`,
		}},
		{"all servers replaced", []string{`"lk1", "lk2", "lk3"`, `"lk4"`, "core_port = 50040", "", "fs01 {", extra}, []string{
			`cluster/lock_gulm/servers: ["lk1", "lk2", "lk3"] -> ["lk4"] | refused: ` + refusedLeave,
			`nodes/lk2/core_port: 50040 -> ` + now,
			`nodes/lk4:  -> "10.9.0.14"` + now, `nodes/lk5:  -> "10.9.0.15"` + now,
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			changes := Changes(mustBase(t), mustBase(t, c.replace...))
			var got []string
			for _, x := range changes {
				if (x.Refusal == "") == (x.Effect == "") {
					t.Errorf("%s has the effect %q and the refusal %q", x.Key, x.Effect, x.Refusal)
				}
				line := fmt.Sprintf("%s: %s -> %s | ", x.Key, x.Before, x.After)
				if x.Refusal != "" {
					line += "refused: " + x.Refusal
				}
				got = append(got, line+x.Effect)
			}
			if len(got) != len(c.want) {
				t.Fatalf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(c.want, "\n"))
			}
			for i := range got {
				if !strings.HasPrefix(got[i], c.want[i]) {
					t.Errorf("got %s\nwant %s", got[i], c.want[i])
				}
			}
		})
	}
}

func TestChanges_StatedProofOfAnUnlistedAgent(t *testing.T) {
	for agent, want := range map[string]int{"/opt/fence_site": 1, "/opt/fence_apc": 0} {
		before := mustBase(t, `"/opt/fence_apc"`, `"`+agent+`"`)
		after := mustBase(t, `"/opt/fence_apc"`, `"`+agent+`" proves = "power"`)
		if changes := Changes(before, after); len(changes) != want || before.Digest() != after.Digest() {
			t.Errorf("%s: the changes are %+v, want %d and the same digest", agent, changes, want)
		}
	}
}
