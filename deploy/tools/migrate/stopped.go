package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/ccs"
)

// probeTimeout is how long a lock server has to accept a connection.
const probeTimeout = 3 * time.Second

// lockAll takes the lock of each old directory, as its server does, so that none is running or starts.
func lockAll(dirs []string) (unlock func(), err error) {
	var files []*os.File
	unlock = func() {
		for _, f := range files {
			f.Close()
		}
	}
	lock := func(dir string, before []string) error {
		if slices.ContainsFunc(before, func(other string) bool { return sameFile(dir, other) }) {
			return fmt.Errorf("%s is given twice", dir)
		}
		if _, err := os.Stat(filepath.Join(dir, "stable.bolt")); err != nil {
			return fmt.Errorf("%s is not a data directory of a build before 0.1.0: %w", dir, err)
		}
		f, err := os.Open(filepath.Join(dir, "lock"))
		if errors.Is(err, os.ErrNotExist) { // a running server has one
			return nil
		}
		if err != nil {
			return err
		}
		files = append(files, f)
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); err != nil {
			return fmt.Errorf("%s is locked, so its lock server is running: stop all lock servers (%w)", dir, err)
		}
		return nil
	}
	for i, dir := range dirs {
		if err := lock(dir, dirs[:i]); err != nil {
			unlock()
			return nil, err
		}
	}
	return unlock, nil
}

// checkStopped finds servers that run on other machines, of whose directories the tool has only copies, or none.
func checkStopped(ctx context.Context, cluster *ccs.Config, out io.Writer) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	for _, server := range cluster.Servers() {
		for address := range strings.SplitSeq(server.RaftAddr, ",") {
			conn, err := dialer.DialContext(ctx, "tcp", address)
			switch {
			case err == nil:
				conn.Close()
				return fmt.Errorf("lock server %s is running at %s: stop all lock servers, then copy their directories again", server.Name, address)
			case ctx.Err() != nil:
				return ctx.Err()
			case !errors.Is(err, syscall.ECONNREFUSED):
				fmt.Fprintf(out, "warning: cannot check that lock server %s is stopped: %v\n", server.Name, err)
			}
		}
	}
	return nil
}
