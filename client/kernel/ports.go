package kernel

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"lock_gulmd/client/kernel/internal/dlmmaster"
	"lock_gulmd/client/kernel/internal/kerneldlm"
)

// filterWait is how long the first port waits for the packet filter. After a restart the rules of the previous process are there.
const filterWait = 300 * time.Millisecond

// ports opens the DLM's port at the loopback addresses of the members that this process plays.
type ports struct {
	log    *slog.Logger
	filter sync.Once
}

func newPorts(log *slog.Logger) *ports { return &ports{log: log} }

func (p *ports) listen(number int) (net.Listener, error) {
	p.filter.Do(func() {
		done := make(chan struct{})
		go func() {
			defer close(done)
			if err := dlmmaster.Filter(context.Background(), kerneldlm.Port); err != nil {
				p.log.Warn("local users can pose as the dlm master to the kernel: install nftables, and restart gulm_noded", "err", err)
			}
		}()
		select {
		case <-done:
		case <-time.After(filterWait):
		}
	})
	return dlmmaster.Listen(netip.AddrPortFrom(dlmmaster.Address(number), kerneldlm.Port), p.log)
}
