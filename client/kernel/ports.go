package kernel

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"lock_gulmd/client/kernel/internal/dlmmaster"
	"lock_gulmd/client/kernel/internal/kerneldlm"
)

// ports opens the DLM's port at the loopback addresses of the members that this process plays. The packet filter starts with the first
// one, so a machine that plays none gets no rules.
type ports struct {
	log         *slog.Logger
	startFilter func()
	stop        context.CancelFunc
	running     sync.WaitGroup
}

func newPorts(cfg Config) *ports {
	ctx, stop := context.WithCancel(context.Background())
	p := &ports{log: cfg.Log, stop: stop}
	p.startFilter = sync.OnceFunc(func() {
		filter := dlmmaster.NewFilter(kerneldlm.Port, cfg.RunDir, cfg.Log)
		p.running.Go(func() { filter.Run(ctx) })
		filter.Wait()
	})
	return p
}

func (p *ports) listen(number int) (net.Listener, error) {
	p.startFilter()
	return dlmmaster.Listen(netip.AddrPortFrom(dlmmaster.Address(number), kerneldlm.Port), p.log)
}
