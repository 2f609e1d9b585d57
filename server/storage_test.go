//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

func TestStatus_StorageOfOneNodeOrOfAll(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		report := func(node *client.Node, lockspace string, want diagnosis.Kind) {
			t.Helper()
			client.Internal().Machine(node).ShowWaits([]machine.NodeWait{{Kind: machine.WaitStorage, Lockspace: lockspace, Text: "/dev/sdb does not answer", Since: time.Now()}})
			time.Sleep(2 * expiry)
			w.checkHeadline(want, diagnosis.Stopped)
		}
		n1 := w.bootKernel("n1").node
		report(n1, "dlm:data", diagnosis.KindNodeStorage)
		n2 := w.bootKernel("n2").node
		report(n2, "dlm:other", diagnosis.KindStorageOutage)
		report(n2, "dlm:data", diagnosis.KindStorageOutage)
		client.Internal().Machine(n1).ShowWaits(nil)
		report(n2, "dlm:data", diagnosis.KindNodeStorage)
		w.checkNoneExpired()
	})
}
