package gulmtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// fileBytes is the length of a file whose byte ranges workers lock. The disk knows each byte as a resource.
const fileBytes = 4

// rangeRound takes a range of a file, uses it, and gives it back.
func (x *worker) rangeRound(ctx, ask context.Context, p roundPlan) error {
	name, r := p.resource, p.span
	r.Owner = x.owner

	limited, cancel := context.WithTimeout(ask, p.timeout)
	defer cancel()
	var token uint64
	var err error
	if p.tries {
		token, err = x.ls.TryRangeLock(limited, name, r)
	} else {
		token, err = x.ls.RangeLock(limited, name, r)
	}
	if err != nil {
		x.w.countRefusal(err)
		if !errors.Is(err, gulmerr.ErrTryFailed) && !sessionEnded(err) {
			err = errors.Join(err, x.ls.RangeClose(ctx, name, x.owner)) // a try may have been granted
		}
		return err
	}
	x.w.hit("byte range taken")
	if err := x.useRange(ctx, name, r, token, p.writes); err != nil {
		return err
	}
	return x.ls.RangeUnlock(ctx, name, r)
}

// useRange writes all bytes of a range, if it is one to write.
func (x *worker) useRange(ctx context.Context, name string, r client.Range, token uint64, writes []time.Duration) error {
	disk, h := x.w.Cluster.Disk, x.holder
	mode := PR
	if r.Kind == client.RangeWrite {
		mode = EX
	}
	if err := x.Host.Await(ctx); err != nil {
		return err
	}
	if x.w.Careful && x.ls.Node().Valid() != nil {
		return nil
	}
	for at := r.Start; at <= r.End; at++ {
		resource := fmt.Sprint(name, " byte ", at)
		disk.Granted(h, resource, mode, token)
		defer disk.Released(h, resource)
	}

	for at := r.Start; at <= r.End; at++ {
		timing.Sleep(ctx, writes[at])
		if err := x.Host.Await(ctx); err != nil {
			return err
		}
		if x.w.Careful && x.ls.Node().Valid() != nil {
			x.w.hit("holder stopped in time")
			return nil
		}
		if mode == EX {
			if _, err := disk.Increment(Write{Holder: h, Resource: fmt.Sprint(name, " byte ", at), Mode: mode, Token: token}); err != nil {
				return err
			}
		}
	}
	return nil
}
