//go:build e2e

package lockserver

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestSealedFiles: a password is changed while the servers run. What they return can be written to
// their configuration folder: it does not show the password, the servers start with it, and
// fence_node knows the password.
func TestSealedFiles(t *testing.T) {
	f := newSerialFarm(t, localcluster.Config{})
	master := f.StartServers()
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	var now *gulmv1.ConfigurationReply
	read := func() string {
		var err error
		if now, err = f.Admin(master).Configuration(ctx, &gulmv1.ConfigurationRequest{}); err != nil {
			return err.Error()
		}
		return ""
	}
	proctest.Eventually(f.T, read)
	files := now.GetFiles()
	files.Fence = strings.Replace(files.GetFence(), `verify = "no"`, `verify = "no" passwd = "geheim"`, 1)
	if _, err := f.Admin(master).Configure(ctx, &gulmv1.ConfigureRequest{Base: 1, Files: files, Operator: "alice"}); err != nil {
		t.Fatal(err)
	}

	proctest.Eventually(f.T, read)
	for name, text := range map[string]string{
		"cluster.ccs": now.GetFiles().GetCluster(), "nodes.ccs": now.GetFiles().GetNodes(), "fence.ccs": now.GetFiles().GetFence(),
	} {
		f.WriteFile(name, text)
	}
	server := f.Standbys(master)[0]
	f.Stop(server)
	f.StartServer(server)
	f.Master()
	proctest.Eventually(f.T, func() string {
		if s, err := f.Status(server); err != nil || s.GetConfiguration() != 2 || len(s.GetDifferingFiles()) > 0 {
			return s.String()
		}
		return ""
	})

	t.Setenv("GULM_DATA_DIR", f.Machine(server).DataDir)
	proctest.Eventually(f.T, func() string { // the server stores it after it has begun to use it
		config, err := serverconf.FenceConfig(f.ConfigDir())
		if err != nil {
			return err.Error()
		}
		plan, _ := config.FencePlan("fs01")
		if p := plan.Methods[0].Steps[0].Params; p[len(p)-1].Value != "geheim" {
			return fmt.Sprintf("fence_node uses %v", p)
		}
		return ""
	})

	for _, name := range f.Servers { // a running server may rename a file that the walk has listed
		f.Kill(name)
	}
	err := filepath.WalkDir(f.Dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), "geheim") {
			t.Errorf("%s shows the password", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
