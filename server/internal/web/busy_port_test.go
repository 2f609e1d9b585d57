//go:build e2e

package web

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestRun_TriesABusyPortUntilItIsStopped(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*listenPause+time.Second)
		defer cancel()
		New(Config{Address: busy.Addr().String(), Log: slog.New(slog.DiscardHandler)}).Run(ctx)
		if ctx.Err() == nil {
			t.Error("it has given up")
		}
	})
}
