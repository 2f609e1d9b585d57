package session

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
)

// Without a node daemon, only this process can keep the lock for what a command has left running.
func TestRunLocked_WaitsForOrphans(t *testing.T) {
	input, release, err := os.Pipe()
	wantErr(t, err, nil)
	defer input.Close()
	defer release.Close()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ran := later(func() error {
			return runOn(t.Context(), c, "n1", func(ctx context.Context) error {
				cmd := Command(ctx, "sh", "-c", "read line <&3 &")
				cmd.ExtraFiles = []*os.File{input}
				return cmd.Run()
			})
		})
		wantOnlyAfter(t, ran, func() { wantErr(t, release.Close(), nil) })
	})
}

func TestRunLocked_LossKillsOrphans(t *testing.T) {
	input, release, err := os.Pipe()
	wantErr(t, err, nil)
	defer input.Close()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			answer, output, err := os.Pipe()
			wantErr(t, err, nil)
			defer answer.Close()
			cmd := Command(ctx, "sh", "-c", "{ read line <&3; echo alive; } &")
			cmd.ExtraFiles, cmd.Stdout = []*os.File{input}, output
			wantErr(t, errors.Join(cmd.Run(), output.Close()), nil)
			loseLocks(t, LockFrom(ctx).space.node)
			synctest.Wait()
			wantErr(t, release.Close(), nil)
			said, err := io.ReadAll(answer)
			wantEqual(t, "output after the loss", string(said), "")
			return err
		}), ErrLost)
	})
}
