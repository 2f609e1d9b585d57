package client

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

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// DefaultProbes returns the probes for Config.Probes nil. Every 10 s the node starts a process, which may
// fail for 30 s. Every 30 s it sends a request through the servers' log and waits for the reply, which may
// fail for 2 min. A program whose work needs a directory adds a FileProbe for it.
func DefaultProbes() []Probe {
	return []Probe{ProcessProbe(""), RoundTripProbe()}
}

// noProgram does not exist. It is started on machines without a program for ProcessProbe.
const noProgram = "/nonexistent/gulm-probe"

// ProcessProbe starts a process and waits for its end. That fails without free memory, or at the limit
// of processes. command is a program without arguments that succeeds; "" means "true". On a machine
// without "true" the kernel creates a process and then finds no program, which proves most of it.
func ProcessProbe(command string) Probe {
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
	return Probe{Name: "start a process", Run: starter.run}
}

// starter starts one process at a time.
type starter struct {
	path    string
	running atomic.Int64 // the present process, 0 for none
}

func (s *starter) run(ctx context.Context, _ *Node) error {
	if pid := s.running.Load(); pid != 0 {
		return fmt.Errorf("process %d, which was killed, does not end", pid)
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
		case <-ended:
		case <-time.After(probeGrace / 2): // the kernel may wait for a disk
		}
		return fmt.Errorf("process %d does not end: %w", cmd.Process.Pid, context.Cause(ctx))
	}
}

// FileProbe writes a small file into a directory, syncs and removes it. That fails if the disk is full,
// read-only, or does not answer. "" means the directory for temporary files: any user who fills it can then get the
// machine fenced.
func FileProbe(dir string) Probe {
	if dir == "" {
		dir = os.TempDir()
	}
	return Probe{Name: "write a file", Run: func(context.Context, *Node) error { return writeFile(dir) }}
}

func writeFile(dir string) error {
	f, err := os.CreateTemp(dir, "gulm-*.state")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "process %d of %s can write\n", os.Getpid(), filepath.Base(os.Args[0]))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}

// RoundTripProbe sends a request that changes nothing through the servers' log, like all requests, and
// waits for the reply. It fails only while heartbeats are acknowledged: the node is not at fault if
// the servers do not answer, or have no quorum.
func RoundTripProbe() Probe {
	return Probe{
		Name: "take a request through the lock servers", Run: func(ctx context.Context, n *Node) error { return n.checkRoundTrip(ctx) },
		Every: 30 * time.Second, Limit: 30 * time.Second, Bound: 2 * time.Minute, Doubt: time.Second,
	}
}

// errNoAnswer ends a stream on which heartbeats are acknowledged, but requests are not answered.
var errNoAnswer = gulmerr.New(ErrUnavailable, "heartbeats are acknowledged, but requests have no answer")

// checkRoundTrip sends a request and waits for any answer.
func (n *Node) checkRoundTrip(ctx context.Context) error {
	start := time.Now()
	select {
	case <-n.startRoundTrip():
		return nil
	case <-ctx.Done():
	}
	n.mu.Lock()
	paused := n.pipe.paused || n.pipe.resumed.After(start)
	n.mu.Unlock()
	if paused || n.live.safeFor() < time.Since(start) || n.ctx.Err() != nil {
		return nil // the servers may be at fault
	}
	n.cutStream(errNoAnswer) // a new stream sends lost requests again
	return fmt.Errorf("no answer for %v: %w", time.Since(start).Round(time.Millisecond), errNoAnswer)
}

// startRoundTrip cancels a lock that does not exist, unless an earlier such request waits for its
// answer. It returns what is closed with the answer.
func (n *Node) startRoundTrip() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.roundTrip != nil {
		return n.roundTrip
	}
	answered := make(chan struct{})
	if n.err != nil {
		return answered
	}

	n.roundTrip = answered
	n.pipe.push(&request{
		msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL}, droppable: true,
		done: func(*gulmv1.Reply, error) {
			n.roundTrip = nil
			close(answered)
		},
	})
	return answered
}

// cutStream ends the present stream, if any.
func (n *Node) cutStream(why error) {
	if cut := n.cut.Load(); cut != nil {
		(*cut)(why)
	}
}
