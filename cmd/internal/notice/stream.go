package notice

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
	"lock_gulmd/proto/proctext"
)

// stream is a descriptor of a process. It is examined only through /proc, since stat could wait for its file system.
type stream struct {
	jobtree.Process
	fd int
	// id is its jobtree.StreamID, and link its name.
	id, link string
}

// kind says how a stream is written to.
type kind int

const (
	unsupported kind = iota
	socket
	// local is a pipe, a terminal or a file whose descriptor can be closed without waiting.
	local
	// sharedFile is opened again by the child: even closing a descriptor of it could block the caller.
	sharedFile
)

// Types of file systems. Those through which the kernel takes commands are in neither list.
var (
	localTypes  = strings.Fields("bcachefs btrfs exfat ext2 ext3 ext4 f2fs jfs overlay ramfs rootfs tmpfs ubifs vfat xfs zfs devpts devtmpfs")
	sharedTypes = strings.Fields("9p afs beegfs ceph cifs ecryptfs fuse fuseblk gfs2 gpfs hostfs lustre nfs nfs4 ocfs2 smb3 virtiofs")
)

const (
	// searchedDescriptors covers those to which shells move their standard error during a redirection.
	searchedDescriptors = 32
	// searchedProcesses bounds the time that the search takes from a large job's signal.
	searchedProcesses = 16
	// noGroup is the kernel's overflow GID.
	noGroup = 65534
)

// find returns false if there is nothing to write to, as with /dev/null.
func (t Target) find() (stream, bool) {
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

// lineOf returns the rest of the line with a prefix in a file of a process, "" if there is none.
func lineOf(pid int, file, prefix string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(rest)
		}
	}
	return ""
}

func (s stream) info(key string) string { return lineOf(s.PID, "fdinfo/"+strconv.Itoa(s.fd), key+":") }

// ids returns a line of the process's status.
func (s stream) ids(key string) (ids []uint32) {
	for word := range strings.FieldsSeq(lineOf(s.PID, "status", key+":")) {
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

// credential returns a user, with the groups of the process if they are that user's.
func (s stream) credential(uid int) *syscall.Credential {
	if gids := s.ids("Gid"); len(gids) > 0 && s.runsAs(uid) {
		return &syscall.Credential{Uid: uint32(uid), Gid: gids[0], Groups: s.ids("Groups")}
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: noGroup}
}

// fileSystem returns the type of the stream's mount, "" if the process with this PID does not see that.
func (s stream) fileSystem(pid int) string {
	id := s.info("mnt_id") + " "
	mounts := proctext.Mounts(id + lineOf(pid, "mountinfo", id))
	if len(mounts) == 0 {
		return ""
	}
	name, _, _ := strings.Cut(mounts[0].Type, ".")
	return name
}

func (s stream) kind() kind {
	switch {
	case strings.HasPrefix(s.link, "socket:"):
		return socket
	case strings.HasPrefix(s.link, "pipe:"):
		return local
	}
	switch own := s.fileSystem(os.Getpid()); {
	case slices.Contains(sharedTypes, own): // a path of another mount namespace would mean another file here
		return sharedFile
	case slices.Contains(localTypes, own), slices.Contains(localTypes, s.fileSystem(s.PID)):
		return local
	}
	return unsupported
}

// borrow duplicates the descriptor. The copy shares its offset, so that later output of the process does not overwrite the line.
func (s stream) borrow(uid int) (int, error) {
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
