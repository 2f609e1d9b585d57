package gulmtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

// valueResources is how many resources UseValues works with.
const valueResources = 3

// UseValues reads and writes value blocks until the boot or the session ends. Each writer stores its fencing token, so a
// block that is read as valid must not be below one whose write was acknowledged before the lock was requested.
func (w *Workload) UseValues(ctx context.Context, boot *Boot, n *client.Node) {
	ls, err := n.Join(ctx, "values", client.JoinOptions{KeepValues: true})
	rnd := w.Seed.Rand("values of " + boot.Node().Name + boot.bootID)
	for ls != nil && ctx.Err() == nil && !sessionEnded(err) {
		timing.Sleep(ctx, time.Duration(rnd.IntN(1000))*time.Millisecond)
		err = w.replaceValue(ctx, ls, rnd.IntN(valueResources))
	}
}

func (w *Workload) replaceValue(ctx context.Context, ls *client.Lockspace, resource int) error {
	w.mu.Lock()
	written := w.written[resource]
	w.mu.Unlock()
	l, err := ls.Lock(ctx, fmt.Sprint("v", resource), client.EX, client.Value)
	if err != nil {
		return err
	}

	switch read := binary.BigEndian.Uint64(l.Value()); {
	case l.Status()&client.ValueNotValid != 0:
		w.hit("value block not valid")
	case read < written:
		w.Cluster.t.Errorf("value block %s is valid and has token %d, after the write of token %d was acknowledged", l.Name(), read, written)
	}

	token := l.Token()
	l.SetValue(binary.BigEndian.AppendUint64(nil, token))
	if err := l.UnlockWait(ctx, client.Value); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written[resource] = max(w.written[resource], token)
	return nil
}
