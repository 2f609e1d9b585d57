//go:build e2e

package server

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
)

// TestMarked_NoAutomaticBootstrap: one marked server is enough, whichever it is. An operator can still bootstrap.
func TestMarked_NoAutomaticBootstrap(t *testing.T) {
	for _, marked := range []string{"", "lk1", "lk3"} {
		withWired(t, func(t *testing.T, w *wired) {
			var servers []*Server
			for i, name := range w.config.Lock.Servers {
				opt := w.options(i, "server/"+name)
				opt.Marked = func() bool { return name == marked }
				servers = append(servers, w.open(opt))
			}
			time.Sleep(10 * time.Second)
			status := servers[0].Status()
			if (status.Cluster == "") != (marked != "") {
				t.Fatalf("%q is marked, and the cluster ID is %q", marked, status.Cluster)
			}
			if marked == "" {
				return
			}
			if before, _, _ := strings.Cut(fmt.Sprint(status.Waits), "gulm_tool bootstrap"); !strings.Contains(before, "gulm_tool recover") {
				t.Errorf("recover is not offered first: %q", status.Waits)
			}
			w.must(servers[0].replica.Found(replica.Founding{Former: "wired"}))
		})
	}
}

// TestUnfitFiles_NoBootstrap: an operator can still reinitialize a cluster that had stored such files.
func TestUnfitFiles_NoBootstrap(t *testing.T) {
	for params, why := range map[string]string{
		`port = 010`:                 "port = 010 is sent to the agent as 8",
		`port = "010"`:               "",
		`port = 1 option = "off"`:    "does not reboot the node",
		`port = 1 option = "reboot"`: "",
	} {
		for _, hasRun := range []bool{false, true} {
			withWired(t, func(t *testing.T, w *wired) {
				source := w.config.Source()
				source.Nodes = bytes.Replace(source.Nodes, []byte("port = 1"), []byte(params), 1)
				var err error
				w.config, err = ccs.Parse(source)
				w.must(err)
				var servers []*Server
				for i, name := range w.config.Lock.Servers {
					opt := w.options(i, "server/"+name)
					opt.Marked = func() bool { return hasRun }
					servers = append(servers, w.open(opt))
				}
				time.Sleep(10 * time.Second)
				if hasRun {
					w.must(servers[0].replica.Found(replica.Founding{Former: "wired"}))
					return
				}
				status := servers[0].Status()
				if (status.Cluster == "") != (why != "") || !strings.Contains(fmt.Sprint(status.Waits), why) {
					t.Fatalf("%s: cluster ID %q, waits %q", params, status.Cluster, status.Waits)
				}
				for _, f := range []replica.Founding{{}, {Former: "wired"}} {
					if err := servers[0].replica.Found(f); err == nil || !strings.Contains(err.Error(), why) {
						t.Errorf("%s: bootstrap with %+v: %v", params, f, err)
					}
				}
			})
		}
	}
}

// TestHasSession_CountsOnlyFromNodes: a certificate that may only read must not prevent a bootstrap.
func TestHasSession_CountsOnlyFromNodes(t *testing.T) {
	for name, counts := range map[string]bool{"node/lk2": true, "observer/monitor": false} {
		withWired(t, func(t *testing.T, w *wired) {
			opt := w.options(0, "server/lk1")
			opt.Marked = func() bool { return false }
			s := w.open(opt)
			conn, err := grpc.NewClient("passthrough:///"+w.config.Servers()[0].CoreAddr, grpc.WithContextDialer(w.dial),
				grpc.WithTransportCredentials(credentials.NewTLS(identity.Dialing(w.issue(name), nil))))
			w.must(err)
			defer conn.Close()
			_, err = gulmv1.NewCoreServiceClient(conn).Locate(t.Context(), &gulmv1.LocateRequest{HasSession: true})
			w.must(err)
			if lost := s.Status().DataLost; lost != counts {
				t.Errorf("%s: data lost: %v", name, lost)
			}
		})
	}
}

