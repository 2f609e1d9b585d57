//go:build e2e

package dlm

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
)

// stuckKernel loads its module without end, and cannot open a socket for uevents.
type stuckKernel struct {
	Kernel
}

func (stuckKernel) ReadDir(dir string) ([]string, error) {
	if dir == dlmModule {
		return nil, nil
	}
	return nil, os.ErrNotExist
}

func (stuckKernel) Events(context.Context, func(Event)) error {
	return unix.EMFILE
}

// muteServers never answer.
type muteServers struct{ Servers }

func (muteServers) KernelDLM() machine.KernelDLM { return 0 }

func (muteServers) Nodes(ctx context.Context) ([]client.NodeInfo, error) { return nil, ctx.Err() }

func TestPolling_LastsUntilClose(t *testing.T) {
	const lifetime = 5*retryPause + retryPause/2
	for name, poll := range map[string]func(*Controller){
		"uevents":     func(c *Controller) { c.receive(nil) },
		"module":      (*Controller).awaitModule,
		"kind of DLM": func(c *Controller) { _, _ = c.askOwn() },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Controller{Config: Config{Kernel: stuckKernel{}, Log: slog.New(slog.DiscardHandler)}, servers: muteServers{}}
			c.ctx, c.cancel = context.WithTimeout(t.Context(), lifetime)
			defer c.cancel()
			began := time.Now()
			if poll(c); time.Since(began) != lifetime {
				t.Errorf("%s: ends after %v, want %v", name, time.Since(began), lifetime)
			}
		})
	}
}

// An install command of modprobe may leave a process behind that keeps its output open.
func TestNeedModule_DoesNotWaitForChildrenOfModprobe(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	pipe := filepath.Join(dir, "pipe")
	noError(t, unix.Mkfifo(pipe, 0o600))
	writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
	noError(t, err)
	defer func() { _ = writer.Close() }() // this ends the child

	script := "#!/bin/sh\nexec 3<\"$1\"\n/bin/cat <&3 &\n"
	noError(t, os.WriteFile(filepath.Join(dir, "modprobe"), []byte(script), 0o700))
	if err := needModule(pipe, func() error { return os.ErrNotExist }); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
