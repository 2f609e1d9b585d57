package rpc

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
)

// endTerm needs no time to pass, which it would not while a goroutine waits for a mutex.
func (r *rig) endTerm() {
	r.must(r.cfg.Replica.Close(r.t.Context()))
	for r.cfg.Master.Serving() {
		runtime.Gosched()
	}
}

// askedContext calls asked when a handler looks up its caller.
type askedContext struct {
	context.Context
	asked func()
}

func (c askedContext) Value(key any) any {
	c.asked()
	return c.Context.Value(key)
}

func TestAttach_TermEndsMeanwhile(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		ctx, a, term := r.as("node/n1"), r.login(loginOf("n1", 1)), r.serving
		_, _, err := r.attach(ctx, term, a)
		r.must(err)
		synctest.Wait()
		_, _, err = r.attach(askedContext{ctx, sync.OnceFunc(r.endTerm)}, term, a)
		r.wantErr("attach", err, gulmerr.ErrNotMaster)
	})
}

// awaitWatchInView stands in for synctest.Wait, which does not return while a goroutine waits for a mutex.
func awaitWatchInView() {
	for stacks := make([]byte, 1<<20); ; runtime.Gosched() {
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(stack, "(*Edge).Watch(") && strings.Contains(stack, "(*Machine).View(") {
				return
			}
		}
	}
}

func TestWatch_TermEndsMeanwhile(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		cfg, applied := r.cfg, make(chan struct{})
		cfg.Machine = machine.New(func(*machine.Applied) { <-applied })
		e := New(cfg)
		defer e.Close()
		ctx, cancel := context.WithCancel(r.as("node/n1"))
		cancel() // an accepted call ends after the list
		watch := func() error { return e.Watch(nil, &script[gulmv1.WatchReply]{ctx: ctx}) }
		r.wantErr("during the term", watch(), context.Canceled)

		synctest.Wait()
		go cfg.Machine.Apply(1, 1, codec.Encode(1, state.Check{}))
		synctest.Wait()
		result := make(chan error)
		go func() { result <- watch() }()
		awaitWatchInView()
		r.endTerm()
		close(applied)
		r.wantErr("at its end", <-result, gulmerr.ErrNotMaster)
		r.wantErr("after its end", watch(), gulmerr.ErrNotMaster)
	})
}