// TestReinstalledServers_NoBootstrapBesideASession: the servers have neither data nor a mark, and start at the same moment.
func TestReinstalledServers_NoBootstrapBesideASession(t *testing.T) {
	for _, loggedOut := range []bool{false, true} {
		withWired(t, func(t *testing.T, w *wired) {
			var addresses []string
			for _, s := range w.config.Servers() {
				addresses = append(addresses, s.CoreAddr)
			}
			var ports atomic.Pointer[wired] // the node dials while they are replaced
			install := func() (servers []*Server) {
				fresh := &wired{t: t, ca: w.ca, config: w.config, ports: map[string]*bufconn.Listener{}}
				fresh.readCA()
				for address := range w.ports {
					fresh.ports[address] = bufconn.Listen(1 << 16)
				}
				for i, name := range w.config.Lock.Servers {
					opt := fresh.options(i, "server/"+name)
					opt.Marked = func() bool { return false }
					s, err := Open(opt)
					w.must(err)
					servers = append(servers, s)
				}
				ports.Store(fresh)
				return servers
			}
			stop := func(servers []*Server) {
				for _, s := range servers {
					w.must(s.Close(t.Context()))
				}
			}

			servers := install()
			node, err := client.Dial(t.Context(), client.Config{
				Cluster: "wired", Node: "lk2", Servers: addresses, BootID: "boot", Machine: "lk2", Container: new(bool), Probes: []client.Probe{},
				TLS: identity.Dialing(w.issue("node/lk2"), nil), Socket: filepath.Join(t.TempDir(), "node.sock"),
				Dialer: func(ctx context.Context, address string) (net.Conn, error) { return ports.Load().dial(ctx, address) },
			})
			w.must(err)
			defer node.Close()
			if loggedOut {
				w.must(node.Logout(t.Context()))
			}
			stop(servers)
			time.Sleep(10 * time.Minute)

			servers = install()
			defer stop(servers)
			time.Sleep(10 * time.Second)
			if status := servers[0].Status(); (status.Cluster != "") != loggedOut || status.DataLost == loggedOut {
				t.Errorf("logged out: %v; cluster ID %q, data lost: %v", loggedOut, status.Cluster, status.DataLost)
			}
		})
	}
}

// TestFirstConfiguration_SealedFiles: the key beside the files becomes the cluster's. Without it the cluster still
// gets a configuration, so that the password can be corrected.
func TestFirstConfiguration_SealedFiles(t *testing.T) {
	for _, password := range []string{"geheim", ""} {
		withWired(t, func(t *testing.T, w *wired) {
			dir, key, source := t.TempDir(), newestOrRandom(nil), w.config.Source()
			source.Fence = []byte(`fence_devices { switch { agent = "fence_sim" passwd = "geheim" } }`)
			source, err := ccs.Seal(source, key)
			w.must(err)
			files := map[string][]byte{ccs.ClusterFile: source.Cluster, ccs.NodesFile: source.Nodes, ccs.FenceFile: source.Fence}
			if password != "" {
				files[ccs.KeyFile] = key
			}
			for name, data := range files {
				w.must(os.WriteFile(filepath.Join(dir, name), data, 0o600))
			}
			w.config, err = ReadFiles(dir, t.TempDir())
			w.must(err)
			var s *Server
			for i, name := range w.config.Lock.Servers {
				s = w.open(w.options(i, "server/"+name))
			}
			time.Sleep(10 * time.Second)
			now := s.configuration.current.Load()
			if got := now.Devices[0].Params[0].Secret.Reveal(); now.number != 1 || got != password || bytes.Equal(now.Source().Key, key) != (password != "") {
				t.Errorf("version %d has the password %q, want %q", now.number, got, password)
			}
		})
	}
}

func TestRestoreConfiguration_Rejections(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		base := w.config.Source()
		installed := base
		installed.Cluster = fmt.Appendf(nil, "%s\n# version 5 of the cluster's configuration\n", base.Cluster)
		var err error
		w.config, err = ccs.Parse(installed)
		w.must(err)
		s := w.open(w.options(0, "server/lk1"))
		for _, tt := range []struct {
			old, changed, want string
			r                  rpc.Recovery
		}{
			{`, "lk2", "lk3"`, ``, "<nil>", rpc.Recovery{Version: 6}},
			{`, "lk2", "lk3"`, ``, "has version 5", rpc.Recovery{Version: 4}},
			{`, "lk2", "lk3"`, ``, "<nil>", rpc.Recovery{Version: 4, Chosen: true}},
			{`"lk1", "lk2", `, ``, "not among the lock servers", rpc.Recovery{Version: 6}},
			{"wired", "other", `of cluster "other"`, rpc.Recovery{Version: 6}},
		} {
			tt.r.Files, tt.r.UseFiles = base, true
			tt.r.Files.Cluster = bytes.Replace(base.Cluster, []byte(tt.old), []byte(tt.changed), 1)
			if _, err := s.restoreConfiguration(state.New(), tt.r); !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("%s: %v, want %s", tt.r.Files.Cluster, err, tt.want)
			}
		}
	})
}
