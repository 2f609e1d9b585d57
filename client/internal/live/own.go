package live

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"
)

// noProgram does not exist. It is started on machines without a program for ProcessProbe.
const noProgram = "/nonexistent/gulm-probe"

// ProbeProcess returns the Run of client.ProcessProbe.
func ProbeProcess(command string) func(context.Context) error {
	path, err := exec.LookPath(command)
	if command == "" {
		path, err = exec.LookPath("true")
	}
	switch {
	case err != nil && command == "":
		path = noProgram
	case err != nil:
		path = command // it may be installed later
	}
	starter := &starter{path: path}
	return starter.run
}

// starter starts one process at a time.
type starter struct {
	path    string
	running atomic.Int64 // the present process, 0 for none
}

func (s *starter) run(ctx context.Context) error {
	if pid := s.running.Load(); pid != 0 {
		return fmt.Errorf("process %d, which was killed, does not exit", pid)
	}
	cmd := exec.Command(s.path)
	if err := cmd.Start(); err != nil {
		if s.path == noProgram && errors.Is(err, fs.ErrNotExist) {
			return nil // the kernel has created a process to find that out
		}
		return fmt.Errorf("cannot start a process: %w", err)
	}

	ended := make(chan error, 1)
	s.running.Store(int64(cmd.Process.Pid))
	go func() {
		err := cmd.Wait()
		s.running.Store(0)
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		_ = cmd.Process.Kill() // fails if it has just ended
		select {
		case <-ended: //nolint:errcheck // it was killed
		case <-time.After(ProbeGrace / 2): // the kernel may wait for a disk
		}
		return fmt.Errorf("process %d does not exit: %w", cmd.Process.Pid, context.Cause(ctx))
	}
}

// ProbeFile is one attempt of client.FileProbe.
func ProbeFile(dir string) error {
	f, err := os.CreateTemp(dir, "gulm-*.state")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "process %d of %s can write\n", os.Getpid(), filepath.Base(os.Args[0]))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}
