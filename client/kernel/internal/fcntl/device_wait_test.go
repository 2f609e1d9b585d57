package fcntl

import (
	"context"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
)

// TestRun_deviceFailureIsShown: a device that cannot be opened is a wait; one that does not exist is none.
func TestRun_deviceFailureIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var missing atomic.Bool
		var shown atomic.Int64
		waits := &nodewait.List{}
		waits.ShowWith(func(all []machine.NodeWait) { shown.Store(int64(len(all))) })
		server := New(Config{Dir: t.TempDir(), Waits: waits, Log: slog.New(slog.DiscardHandler), Open: func() (Device, error) {
			if missing.Load() {
				return nil, fs.ErrNotExist
			}
			return nil, fs.ErrPermission
		}})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = server.Run(ctx) }) // it never gets a device to close
		defer running.Wait()
		defer stop()

		time.Sleep(time.Minute)
		if shown.Load() != 1 {
			t.Error("the failure is not shown")
		}
		missing.Store(true)
		time.Sleep(time.Minute)
		if shown.Load() != 0 {
			t.Error("a missing device is shown")
		}
	})
}
