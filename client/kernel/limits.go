package kernel

import (
	"context"
	"sync"

	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/proto/timing"
)

// limits keeps the kernel's locks within the limits of the lock servers.
type limits struct {
	*central.Shrinker
	master *central.Master
	// shed has an element while the master has to be told of a call of Shed.
	shed    chan struct{}
	stop    context.CancelFunc
	running sync.WaitGroup
}

// newLimits returns limits that do nothing until start.
func newLimits(cfg Config) *limits {
	l := &limits{shed: make(chan struct{}, 1)}
	l.Shrinker = central.NewShrinker(central.ShrinkerConfig{
		Usage: func() []central.Usage { return l.master.Usage() }, OnHang: func() { l.master.Unblock() }, Spawn: cfg.System.DropCaches, Log: cfg.Log,
	})
	return l
}

func (l *limits) start(master *central.Master, waits *nodewait.List) {
	ctx, stop := context.WithCancel(context.Background())
	l.master, l.stop = master, stop
	l.running.Go(func() { l.Run(ctx) })
	l.running.Go(func() { l.Report(ctx, waits) })
	l.running.Go(func() {
		for {
			select {
			case <-l.shed:
				master.Shed()
			case <-ctx.Done():
				return
			}
		}
	})
}

// Shed makes the kernel release unused locks in the background, if the lock servers manage at least so many for it; see
// machine.Config.OnShed.
func (d *DLM) Shed(above uint64) {
	d.limits.Ask(above)
	timing.WakeUp(d.limits.shed)
}
