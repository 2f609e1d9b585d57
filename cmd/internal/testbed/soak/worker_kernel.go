package soak

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

const (
	// kernelPrefix makes a kernel caller a writer of its own, so that the liveness check notices a call without a result.
	kernelPrefix = "kernel-"
	// kernelPace bounds its timeouts, and how long it keeps a mode.
	kernelPace = 40 * time.Millisecond
)

// kernelCaller makes the calls that the node daemon makes for the kernel. All workers compete for one resource.
type kernelCaller struct {
	worker
	results chan result
	// draws is new for each turn, since the number of its requests depends on other workers.
	draws *rand.Rand
}

type result struct {
	lock *client.Lock
	err  error
}

// useKernelCalls returns only after an error.
func (w *worker) useKernelCalls(ctx context.Context, node *client.Node) (err error) {
	k := &kernelCaller{worker: *w, results: make(chan result, 16)}
	k.name = kernelPrefix + w.name
	space, err := node.Join(ctx, "kernel", client.JoinOptions{ValueLen: 8, OnResult: func(l *client.Lock, err error) { k.results <- result{l, err} }})
	k.space = space
	for turn := 0; err == nil; turn++ {
		k.draws = k.source(fmt.Sprint("turn ", turn))
		err = k.turn(ctx)
	}
	return err
}

// turn takes the lock with the number of the previous one, whose unlock is still under way.
func (k *kernelCaller) turn(ctx context.Context) error {
	mode := []client.Mode{client.NL, client.NL, client.EX}[k.draws.IntN(3)]
	hold, weakens, idle := below(k.draws, kernelPace), k.draws.IntN(3) != 0, below(k.draws, 10*kernelPace)
	l, granted, err := k.request(func(timeout client.Option) (*client.Lock, error) {
		return k.space.StartLock(ctx, "kernel", mode, client.Value, timeout, client.Internal().Number(nodelogin.FirstOwnNumber))
	})
	if !granted {
		return err
	}
	for exclusive := mode == client.EX; !exclusive && err == nil; {
		_, exclusive, err = k.request(func(timeout client.Option) (*client.Lock, error) {
			return l, l.StartConvert(ctx, client.EX, client.Value, timeout)
		})
	}
	if err != nil {
		return err
	}
	if err := k.write(l.Name(), l.Token(), hold); err != nil {
		return err
	}
	if weakens {
		err = k.weaken(l, idle)
	}
	return errors.Join(err, l.StartUnlock())
}

// weaken writes the value block. The lock must still show that value after others have replaced it.
func (k *kernelCaller) weaken(l *client.Lock, idle time.Duration) error {
	value, status := binary.BigEndian.AppendUint64(nil, l.Token()), l.Status()
	l.SetValue(value)
	if err := l.Weaken(client.NL, nil, client.Value); err != nil {
		return err
	}
	time.Sleep(idle)
	if !bytes.Equal(l.Value(), value) || l.Status() != status {
		return k.violated("value %x (%v) became %x (%v) without a read", value, status, l.Value(), l.Status())
	}
	return k.note(eventWeakened)
}

// request starts a request that either times out or is canceled, unless it is granted before. It accepts no other denial.
func (k *kernelCaller) request(start func(timeout client.Option) (*client.Lock, error)) (l *client.Lock, granted bool, err error) {
	patience := time.Millisecond + below(k.draws, kernelPace)
	timeout, denial, event := client.WithTimeout(patience), client.ErrTimedOut, eventTimedOut
	var giveUp <-chan time.Time
	if k.draws.IntN(2) == 0 {
		timeout, denial, giveUp = client.Flag(0), nil, time.After(patience)
	}
	if l, err = start(timeout); err != nil {
		return nil, false, err
	}
	for {
		var r result
		select {
		case <-giveUp:
			denial, event = gulmerr.ErrCanceled, eventCanceled
			_ = l.Cancel() // fails if the result is on its way
			continue
		case r = <-k.results:
		}
		switch {
		case r.lock != l && r.err == nil: // of the previous unlock
		case r.err == nil:
			return l, true, nil
		case errors.Is(r.err, denial):
			return l, false, k.note(event)
		case errors.Is(r.err, client.ErrTimedOut), errors.Is(r.err, gulmerr.ErrCanceled), errors.Is(r.err, client.ErrBusy):
			return l, false, k.violated("a request got the result of another: %v", r.err)
		default:
			return l, false, r.err
		}
	}
}

// violated records a violation. An exit would not suffice: the processes of a node with a fault may exit.
func (k *kernelCaller) violated(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return errors.Join(err, k.note(eventViolation+err.Error()))
}
