package gulmtest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

const (
	kernelWorkers   = 3 // on each node
	kernelResources = 3
)

// kernelWorker makes the calls that the node daemon makes for the kernel. It has one lock at a time, always with the same number.
type kernelWorker struct {
	*worker
	ctx    context.Context // ends with the boot
	number uint64
	lock   *client.Lock // nil unless one is held
	// want is what lock must show until the worker's next call.
	want lockView
	// token is that of the worker's newest grant.
	token uint64
	// plan is that of the present step.
	plan callPlan
}

// lockView is what only a call of the holder may change.
type lockView struct {
	Mode   client.Mode
	Status client.Status
	Value  uint64
}

func viewOf(l *client.Lock) lockView {
	return lockView{l.Mode(), l.Status(), binary.BigEndian.Uint64(append(l.Value(), make([]byte, 8)...))}
}

// upTo returns a time below limit, more often a short one.
func upTo(rnd *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rnd.Float64() * rnd.Float64() * float64(limit))
}

// useKernelCalls runs the kernel workers of a node until the boot or the session ends.
func (w *Workload) useKernelCalls(ctx context.Context, boot *Boot, n *client.Node) {
	ls, err := n.Join(ctx, "kernel", client.JoinOptions{KeepValues: true, ValueLen: 8, OnResult: func(l *client.Lock, err error) {
		w.takeResult(l, false, err)
	}})
	if err != nil {
		return
	}
	var all sync.WaitGroup
	for i := range kernelWorkers {
		x := &kernelWorker{worker: w.worker(boot.process(), ls, w.Workers+i, nil), ctx: ctx, number: machine.FirstOwnNumber + uint64(i)}
		all.Go(func() {
			for x.Host.Await(ctx) == nil && !x.ended() && !w.Cluster.t.Failed() {
				x.step()
			}
		})
	}
	all.Wait()
}

func (w *Workload) takeResult(l *client.Lock, weaken bool, err error) {
	switch call := w.kernel.end(l, weaken, err); {
	case call == nil:
		w.Cluster.t.Errorf("a lock on %s has a result without a call: %v", l.Name(), err)
	case call.name == "StartUnlock" && err != nil:
		call.by.fail("StartUnlock of %s: %v", l.Name(), err)
	}
}

// ended reports whether the boot or the session has ended. Valid knows of an expiry before Err does.
func (x *kernelWorker) ended() bool {
	return x.ctx.Err() != nil || x.ls.Node().Err() != nil || sessionEnded(x.ls.Node().Valid())
}

// fail reports a violation, unless the end of the session explains it.
func (x *kernelWorker) fail(format string, args ...any) {
	if !x.ended() {
		x.w.Cluster.t.Errorf("%v at %v: %s", x.holder, time.Since(x.w.Cluster.Disk.start), fmt.Sprintf(format, args...))
	}
}

// step makes one call. Nothing waits for an unlock, so the next lock takes its number while it is under way.
func (x *kernelWorker) step() {
	x.plan = x.planCall()
	mode := x.plan.mode
	switch l := x.lock; {
	case l == nil:
		x.want = lockView{}
		x.request("StartLock", mode, func(options []client.Option) (*client.Lock, error) {
			return x.ls.StartLock(x.ctx, x.plan.resource, mode, append(options, client.Internal().Number(x.number))...)
		})
	case x.plan.unlocks:
		flags := x.writeValue()
		x.start("StartUnlock", func() (*client.Lock, error) { return l, l.StartUnlock(flags) })
		x.lock = nil
	case Mode(x.want.Mode).covers(Mode(mode)):
		flags := x.writeValue()
		x.start("Weaken", func() (*client.Lock, error) { return l, l.Weaken(mode, func() { x.w.takeResult(l, true, nil) }, flags) })
		if x.want.Mode = mode; flags == client.Value {
			x.w.hit("value written by Weaken")
		}
	default:
		x.request("StartConvert", mode, func(options []client.Option) (*client.Lock, error) { return l, l.StartConvert(x.ctx, mode, options...) })
	}
	if x.lock == nil {
		return
	}
	x.hold()
	if got := viewOf(x.lock); got != x.want {
		x.fail("its lock on %s shows %+v, but its calls have left %+v", x.lock.Name(), got, x.want)
	}
}

