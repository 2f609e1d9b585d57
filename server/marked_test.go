//go:build e2e

package server

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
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
