package client

import (
	"context"
	"slices"

	"lock_gulmd/proto/names"
)

// SlotVariable is GULM_SLOT, the environment variable in which a command under a lock finds SlotFrom, unless that is 0.
const SlotVariable = names.SlotVariable

// WithSlots lets RunLocked run up to n jobs of one name at a time, 1 to 100. Each holds one of the slots 1 to n, which is a lock
// like any other. Waiting jobs start in the order in which they asked. A token orders only the holders of one slot, so keep the
// newest token for each slot; see SlotFrom.
//
// A job without this option uses slot 1. If callers disagree on n, the largest n bounds the number of jobs.
//
// With more than one slot, RunLocked returns ErrInvalid for a name of more than 190 bytes, another mode than EX, or KeepLocks. A job
// that asks for a second slot of its own name gets ErrDeadlock.
func WithSlots(n int) RunOption { return func(r *run) { r.Slots, r.hasSlots = n, true } }

// slotKey is the key of the slot in the context of a job.
type slotKey struct{}

// SlotFrom returns the slot of the job whose context is given, or else that of an enclosing job. It returns 0 without WithSlots.
func SlotFrom(ctx context.Context) int {
	slot, _ := ctx.Value(slotKey{}).(int)
	return slot
}

// withSlot adds the slot that a job's lock stands for to its context.
func (r *run) withSlot(ctx context.Context, l *Lock) context.Context {
	if !r.hasSlots {
		return ctx
	}
	job, _ := names.SplitJob(l.Name())
	return context.WithValue(ctx, slotKey{}, 1+slices.Index(names.Slots(job, r.Slots), l.Name()))
}

// awaitWithdrawal returns when the requests for the other slots are gone. After an Exec nothing could withdraw them, and the job
// would collect every slot that becomes free.
func (r *run) awaitWithdrawal(ctx context.Context, l *Lock) error {
	if r.Slots == 1 {
		return nil
	}
	waiting, cancel := r.AnswerContext(ctx)
	defer cancel()
	l.Lockspace().node.awaitNoneAbandoned(waiting)
	if waiting.Err() != nil {
		return l.use.Wrap("lock", context.Cause(waiting))
	}
	return nil
}
