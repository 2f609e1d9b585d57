package soak

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// diskSize is above the free space at which a lock server warns. The image is sparse, and in memory, so that
// the host's disk adds no stalls.
const diskSize = "1500M"

func createDisk(image string) error {
	return run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1,lazy_itable_init=1", image, diskSize)
}

// dropUnsynced shuts an ext4 file system down without writing its cached data or its journal.
func dropUnsynced(mountPoint string) error {
	const (
		shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
		noLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	)
	dir, err := os.Open(mountPoint)
	if err != nil {
		return err
	}
	return errors.Join(os.NewSyscallError("shut down "+mountPoint, unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, noLogFlush)), dir.Close())
}

// awaitDetached waits until the file system of an earlier boot is gone. mount would reuse it otherwise.
func awaitDetached(image string) error {
	for began := time.Now(); time.Since(began) < recoveryLimit; time.Sleep(pollPeriod) {
		if out, err := exec.Command("losetup", "--associated", image).Output(); err != nil || len(out) == 0 {
			return err
		}
	}
	return fmt.Errorf("%s is still attached to a loop device", image)
}

// fill creates or extends a file until it takes all free space of its file system.
func fill(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	var size int64
	for step := int64(64 << 20); step >= 4096 && err == nil; {
		if err = syscall.Fallocate(int(file.Fd()), 0, size, step); err == nil {
			size += step
		} else if errors.Is(err, syscall.ENOSPC) {
			step, err = step/2, nil
		}
	}
	return errors.Join(os.NewSyscallError("fallocate", err), file.Close())
}

// syncTrace returns the file that lists the syncs which the last delaySyncs has delayed.
func (m *machine) syncTrace() string { return m.s.Path(m.Name + "-syncs") }

// delaySyncs delays every sync of the machine's lock server, and returns what ends that. Freezing the file system
// would need no tool, but would leave a process that cannot be killed if this one died.
func (m *machine) delaySyncs(delay time.Duration) (heal func() error, err error) {
	server, err := m.service(roleServer).process()
	if err != nil {
		return nil, err
	}
	tracer, err := m.s.Start(m.Name+"-strace", exec.Command("strace", "-f", "-qq", "-o", m.syncTrace(), "-p", strconv.Itoa(server.Pid()), "-e", "signal=none",
		"-e", "trace=fsync,fdatasync", "-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds())))
	if err != nil {
		return nil, err
	}
	return func() error {
		if !tracer.Running() && server.Running() {
			return fmt.Errorf("strace did not slow the disk of %s: %s", m.Name, tracer.Log())
		}
		tracer.Kill()
		return nil
	}, nil
}

// withSlowDisks runs do while the syncs of the machines' running lock servers are delayed. It returns errMissed if one made none.
func withSlowDisks(delay time.Duration, machines []*machine, do func() error) error {
	if len(machines) == 0 {
		return do()
	}
	m := machines[0]
	heal, err := m.delaySyncs(delay)
	if err != nil {
		return err
	}
	if err := errors.Join(withSlowDisks(delay, machines[1:], do), heal()); err != nil {
		return err
	}
	trace, err := os.ReadFile(m.syncTrace())
	if err == nil && !strings.Contains(string(trace), "sync(") {
		return fmt.Errorf("%w: %s did not sync", errMissed, m.Name)
	}
	return err
}

// newestSnapshot returns the log index of the newest complete snapshot of the machine's lock server, 0 for none.
func (m *machine) newestSnapshot() (newest uint64, err error) {
	err = m.withFile(m.DataDir, func(dir string) error {
		paths, err := filepath.Glob(filepath.Join(dir, "snapshots", "*[0-9]"))
		for _, path := range paths {
			var term, index uint64
			if _, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index); err != nil {
				return fmt.Errorf("name of snapshot %s: %w", path, err)
			}
			newest = max(newest, index)
		}
		return err
	})
	return newest, err
}
