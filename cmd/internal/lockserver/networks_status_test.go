//go:build e2e

package lockserver

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// patientFarm starts the servers of twoNetworks with an expiry time that no delay of a test reaches, and returns the master.
func patientFarm(t *testing.T) (*farm, string) {
	t.Helper()
	ip(t, slices.Concat([]string{"link set lo up"}, addresses("add", 1), addresses("add", 2))...)
	f := twoNetworks(t, localcluster.Config{Settings: "heartbeat_rate = 0.5 allowed_misses = 29", ServerArgs: []string{"--leader-lease=10s"}})
	return f, f.StartServers()
}

// TestNetworks_ServerWithAnotherAddress: it cannot start, and its machine has no node daemon that could tell where it is.
func TestNetworks_ServerWithAnotherAddress(t *testing.T) {
	if ranIsolated(t, "ip link set lo up") {
		return
	}
	f, master := patientFarm(t)
	moved := f.Standbys(master)[0]
	f.Stop(moved)
	ip(t, "address add 10.1.0.33/32 dev lo")
	for i, name := range []string{"lk1", "lk2", "lk3"} {
		for _, address := range []string{fmt.Sprint("10.1.0.", 11+i), fmt.Sprint("10.2.0.", 11+i)} {
			if name == moved {
				ip(t, "address delete "+address+"/32 dev lo")
			} else {
				ip(t, "route replace local "+address+" dev lo src 10.1.0.33 table local")
			}
		}
	}
	f.WaitLog(proctest.Start(t, f.Machine(moved).ServerCommand()), "does not have the address yet")
	proctest.Eventually(t, func() string {
		s, err := f.Status(master)
		got := map[string]string{}
		for _, n := range s.GetNodes() {
			if n.GetMovedTo() != "" {
				got[n.GetName()] = n.GetMovedTo()
			}
		}
		if len(got) != 1 || got[moved] != "10.1.0.33" {
			return fmt.Sprintf("%s has moved, and the master knows of %v: %v", moved, got, err)
		}
		return ""
	})
}

// TestNetworks_PacketLoss: every third packet of a node is lost, which delays no heartbeat for long.
func TestNetworks_PacketLoss(t *testing.T) {
	const rules = "add table ip loss; add chain ip loss in { type filter hook input priority 0; }; " +
		"add rule ip loss in ip saddr 10.1.0.14 meta length > 64 numgen inc mod 3 0 drop"
	if ranIsolated(t, "nft '"+rules+"'") {
		return
	}
	f, master := patientFarm(t)
	cfg := f.Machine("fs01").ClientConfig()
	cfg.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
		return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(10, 1, 0, 14)}}).DialContext(ctx, "tcp", address)
	}
	node, err := client.Dial(t.Context(), cfg)
	f.Must(err)
	defer node.Close()
	if out, err := exec.CommandContext(t.Context(), "nft", rules).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	proctest.Eventually(t, func() string {
		s, err := f.Status(master)
		if !slices.ContainsFunc(s.GetWaits(), func(w *gulmv1.Wait) bool { return w.GetKind() == "node_stalls" && w.GetNode() == "fs01" }) {
			return fmt.Sprintf("the status has: %s: %v", strings.Join(s.GetWaitingFor(), "; "), err)
		}
		return ""
	})
}
