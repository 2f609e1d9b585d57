package kernel

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
)

// inheriting returns a DLM whose former process has left these notes. Unlike Open, it leaves the real kernel alone.
func inheriting(t *testing.T, notes string) *DLM {
	t.Helper()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "kernel.json"), []byte(notes), 0o600))
	control, err := dlm.New(dlm.Config{RunDir: dir})
	must(t, err)
	t.Cleanup(control.Close)
	return &DLM{control: control, fcntl: &fcntlLocks{dlm: control}}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDLM_HoldsWhatTheFormerProcessLeft(t *testing.T) {
	for notes, want := range map[string]bool{`{}`: false, `{"lockspaces": {"a": {}}}`: true} {
		d := inheriting(t, notes)
		if got := [...]bool{d.Holds(), LeftHolding(d.control.RunDir), len(d.Lockspaces()) > 0}; got != [...]bool{want, want, want} {
			t.Errorf("%s: holds, left holding, has lockspaces: %v", notes, got)
		}
	}
}

func TestFcntl_UsesTheLockspaceOfItsFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1})
		defer c.Close()
		c.StartAll()
		c.AwaitMaster(time.Minute)
		boots := make(chan *gulmtest.Boot)
		c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			boots <- boot
			<-ctx.Done()
		})
		node, err := (<-boots).Dial(t.Context())
		must(t, err)
		d := inheriting(t, `{"lockspaces": {"a": {}, "b": {}}}`)
		d.fcntl.node.Store(node)
		for _, name := range []string{"a", "b"} {
			want, err := node.Join(t.Context(), names.KernelLockspace(name), client.JoinOptions{})
			must(t, err)
			if got, _ := d.fcntl.ByID(dlm.ID(name)); got != want {
				t.Errorf("file system %s does not get its lockspace", name)
			}
		}
	})
}
