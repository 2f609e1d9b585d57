package kernel

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

const (
	// startWait is how long the packet filter may delay the first mounts.
	startWait = 5 * time.Second
	// briefWait is how long it may delay what heartbeats depend on: a call under the controller's mutex, or a restart.
	briefWait = 300 * time.Millisecond
	// reportPeriod is how often its state is copied to the status.
	reportPeriod = time.Second
)

// ports keeps local users from the DLM's port, and opens that at the loopback addresses of the members that this process plays. A machine
// whose DLM is not controlled gets no packet filter, and one that plays no member gets no memory reserve.
type ports struct {
	log     *slog.Logger
	filter  *central.Filter
	prepare func()
	ctx     context.Context
	stop    context.CancelFunc
	// guarded: the filter has been started. unguarded is closed when it has ended.
	guarded   atomic.Bool
	unguarded chan struct{}
	running   sync.WaitGroup
}

func newPorts(cfg Config) *ports {
	p := &ports{log: cfg.Log, filter: central.NewFilter(dlm.Port, cfg.Log), unguarded: make(chan struct{})}
	p.ctx, p.stop = context.WithCancel(context.Background())
	p.prepare = sync.OnceFunc(func() {
		if raised, err := central.KeepReserve(central.MinFree); err != nil {
			cfg.Log.Warn("cannot raise vm.min_free_kbytes: the kernel may panic under memory pressure", "err", err)
		} else if raised {
			cfg.Log.Info("vm.min_free_kbytes raised for the kernel's dlm")
		}
		p.guard(machine.DLMOfServers)
		p.filter.Wait(p.ctx, briefWait)
	})
	return p
}

// guard starts the packet filter for a mode. It does not block.
func (p *ports) guard(mode machine.KernelDLM) {
	if mode == machine.DLMOfServers {
		p.filter.CoverMaster()
	}
	if !p.guarded.Swap(true) {
		go func() {
			defer close(p.unguarded)
			p.filter.Run(p.ctx)
		}()
	}
}

// watch waits for the packet filter, and from then on reports its faults. They matter only while the kernel has lockspaces, so a node
// that runs only jobs needs no nftables.
func (p *ports) watch(control *dlm.Controller) {
	p.running.Go(func() {
		for timing.Sleep(p.ctx, reportPeriod) {
			err := p.filter.Err()
			if err != nil && len(control.Lockspaces()) == 0 {
				err = nil
			}
			control.Waits.Track(nodewait.Key{Kind: machine.WaitDLMFilter}, "the packet filter is not in force", err)
		}
	})
	if p.guarded.Load() {
		p.filter.Wait(p.ctx, startWait)
	}
}

func (p *ports) listen(number int) (net.Listener, error) {
	p.prepare()
	return central.Listen(netip.AddrPortFrom(central.Address(number), dlm.Port), p.log)
}

// wait follows stop. It gives up on an nft that cannot be killed.
func (p *ports) wait() {
	p.running.Wait()
	if !p.guarded.Load() {
		return
	}
	select {
	case <-p.unguarded:
	case <-time.After(briefWait):
	}
}
