//go:build e2e

package server_test

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

func TestStatus_NamesAGFS2WhoseRenameCanCrash(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		named := func() (nodes []string) {
			time.Sleep(expiry)
			if p := w.headline(); p.Level != diagnosis.Well {
				t.Errorf("a check would fail: %s", p.Title)
			}
			for _, notice := range w.Diagnose().Notices() {
				if notice.Kind == "gfs2_rename_can_crash" {
					nodes = append(nodes, notice.Nodes...)
				}
			}
			return nodes
		}
		uses := map[string]string{"dlm:data": "GFS2 /srv"}
		older, newer := w.bootKernel("n1").node, w.bootKernel("n2").node
		client.Internal().Machine(older).Kernel().ShowKernelUses(uses, true)
		client.Internal().Machine(newer).Kernel().ShowKernelUses(uses, false)
		if nodes := named(); !slices.Equal(nodes, []string{"n1"}) {
			t.Errorf("the notice names %q", nodes)
		}
		client.Internal().Machine(older).Kernel().ShowKernelUses(nil, false)
		if nodes := named(); len(nodes) > 0 {
			t.Errorf("after the unmount, the notice names %q", nodes)
		}
	})
}
