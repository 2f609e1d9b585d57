package noded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// endJobStep starts a job and its successor. Beside the next steps, an operator ends the first, and repeats that order long after it has
// taken effect. The disk finds a lock that moves before the exit, and noteSignal a signal to any other process.
func (w *room) endJobStep(s step) bool {
	l := lockName{fencedSpace, fmt.Sprint("ended-", s.rnd.Uint32())}
	if w.leasesOnly {
		l.space = leasedSpace
	}
	var token, nextToken atomic.Uint64
	start := func(node string, token *atomic.Uint64) *app {
		return w.startApp(node, l, rand.New(rand.NewPCG(s.rnd.Uint64(), 0)), func(w *room, u *app) {
			_ = client.RunLocked(u.ask, l.name, func(ctx context.Context) error { // it fails if its machine does
				token.Store(client.LockFrom(ctx).Token())
				w.write(u, client.LockFrom(ctx))
				return nil
			}, u.runOptions()...)
		})
	}
	holder := start(s.node, &token)
	if holder == nil || !w.within(w.expiry(), func() bool { return token.Load() != 0 }) {
		return false
	}
	start(oneOf(s.rnd, w.nodes...), &nextToken)
	holder.isOrderedToEnd.Store(true)
	patience := upTo(s.rnd, 4000) // most jobs ignore SIGTERM, so the operator hastens the stop
	w.running.Go(func() {
		req := &gulmv1.EndJobRequest{Lockspace: []byte(l.space), Name: []byte(l.name), Token: token.Load(), Operator: "operator"}
		for began, repeats := time.Now(), 0; repeats < 3 && time.Since(began) < time.Minute && timing.Sleep(w.ctx, 500*time.Millisecond); {
			req.Now = time.Since(began) > patience
			if w.endJob(req) && nextToken.Load() != 0 {
				repeats++
				w.hit("order repeated after the lock has moved")
			}
		}
	})
	return true
}

// endJob makes one call, and reports whether the holder is gone.
func (w *room) endJob(req *gulmv1.EndJobRequest) (gone bool) {
	master := w.cluster.Master()
	if master == "" {
		return false
	}
	reply, err := callServer(w, master, callLimit, admin.EndJob, req)
	if err == nil && reply.GetToken() != req.GetToken() {
		w.stuck("an order for token %d has reached %v", req.GetToken(), reply)
	}
	return errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNotPending)
}
