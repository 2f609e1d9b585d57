package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"lock_gulmd/fence"
)

// continueFence gives the plan the offs that earlier runs of a fence_command have sent, and returns the hook that passes
// those of this run on. That is nil outside a fence_command for the same node.
func continueFence(plan *fence.Plan, stderr io.Writer) func(context.Context, fence.Outlet, fence.Off) error {
	path := os.Getenv(fence.EnvOffs)
	if path == "" || os.Getenv(fence.EnvCommand) != plan.Node {
		return nil
	}
	var err error
	if plan.Offs, err = fence.ReadOffs(path); err != nil {
		fmt.Fprintf(stderr, "fence_node: %v\n", err)
		plan.Released = true // a start might undo an off
	}
	return func(_ context.Context, o fence.Outlet, off fence.Off) error {
		if err := fence.AppendOff(path, o, off); err != nil {
			fmt.Fprintf(stderr, "fence_node: %v\n", err) // the machine must be stopped all the same
		}
		return nil
	}
}
