//go:build e2e

package server_test

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
)

// simulated returns the configuration of a simulated cluster with one text replaced.
// The callers check that it equals the cluster's own without a replacement.
func simulated(t *testing.T, old, changed string) *ccs.Config {
	t.Helper()
	var nodes strings.Builder
	for i := range 6 {
		name, address := fmt.Sprint("lk", i+1), fmt.Sprint("127.0.1.", i+1)
		if i >= 3 {
			name, address = fmt.Sprint("n", i-2), fmt.Sprint("127.0.2.", i-2)
		}
		fmt.Fprintf(&nodes, "  %s { ip_interfaces { eth0 = %q } fence { power { switch { port = %q } } } }\n", name, address, name)
	}
	src := []string{
		`cluster { name = "sim" lock_gulm { servers = ["lk1", "lk2", "lk3"] heartbeat_rate = 2.000 allowed_misses = 2 fence_servers = "no" } }`,
		"nodes {\n" + nodes.String() + "}\n",
		`fence_devices { switch { agent = "fence_sim" } }`,
	}
	for i := range src {
		src[i] = strings.Replace(src[i], old, changed, 1)
	}
	config, err := ccs.Parse(ccs.Source{Cluster: []byte(src[0]), Nodes: []byte(src[1]), Fence: []byte(src[2])})
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// TestConfig_FilesOfMachineAreIgnored: a server whose files are old or edited joins with the
// configuration of the cluster, and says in what its files differ.
func TestConfig_FilesOfMachineAreIgnored(t *testing.T) {
	for name, c := range map[string]struct{ old, changed, key string }{
		"heartbeat rate": {"heartbeat_rate = 2.000", "heartbeat_rate = 3.000", "heartbeat_rate"},
		"a limit":        {"allowed_misses = 2", "allowed_misses = 2 max_locks = 1000", "max_locks"},
		"an address":     {`"127.0.2.3"`, `"127.0.2.30"`, "nodes/n3"},
		"a fence agent":  {`"fence_sim"`, `"fence_other"`, "fence_devices"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				w.configuration(w.Master())
				same := w.Config
				odd := w.others(w.Master())[0]
				w.KillServer(odd)
				w.Config = simulated(t, c.old, c.changed)
				w.StartServer(odd)
				w.Config = same
				w.boot("n1").take("r", client.EX)
				w.Await(10*time.Second, "the server with other files", func() bool {
					st := w.status(odd)
					return st.GetLocks() == 1 && st.GetConfiguration() == 1 && len(st.GetDifferingFiles()) > 0
				})
				if keys := w.status(odd).GetDifferingFiles(); !strings.Contains(strings.Join(keys, " "), c.key) {
					t.Errorf("it says that its files differ in %q, not in %s", keys, c.key)
				}
				if n := len(w.logs.find("servers refuse each other")); n > 0 {
					t.Errorf("servers have refused each other %d times", n)
				}
			})
		})
	}
}

// TestConfig_FoundersMustAgree: the files count until a cluster is founded, so it is not founded while
// they differ, and the servers say in what.
func TestConfig_FoundersMustAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, logs: newLogRecorder()}
		w.Cluster = gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Log: slog.New(w.logs)})
		defer w.Close()
		defer w.closeConns()
		same := w.Config
		if simulated(t, "", "").Digest() != same.Digest() {
			t.Fatal("the test's own copy of the configuration differs")
		}
		w.StartServer("lk1")
		w.StartServer("lk2")
		w.Config = simulated(t, "heartbeat_rate = 2.000", "heartbeat_rate = 3.000")
		w.StartServer("lk3")
		w.Config = same

		time.Sleep(time.Minute)
		if master := w.Master(); master != "" {
			t.Errorf("%s is the master", master)
		}
		said := w.logs.find("servers refuse each other", "host=lk3")
		if len(said) == 0 || !strings.Contains(said[0].Attrs["keys"], "heartbeat_rate") {
			t.Errorf("lk3 says %v", said)
		}
		if n := len(said); n > 6 {
			t.Errorf("it says so %d times in a minute", n)
		}
		if why := w.status("lk3").GetRefusalReasons(); !strings.Contains(why["lk1"]+why["lk2"], "heartbeat_rate") {
			t.Errorf("the reasons are %q", why)
		}
		if why := w.status("lk3").GetRefusals(); len(why) == 0 || !strings.Contains(why[0], "heartbeat_rate") {
			t.Errorf("its status says %q", why)
		}

		w.KillServer("lk3")
		w.StartServer("lk3")
		w.AwaitMaster(time.Minute)
	})
}

// TestConfig_OtherClusterIsRefused: two clusters that were given the same addresses
// do not mix.
func TestConfig_OtherClusterIsRefused(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		same := w.Config
		odd := w.others(w.Master())[0]
		w.KillServer(odd)
		w.Net.Host(odd).Start()
		core, err := w.Net.Host(odd).Listen(":40040")
		if err != nil {
			t.Fatal(err)
		}
		layer, err := w.Net.Host(odd).StreamLayer(":40041")
		if err != nil {
			t.Fatal(err)
		}
		s, err := server.Open(server.Options{
			Cluster: simulated(t, `name = "sim"`, `name = "other"`), Name: odd, Memory: replica.NewMemory(), Core: core,
			Raft: plain{layer, w}, Insecure: true, Fencer: w.Power, Dial: w.Net.Host(odd).Dialer(), Log: slog.New(w.logs).With("host", "odd"),
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if st := s.Status(); st.Quorate || st.Leading || st.Leader != "" {
			t.Errorf("the other cluster's server says %+v", st)
		}
		if len(w.logs.find("servers refuse each other", "host=odd")) == 0 {
			t.Error("no server logs the reason")
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		w.Config = same
		w.boot("n1").take("r", client.EX)
	})
}

// TestConfig_UnknownServerName: a name that is not a server's is refused at once,
// with the remedy.
func TestConfig_UnknownServerName(t *testing.T) {
	_, err := server.Open(server.Options{Cluster: parse(t, loneConfig), Name: "lk9", Core: noPeers{}, Raft: noPeers{}, Insecure: true})
	if err == nil || !strings.Contains(err.Error(), `"lk9" is not among the lock servers`) || !strings.Contains(err.Error(), "--name") {
		t.Errorf("opened: %v", err)
	}
}

// plain is a host's raft stream layer for the addresses of the configuration.
type plain struct {
	raft.StreamLayer
	w *world
}

// Dial implements replica.StreamLayer.
func (p plain) Dial(address string, timeout time.Duration) (net.Conn, error) {
	for _, s := range p.w.Config.Servers() {
		if s.RaftAddr == address {
			address = s.Name + ":40041"
		}
	}
	return p.StreamLayer.Dial(raft.ServerAddress(address), timeout)
}
