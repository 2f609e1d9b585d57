// Command fence_pacemaker is a fence agent that lets Pacemaker fence a node, for clusters that keep their
// Pacemaker. See package pacemaker.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"lock_gulmd/fence/agents"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	code := agents.Pacemaker(ctx, os.Stdin, os.Stdout, os.Stderr, os.Args[1:])
	stop()
	os.Exit(code)
}
