//go:build e2e

package client_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
)

// TestMinHold_OlderDaemon: smallDaemon does not know the call Hold.
func TestMinHold_OlderDaemon(t *testing.T) {
	t.Setenv("GULM_SOCKET", os.Getenv("GULM_SOCKET")) // startMachine changes it
	stop, err := startMachine()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	runs := 0
	job := func(context.Context) error { runs++; return nil }
	if err := client.RunLocked(t.Context(), "nightly", job, client.WithMinHold(time.Hour)); !errors.Is(err, gulmerr.ErrVersion) || runs != 0 {
		t.Errorf("with a hold: %d runs, %v", runs, err)
	}
	if err := client.RunLocked(t.Context(), "nightly", job); err != nil || runs != 1 {
		t.Errorf("without: %d runs, %v", runs, err)
	}
}
