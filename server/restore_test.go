//go:build e2e

package server_test

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// backUp returns the master's state, or the key with an ID.
func (w *world) backUp(keyID string) (data []byte) {
	w.t.Helper()
	stream, err := w.admin(w.Master()).SaveState(w.t.Context(), &gulmv1.SaveStateRequest{KeyId: keyID})
	for err == nil {
		var part *gulmv1.SaveStateReply
		part, err = stream.Recv()
		data = slices.Concat(data, part.GetData(), part.GetKey())
	}
	if !errors.Is(err, io.EOF) {
		w.t.Fatal(err)
	}
	return data
}

// restoreBackup loses all disks, and restores a backup on servers that have the files of the first day.
func (w *world) restoreBackup(saved []byte, req *gulmv1.RecoverClusterRequest) {
	w.t.Helper()
	time.Sleep(2 * time.Second) // until each machine has a record of its membership
	for _, s := range w.servers() {
		w.WipeServer(s)
	}
	w.StartAll()
	time.Sleep(3 * time.Second)
	req.Off, req.Operator, req.Saved = w.servers(), "alice", true
	stream, err := w.admin("lk1").RecoverCluster(w.t.Context())
	if err == nil {
		err = errors.Join(stream.Send(req), stream.Send(&gulmv1.RecoverClusterRequest{Data: saved}))
	}
	if err == nil {
		_, err = stream.CloseAndRecv()
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.restartRecovered("lk1")
}

// checkLastFence checks the last parameter of the newest fence.
func (w *world) checkLastFence(want string) {
	w.t.Helper()
	calls := w.Power.Calls()
	if p := calls[len(calls)-1].Plan.Methods[0].Steps[0].Params; p[len(p)-1].Value != want {
		w.t.Errorf("the fence has the parameters %v, want %q", p, want)
	}
}

// TestRestore_KeepsConfiguration: a backup reveals no password, but with the key it fences by the newest one. Tokens
// also rise if it is restored twice.
func TestRestore_KeepsConfiguration(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`)
		token := w.boot("n1").take("x", client.EX).Token()
		saved, key := w.backUp(""), w.backUp(w.status(w.Master()).GetKeyId())
		st, err := machine.Load(bytes.NewReader(saved))
		if err != nil || bytes.Contains(saved, key) || strings.Contains(string(saved)+unpacked(t, st.Configuration().Files), "geheim") {
			t.Fatalf("the backup has a secret, or: %v", err)
		}
		for _, node := range []string{"n2", "n1"} {
			w.restoreBackup(saved, &gulmv1.RecoverClusterRequest{Keys: [][]byte{key}})
			x := w.bootFenced(node).startLock("x", client.EX)
			x.granted(10 * time.Minute)
			w.checkLastFence("geheim")
			if x.lock.Token() <= token {
				t.Errorf("token %d follows %d", x.lock.Token(), token)
			}
			token = x.lock.Token()
		}
	})
}

// TestRestore_WaitsForAbsentNode: the caller's files are used, and a node that only the other copy has blocks all grants
// until it is acknowledged.
func TestRestore_WaitsForAbsentNode(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		files := w.edited(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "later"`).GetFiles()
		w.restoreBackup(w.backUp(""), &gulmv1.RecoverClusterRequest{Files: files, UseFiles: true, Version: 7, Absent: []string{"gone"}})
		time.Sleep(time.Minute)
		w.checkLastFence("later")
		status := w.status(w.Master())
		if !status.GetInDoubt() || status.GetConfiguration() != 8 || !slices.ContainsFunc(status.GetNodes(), (*gulmv1.Node).GetNoFenceMethod) {
			t.Fatalf("the status is %v", status)
		}
		var gone member.Node
		w.view(w.Master(), func(s *state.State) { gone, _ = s.Members().Node("gone") })
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "gone", Incarnation: gone.Incarnation, Operator: "alice"}); err != nil {
			t.Fatal(err)
		}
		w.bootFenced("n1").take("x", client.EX)
	})
}

// TestLostKey_KeepsOutlets: a master without the key does not go back to the devices in its files.
func TestLostKey_KeepsOutlets(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim" rack = "new"`)
		w.KillServer("lk1")
		w.ChangeDisk("lk1", func(disk *replica.Memory) {
			if err := replica.NewFiles("", disk).Save(server.KeyFile, nil); err != nil {
				t.Error(err)
			}
		})
		w.StartAll()
		w.AwaitMaster(time.Minute)
		w.boot("n1").take("r", client.EX)
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		w.checkLastFence("new")
	})
}
