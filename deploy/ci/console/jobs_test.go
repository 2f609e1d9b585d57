//go:build e2e

package console

import (
	"context"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// runJob boots a node whose job runs until the node is killed.
func (s *stage) runJob(node, process, lockspace, lock string) {
	cfg := client.Config{
		Cluster: s.Config.Name, Node: node, Servers: []string{s.Config.Servers()[0].CoreAddr}, BootID: "boot of " + node, Machine: node, Process: process,
		Container: new(bool), Probes: []client.Probe{}, Dialer: s.Dialer(node), Socket: filepath.Join(s.t.TempDir(), "node.sock"),
	}
	s.Node(node).Boot(func(ctx context.Context, _ *gulmtest.Boot) {
		_ = client.RunLocked(ctx, lock, func(ctx context.Context) error { // the page shows whether it runs
			<-ctx.Done()
			return nil
		}, client.WithConfig(cfg), client.WithLockspace(lockspace, client.JoinOptions{}))
	})
	time.Sleep(20 * time.Second)
}

// jobs: a service with a standby and two jobs run. A third job was on a node that has failed and is back.
func jobs(s *stage) {
	s.runJob("n1", "worker", "services", "worker")
	s.runJob("n2", "worker", "services", "worker")
	s.runJob("n3", "rsync", "jobs", "backup")
	s.runJob("n4", hostile, "jobs", hostile)
	s.runJob("n5", hostile, "jobs", "report")
	s.Node("n5").Kill()
	time.Sleep(45 * time.Second)
	for _, node := range []string{"n5", "n6", "n7", "n8", "n9", "n10"} {
		s.boot(node, nil)
	}
}

func TestPage_jobs(t *testing.T) {
	b := openBrowser(t)
	server := httptest.NewServer(play(t, "jobs", jobs))
	defer server.Close()
	defer b.open("about:blank")
	b.open(server.URL)
	b.await(`document.querySelectorAll("#jobs td time").length === 3`)
	var links []string
	b.eval(`[...document.querySelectorAll("#jobs a")].map(a => a.textContent)`, &links)
	if want := []string{"worker", "n1", "backup", "n3", hostile, "n4"}; !slices.Equal(links, want) {
		t.Errorf("running jobs are %q, want %q", links, want)
	}
	var lost string
	if b.eval(`document.querySelector("#jobs ul").textContent`, &lost); !strings.Contains(lost, `node n5 failed while it ran job "report" in lockspace jobs; the lock moves after the fence or the lease`) {
		t.Errorf("lost jobs are %q", lost)
	}
}
