//go:build e2e

package testbed

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"sync"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

func TestNew_RemovesItsDirectoryBesideALateWriter(t *testing.T) {
	var c *Cluster
	var agent sync.WaitGroup
	t.Run("cluster", func(t *testing.T) {
		c = NewCluster(t, localcluster.Config{Name: "late", Servers: []string{"lk1"}, Nodes: []string{"n1"}})
		started := make(chan struct{})
		agent.Go(func() {
			close(started)
			for i := range 500 {
				_ = os.WriteFile(c.Path(strconv.Itoa(i)), nil, 0o600) // it fails once the directory is gone
			}
		})
		<-started
	})
	agent.Wait()
	if _, err := os.Stat(c.Path()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory is left: %v", err)
	}
}
