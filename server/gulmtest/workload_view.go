package gulmtest

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// participant is one membership of a boot in a lockspace whose members must never go on with different
// lists. The Disk checks that: to go on in a view is to hold a lock of that view, which is incompatible with a
// look at it by a member that goes on in another one.
type participant struct {
	w    *Workload
	host *Host
	ls   *client.Lockspace
	h    Holder

	mu      sync.Mutex
	leaving bool
	present string // what it holds, "" while it has stopped
}

// nearViews is how many views before and after its own a member looks at.
const nearViews = 4

// TakePart enters and leaves the views of a lockspace until ctx or the session ends. When ask ends it leaves for good.
func (w *Workload) TakePart(ctx, ask context.Context, process Process, n *client.Node) {
	boot := process.Boot
	rnd := w.Seed.Rand(fmt.Sprintf("views %s/%s%s", boot.Node().Name, boot.bootID, process.Name))
	for ask.Err() == nil && !sessionEnded(n.Err()) {
		timing.Sleep(ask, time.Duration(rnd.IntN(5000))*time.Millisecond)
		stay := time.Duration(5+rnd.IntN(40)) * time.Second
		ls, err := n.Join(ask, "members", client.JoinOptions{})
		if err != nil {
			continue
		}
		p := &participant{w: w, host: process.Host, ls: ls, h: boot.holder(n)}
		if err := client.Internal().Kernel(ls).EnterViews(ctx, func(v machine.View) { p.follow(ctx, v) }); err != nil {
			return
		}
		select {
		case <-ask.Done():
		case <-time.After(stay):
		}
		for w.membersStay.Load() && ask.Err() == nil {
			timing.Sleep(ask, time.Second)
		}
		if ctx.Err() == nil {
			p.leave(ctx)
		}
	}
}

// follow does what a phase asks for.
func (p *participant) follow(ctx context.Context, v machine.View) {
	if p.host.Await(ctx) != nil || !p.act(v) {
		return
	}
	for ctx.Err() == nil && client.Internal().Kernel(p.ls).ConfirmView(ctx, v, machine.NoJournal) != nil {
		if sessionEnded(p.ls.Node().Err()) {
			return
		}
		timing.Sleep(ctx, 100*time.Millisecond)
	}
}

// act stops or starts. It reports false if there is nothing to confirm.
func (p *participant) act(v machine.View) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.leaving:
		return false
	case v.Phase == machine.ViewStopping || v.Phase == machine.ViewListing: // the first one may be skipped
		p.stop()
	case v.Phase == machine.ViewStarting:
		p.start(v)
	default:
		return false
	}
	return true
}

func (p *participant) stop() {
	if p.present != "" {
		p.w.Cluster.Disk.Released(p.h, p.present)
		p.present = ""
	}
}

// start goes on in a view.
func (p *participant) start(v machine.View) {
	disk := p.w.Cluster.Disk
	p.stop()
	for number := max(v.Number, nearViews) - nearViews; number <= v.Number+nearViews; number++ {
		if other := fmt.Sprint("view ", number); number != v.Number {
			disk.Granted(p.h, other, Mode(client.CW), 0)
			disk.Released(p.h, other)
		}
	}
	p.present = fmt.Sprint("view ", v.Number)
	disk.Granted(p.h, p.present, Mode(client.PR), 0)
	p.w.hit("member started")
	if len(v.Gone) > 0 {
		p.w.hit("member started after a failure")
	}
}

// leave ends the membership.
func (p *participant) leave(ctx context.Context) {
	if p.host.Await(ctx) != nil {
		return
	}
	p.mu.Lock()
	p.leaving = true
	p.stop()
	p.mu.Unlock()
	for ctx.Err() == nil && !sessionEnded(p.ls.Node().Err()) {
		if client.Internal().Kernel(p.ls).LeaveViews(ctx, false) == nil && p.ls.Leave(ctx) == nil {
			p.w.hit("member left")
			return
		}
		timing.Sleep(ctx, 100*time.Millisecond)
	}
}
