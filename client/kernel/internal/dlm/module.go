package dlm

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// modprobeTimeout is short because the caller holds a mutex that a probe of the heartbeats needs.
const modprobeTimeout = 3 * time.Second

// needModule returns nil if use succeeds, if need be after modprobe. Red Hat's blacklists keep the kernel from loading some modules
// on their first use, but not from loading them by name.
func needModule(name string, use func() error) error {
	unused := use()
	if unused == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), modprobeTimeout)
	defer cancel()
	modprobe := exec.CommandContext(ctx, "modprobe", name)
	modprobe.WaitDelay = time.Second
	if out, err := modprobe.CombinedOutput(); err != nil {
		return fmt.Errorf("%w; modprobe %s: %w %s", unused, name, err, strings.TrimSpace(string(out)))
	}
	return use()
}
