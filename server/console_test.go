package server_test

import (
	"testing"
	"time"

	"lock_gulmd/server/gulmtest"
)

// TestConsole_KeepsTheNodesWhenTheMasterDies: until they notice, the standbys ask each other only briefly.
func TestConsole_KeepsTheNodesWhenTheMasterDies(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(time.Second)
		master := w.Master()
		w.KillServer(master)
		for _, standby := range w.others(master) {
			if p := w.Server(standby).Picture(t.Context()); p.Census.ByState["logged in"] != 1 {
				t.Errorf("%s shows the nodes %+v, as %s knows them", standby, p.Nodes, p.View)
			}
		}
	})
}
