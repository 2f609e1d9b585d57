//go:build e2e

package e2e

import (
	"context"
	"log/slog"
	"os/exec"
	"strings"
	"sync"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel"
	"lock_gulmd/cmd/internal/noded/storageprobe"
)

// storageFault takes the contents of a block device away from a node that probes it, and gives them back. The kernel story "stuck"
// has real lockspaces, and reads that hang.
func storageFault(f *faults, farm *farm) {
	shell := func(script string) string {
		f.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = farm.Dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			f.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	loop := shell("truncate -s 1M lun; losetup --find --show lun")
	defer shell("losetup --detach " + loop)
	devices := []kernel.Device{{Lockspace: "dlm:data", Number: shell("mountpoint --devno " + loop)}}
	node, err := client.Dial(f.Context(), farm.Machine("fs01").ClientConfig())
	if err != nil {
		f.Fatal(err)
	}
	defer node.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	watching.Go(func() {
		storageprobe.Watch(ctx, storageprobe.Config{
			Calm:   func() bool { return true },
			RunDir: farm.Dir, Devices: func() []kernel.Device { return devices }, Show: client.Internal().Machine(node).ShowWaits, Log: slog.New(slog.DiscardHandler),
		})
	})

	f.before("GulmStorageFailing")
	shell("truncate -s 0 lun; losetup --set-capacity " + loop)
	f.after("GulmStorageFailing")
	shell("truncate -s 1M lun; losetup --set-capacity " + loop)
	f.before("GulmStorageFailing")
}
