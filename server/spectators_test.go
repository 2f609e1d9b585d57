//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// Waiting helps a blocked spectator only if another member can replay the journal.
func TestStatus_OnlySpectatorsRemain(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.bootKernel("n1")
		client.Internal().Machine(n1.node).Kernel().ShowKernelUses(map[string]string{"dlm:data": names.SpectatorUse + "GFS2 /srv"}, false)
		client.Internal().Machine(n1.node).ShowWaits([]machine.NodeWait{{Kind: machine.WaitRecovery, Lockspace: "dlm:data", Text: "blocked", Since: time.Now()}})
		time.Sleep(expiry)
		w.checkHeadline(diagnosis.KindOnlySpectators, diagnosis.Stopped)
		if use := w.status(w.Master()).GetKernelLockspaces()[0].GetUsedFor(); use != "GFS2 /srv" {
			t.Errorf("used for %q", use)
		}
		w.bootKernel("n2")
		time.Sleep(expiry)
		w.checkHeadline(diagnosis.KindNodeRecovery, diagnosis.Handled)
	})
}