// start returns nil if the call was rejected.
func (x *kernelWorker) start(name string, do func() (*client.Lock, error)) *kernelCall {
	call, err := x.w.kernel.start(x, name, do)
	if err != nil {
		x.fail("%s: %v", name, err)
	}
	return call
}

// request makes a call that may wait, and accepts only a result that this call can have.
func (x *kernelWorker) request(name string, mode client.Mode, do func([]client.Option) (*client.Lock, error)) {
	var options []client.Option
	reads := mode >= x.want.Mode && x.plan.reads
	if reads {
		options = append(options, client.Value)
	}
	timeout := x.plan.timeout
	if timeout != 0 {
		options = append(options, client.WithTimeout(timeout))
	}
	call := x.start(name, func() (*client.Lock, error) { return do(options) })
	if call == nil {
		return
	}
	switch canceled, err := x.await(call); {
	case err == nil:
		x.granted(call.lock, mode, reads)
	case errors.Is(err, gulmerr.ErrCanceled) && canceled:
		x.w.hit(name + " canceled")
	case errors.Is(err, client.ErrTimedOut) && timeout != 0 && time.Since(call.began) >= timeout:
		x.w.hit(name + " timed out")
	case errors.Is(err, client.ErrDeadlock) && x.lock != nil:
	default:
		x.fail("%s of %s to %v (timeout %v, canceled %v) fails after %v: %v", name, call.lock.Name(), mode, timeout, canceled, time.Since(call.began), err)
	}
}

// await returns the result of a call. It cancels some calls first.
func (x *kernelWorker) await(call *kernelCall) (canceled bool, err error) {
	var giveUp <-chan time.Time
	if x.plan.cancel != 0 {
		giveUp = time.After(x.plan.cancel)
	}
	for !x.ended() {
		select {
		case err := <-call.result:
			return canceled, err
		case <-giveUp:
			canceled = call.lock.Cancel() == nil
		case <-time.After(time.Second): // a session that ends need not deliver its results
		}
	}
	return canceled, client.ErrNoSession
}

func (x *kernelWorker) granted(l *client.Lock, mode client.Mode, reads bool) {
	if l.Token() <= x.token {
		x.fail("false grant of %v on %s: token %d after %d", mode, l.Name(), l.Token(), x.token)
	}
	x.lock, x.token, x.want.Mode, x.want.Status = l, l.Token(), mode, 0
	if !reads {
		return
	}
	got := viewOf(l)
	x.want.Value, x.want.Status = got.Value, got.Status&client.ValueNotValid
	// A block is 0 again after the last member of its lockspace has failed.
	if got.Value == 0 || x.want.Status != 0 || Mode(mode).Compatible(PW) || l.Valid() != nil {
		return
	}
	x.w.hit("value compared")
	if newest := x.w.kernel.version(l.Name()); got.Value != newest {
		x.fail("reads version %d of %s as valid in %v, the newest is %d", got.Value, l.Name(), mode, newest)
	}
}

// writeValue returns the flags for Weaken or StartUnlock. A holder in doubt writes nothing, so versions reach the servers in order.
func (x *kernelWorker) writeValue() client.Flag {
	flags := x.plan.writes
	if x.want.Mode < client.PW || x.lock.Valid() != nil {
		return 0
	}
	if flags == client.Value {
		x.want.Value = x.w.kernel.nextVersion(x.lock.Name())
		x.lock.SetValue(binary.BigEndian.AppendUint64(nil, x.want.Value))
	}
	return flags
}

// hold claims the lock on the Disk for a while. A lock that blocks no writer then stays idle, so that others change the value block.
func (x *kernelWorker) hold() {
	disk, l, mode := x.w.Cluster.Disk, x.lock, Mode(x.want.Mode)
	if x.Host.Await(x.ctx) == nil && (!x.w.Careful || l.Valid() == nil) {
		disk.Granted(x.holder, l.Name(), mode, x.token)
	}
	timing.Sleep(x.ctx, x.plan.hold)
	disk.Released(x.holder, l.Name())
	if mode.Compatible(PW) {
		timing.Sleep(x.ctx, x.plan.idle)
	}
}
