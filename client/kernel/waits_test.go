package kernel

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
)

// withoutModule is a kernel that has not loaded the DLM.
type withoutModule struct{ dlm.Kernel }

func (withoutModule) ReadDir(string) ([]string, error) { return nil, os.ErrNotExist }

func (withoutModule) ReadFile(string) (string, error) { return "", os.ErrNotExist }

func (withoutModule) Events(ctx context.Context, _ func(dlm.Event)) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestDLM_ShowsItsWaitsToTheCallerThatAsks(t *testing.T) {
	for _, asks := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1})
			defer c.Close()
			c.StartAll()
			c.AwaitMaster(time.Minute)
			boots := make(chan *gulmtest.Boot)
			c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
				boots <- boot
				<-ctx.Done()
			})
			node, err := (<-boots).Dial(t.Context())
			must(t, err)
			control, err := dlm.New(dlm.Config{
				RunDir: t.TempDir(), Kernel: withoutModule{}, Log: slog.New(slog.DiscardHandler), Waits: &nodewait.List{},
			})
			must(t, err)

			var shown []machine.NodeWait
			d := &DLM{control: control, fcntl: &fcntlLocks{dlm: control}, ports: newPorts(Config{})}
			if asks {
				d.ShowWaitsWith(func(all []machine.NodeWait) { shown = all })
			}
			d.Start(node)
			d.ports.stop()
			control.Close()
			control.Waits.Set(nodewait.Key{Kind: machine.WaitRecovery}, "a wait")
			if (len(shown) == 1) != asks {
				t.Errorf("asks: %v, shown: %+v", asks, shown)
			}
		})
	}
}
