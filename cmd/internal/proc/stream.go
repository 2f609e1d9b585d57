package proc

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/host"
)

// stream is a descriptor of a process. It is examined only through /proc, since stat could wait for its file system.
type stream struct {
	jobtree.Process
	fd int
	// id is its jobtree.StreamID, and link its name.
	id, link string
}

// localTypes are the file systems that are written to. The kernel takes no commands through them.
var localTypes = strings.Fields("bcachefs btrfs exfat ext2 ext3 ext4 f2fs jfs overlay ramfs rootfs tmpfs ubifs vfat xfs zfs devpts devtmpfs")

const (
	// searchedDescriptors covers those to which shells move their standard error during a redirection.
	searchedDescriptors = 32
	// searchedProcesses bounds the time that the search takes from a large job's signal.
	searchedProcesses = 16
	// noGroup is the kernel's overflow GID.
	noGroup = 65534
)

// find returns false if there is nothing to write to, as with /dev/null.
func (t NoticeTarget) find() (stream, bool) {
	for _, p := range t.Processes[:min(len(t.Processes), searchedProcesses)] {
		for fd := syscall.Stderr; t.Stream != "" && fd < searchedDescriptors; fd++ {
			if s, ok := writable(p, fd); ok && s.id == t.Stream {
				return s, true
			}
		}
	}
	s, ok := writable(t.Processes[0], syscall.Stderr)
	return s, ok && (t.UID == 0 || s.runsAs(t.UID))
}

// Stderr returns the value for Target.Stream from a process that has not left the control of its user yet.
func Stderr(p jobtree.Process) string {
	if s, ok := writable(p, syscall.Stderr); ok {
		return s.id
	}
	return ""
}

func writable(p jobtree.Process, fd int) (stream, bool) {
	s := stream{Process: p, fd: fd, id: jobtree.StreamID(p.PID, fd)}
	if s.id == "" {
		return s, false
	}
	s.link, _ = os.Readlink(s.path())
	flags, _ := strconv.ParseUint(s.info("flags"), 8, 32)
	mode := flags & unix.O_ACCMODE
	return s, (mode == unix.O_WRONLY || mode == unix.O_RDWR) && p.Alive()
}

func (s stream) path() string { return fmt.Sprintf("/proc/%d/fd/%d", s.PID, s.fd) }

// lineOf returns the value of a key in a file of a process, "" if there is none.
func lineOf(pid int, file, key string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	return host.ProcValue(string(text), key)
}

func (s stream) info(key string) string { return lineOf(s.PID, "fdinfo/"+strconv.Itoa(s.fd), key) }

// ids returns a line of the process's status.
func (s stream) ids(key string) (ids []uint32) {
	for word := range strings.FieldsSeq(lineOf(s.PID, "status", key)) {
		if id, err := strconv.ParseUint(word, 10, 32); err == nil {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}

// runsAs is false for a process that has gained another user or group, as under sudo.
func (s stream) runsAs(uid int) bool {
	return slices.Equal(slices.Compact(s.ids("Uid")), []uint32{uint32(uid)}) && len(slices.Compact(s.ids("Gid"))) == 1
}

// credential returns the process as a user, with its group if that is the user's.
func (s stream) credential(uid int) *unix.Ucred {
	sender := &unix.Ucred{Pid: int32(s.PID), Uid: uint32(uid), Gid: noGroup}
	if gids := s.ids("Gid"); len(gids) > 0 && s.runsAs(uid) {
		sender.Gid = gids[0]
	}
	return sender
}

// mountTypes returns the types of the mounts that a process sees, by their IDs.
func mountTypes(pid int) map[string]string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	types := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if mounts := host.Mounts(line); len(mounts) > 0 {
			id, _, _ := strings.Cut(line, " ")
			types[id] = mounts[0].Type
		}
	}
	return types
}

func (s stream) isSocket() bool { return strings.HasPrefix(s.link, "socket:") }

// isLocal is false if even closing a descriptor of the stream could block the caller's exit.
func (s stream) isLocal(ownMounts func() map[string]string) bool {
	if s.isSocket() || strings.HasPrefix(s.link, "pipe:") {
		return true
	}
	id := s.info("mnt_id")
	fileSystem, seen := ownMounts()[id]
	if !seen {
		fileSystem = mountTypes(s.PID)[id]
	}
	return slices.Contains(localTypes, fileSystem)
}

// borrow duplicates the descriptor. The copy shares its offset, so that later output of the process does not overwrite the line.
func (s stream) borrow(uid int, ownMounts func() map[string]string) (int, error) {
	if !s.isLocal(ownMounts) {
		return -1, errUnsupported
	}
	pidfd, err := unix.PidfdOpen(s.PID, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(pidfd)
	fd, err := unix.PidfdGetfd(pidfd, s.fd, 0)
	if err != nil && uid == os.Geteuid() { // Yama and containers deny that to a caller without CAP_SYS_PTRACE
		fd, err = unix.Open(s.path(), unix.O_WRONLY|unix.O_APPEND|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return -1, err
	}
	if jobtree.StreamID(os.Getpid(), fd) != s.id {
		go func() { _ = unix.Close(fd) }() // it may be any kind of file
		return -1, errors.New("the process has replaced the descriptor")
	}
	return fd, nil
}
