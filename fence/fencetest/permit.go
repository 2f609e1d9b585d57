package fencetest

import (
	"context"
	"time"

	"lock_gulmd/fence"
)

// begin announces an off or an on, and returns an error if it must not be sent.
func begin(ctx context.Context, hooks fence.Hooks, a fence.Attempt) error {
	if hooks.Begin == nil {
		return nil
	}
	return permitted(ctx, func(ctx context.Context) (fence.Permit, error) { return hooks.Begin(ctx, a) })
}

// permitted asks for a permit, and returns an error if it is denied or has expired by the time it arrives. As for a
// real agent, only the start needs it: a command that was sent in time may take effect much later.
func permitted(ctx context.Context, ask func(context.Context) (fence.Permit, error)) error {
	if ask == nil {
		return nil
	}
	permit, err := ask(ctx)
	if err != nil {
		return err
	}
	return permit.CheckAt(time.Now())
}
