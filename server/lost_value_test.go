//go:build e2e

package server_test

import (
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

func TestValue_FirstWriterFails(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(_ *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		keep := client.JoinOptions{KeepValues: true}
		b.take("r", client.NL)
		w.lockValue(a.Lockspace, "r", client.EX)
		w.lockValue(a.space("kept", keep), "idle", client.EX)
		w.Node("n1").Kill()

		w.wantValue(b.Lockspace, "r", notValid)
		kept := b.space("kept", keep)
		w.wantValue(kept, "idle", notValid)
		w.wantValue(kept, "other", "")
		w.writeValue(kept, "idle", "v1")
		w.wantValue(kept, "idle", "v1")
	})
}
