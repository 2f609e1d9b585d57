package dlm

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
)

// absentServers answer no join until back is closed.
type absentServers struct {
	*testMachine
	back chan struct{}
}

func (s absentServers) JoinViews(ctx context.Context, name string, how client.JoinOptions) (Views, error) {
	<-s.back
	return s.testMachine.JoinViews(ctx, name, how)
}

func TestHolds_FromTheAnswerToTheUnmount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 1).machines[1]
		cfg := Config{Cluster: "c", Node: "n1", RunDir: m.runDir, Kernel: m, Log: slog.New(slog.DiscardHandler)}
		next := func() *Controller {
			c, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		check := func(when string, c *Controller, want bool) {
			time.Sleep(time.Second)
			if c.Holds() != want {
				t.Errorf("%s: holds: %v", when, !want)
			}
		}
		servers := absentServers{m, make(chan struct{})}
		m.daemon = next()
		m.daemon.Start(servers)
		defer m.daemon.Close()

		var mounting sync.WaitGroup
		mounting.Go(func() { m.mount("data") })
		check("while the mount waits", m.daemon, false)
		close(servers.back)
		mounting.Wait()
		check("mounted", m.daemon, true)
		check("in the next process", next(), true)
		m.umount("data")
		check("unmounted", m.daemon, false)
	})
}
