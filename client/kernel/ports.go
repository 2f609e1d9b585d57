package kernel

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"lock_gulmd/client/kernel/internal/dlmmaster"
	"lock_gulmd/client/kernel/internal/kerneldlm"
	"lock_gulmd/client/kernel/internal/shrink"
)

// ports opens the DLM's port at the loopback addresses of the members that this process plays. The packet filter and the memory reserve
// come with the first one, so a machine that plays none is left as it is.
type ports struct {
	log     *slog.Logger
	prepare func()
	stop    context.CancelFunc
	running sync.WaitGroup
}

func newPorts(cfg Config) *ports {
	ctx, stop := context.WithCancel(context.Background())
	p := &ports{log: cfg.Log, stop: stop}
	p.prepare = sync.OnceFunc(func() {
		if raised, err := shrink.KeepReserve(shrink.MinFree); err != nil {
			cfg.Log.Warn("cannot raise vm.min_free_kbytes: the kernel may panic under memory pressure", "err", err)
		} else if raised {
			cfg.Log.Info("vm.min_free_kbytes raised for the kernel's dlm")
		}
		filter := dlmmaster.NewFilter(kerneldlm.Port, cfg.RunDir, cfg.Log)
		p.running.Go(func() { filter.Run(ctx) })
		filter.Wait()
	})
	return p
}

func (p *ports) listen(number int) (net.Listener, error) {
	p.prepare()
	return dlmmaster.Listen(netip.AddrPortFrom(dlmmaster.Address(number), kerneldlm.Port), p.log)
}
