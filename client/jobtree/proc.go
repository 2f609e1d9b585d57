package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"lock_gulmd/proto/host"
)

// Process names one process of this boot, even after its PID has been reused.
type Process struct {
	PID int `json:"pid"`
	// Started is its start time in clock ticks since the boot.
	Started uint64 `json:"started"`
}

// Named is a process with the name that ps shows.
type Named struct {
	Process
	Name string
}

// stat is what /proc/PID/stat says about a process.
type stat struct {
	Named
	parent int
	// exited: all its threads have exited, and it only waits to be reaped.
	exited bool
	// exiting: its main thread has begun to exit.
	exiting bool
	// stopped: a signal has stopped it.
	stopped bool
}

func procPath(pid int, file string) string { return "/proc/" + strconv.Itoa(pid) + "/" + file }

// readProc reads a file of a process.
func readProc(pid int, file string) (string, error) {
	text, err := readPlainly(procPath(pid, file))
	return string(text), orGone(err)
}

// readPlainly is os.ReadFile with less than half of its system calls, which are most of the time that a job takes to start.
func readPlainly(path string) ([]byte, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	for errors.Is(err, syscall.EINTR) {
		fd, err = syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.Close(fd) }() // nothing was written
	var chunk [2048]byte                     // on the stack: most files are far shorter
	for text := []byte(nil); ; {
		switch n, err := syscall.Read(fd, chunk[:]); {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return text, &fs.PathError{Op: "read", Path: path, Err: err}
		case n == 0:
			return text, nil
		default:
			text = append(text, chunk[:n]...)
		}
	}
}

// readStat returns errGone if there is no such process, not even a zombie.
func readStat(pid int) (stat, error) {
	text, err := readProc(pid, "stat")
	if errors.Is(err, errGone) || errors.Is(err, fs.ErrPermission) {
		return stat{}, confirmGone(pid)
	}
	if err != nil {
		return stat{}, err
	}
	s, ok := parseStat(pid, text)
	if !ok {
		return stat{}, fmt.Errorf("%s is incomplete", procPath(pid, "stat"))
	}
	return s, nil
}

func parseStat(pid int, text string) (stat, bool) {
	const name, state, parent, flags, threads, started = 2, 3, 4, 9, 20, 22
	const exitingFlag = 0x4 // PF_EXITING
	f := host.StatFields(text)
	if len(f) <= started {
		return stat{}, false
	}
	s := stat{Named: Named{Process{PID: pid}, f[name]}}
	s.parent, _ = strconv.Atoi(f[parent])
	s.Started, _ = strconv.ParseUint(f[started], 10, 64)
	s.exited = f[state] == "X" || f[state] == "Z" && (f[threads] == "1" || f[threads] == "0")
	s.stopped = f[state] == "T"
	bits, _ := strconv.ParseUint(f[flags], 10, 64)
	s.exiting = bits&exitingFlag != 0
	return s, true
}

// Self returns the calling process. It fails without a /proc of the caller's PID namespace; see also IsTransient.
func Self() (Process, error) {
	link, linkErr := os.Readlink("/proc/self")
	s, err := readStat(os.Getpid())
	if err := errors.Join(linkErr, err); IsTransient(err) {
		return Process{}, err
	}
	if err != nil || link != strconv.Itoa(os.Getpid()) {
		return Process{}, errors.New("/proc does not show this process")
	}
	return s.Process, nil
}

// stat returns errGone if the process has exited.
func (p Process) stat() (stat, error) {
	s, err := readStat(p.PID)
	if err == nil && (s.Process != p || s.exited) {
		err = errGone
	}
	return s, err
}

// Alive is false only if the kernel says that the process has exited. A stopped or frozen one is alive, and so is one that cannot
// be examined.
func (p Process) Alive() bool {
	_, err := p.stat()
	return !errors.Is(err, errGone)
}

// IsExiting reports whether the process is known to have begun its exit. It closes its files before it stops being Alive.
func (p Process) IsExiting() bool {
	s, err := p.stat()
	return err == nil && s.exiting
}

// Signal sends a signal, unless the process has exited. After an error it has not been sent.
func (p Process) Signal(s syscall.Signal) error {
	handle, err := os.FindProcess(p.PID) // a pidfd, so that the PID is not reused after the check
	if err != nil {
		return err
	}
	defer func() { _ = handle.Release() }() // it fails only for a handle that is released
	if _, err := p.stat(); err != nil {
		return unlessGone(err)
	}
	if err := handle.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// numbers returns the numbers among words.
func numbers(words []string) []int {
	var all []int
	for _, word := range words {
		if n, err := strconv.Atoi(word); err == nil {
			all = append(all, n)
		}
	}
	return all
}

// listNumbers returns the numbered entries of a directory below /proc.
func listNumbers(dir string) ([]int, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, orGone(err)
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	return numbers(names), orGone(err)
}

// listsChildren is false on kernels without CONFIG_PROC_CHILDREN.
var listsChildren = sync.OnceValue(func() bool {
	_, err := os.Stat("/proc/thread-self/children")
	return err == nil
})

// Children returns the PIDs of the children of a process, none if it has exited. After an error there may be more.
func Children(pid int) (all []int, failed error) {
	if !listsChildren() {
		all, failed = listNumbers("/proc")
		all = slices.DeleteFunc(all, func(other int) bool {
			s, err := readListed(other)
			failed = cmp.Or(failed, unlessGone(err))
			return err != nil || s.parent != pid
		})
		return all, failed
	}
	threads, err := listNumbers(procPath(pid, "task"))
	failed = unlessGone(err)
	for _, thread := range threads {
		text, err := readProc(pid, fmt.Sprintf("task/%d/children", thread))
		all, failed = append(all, numbers(strings.Fields(text))...), cmp.Or(failed, unlessGone(err))
	}
	return all, failed
}

// readListed is readStat for a search of all processes, which passes over those that the mount option hidepid closes to the caller.
func readListed(pid int) (stat, error) {
	s, err := readStat(pid)
	if errors.Is(err, fs.ErrPermission) {
		err = errGone
	}
	return s, err
}

// field returns the words after a key in a file such as /proc/PID/status, nil if it has no such key.
func field(path, key string) ([]string, error) {
	text, err := readPlainly(path)
	if err != nil {
		return nil, orGone(err)
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			return strings.Fields(value), nil
		}
	}
	return nil, nil
}

// mayKill reports whether a user could send signals to a process. It is false for one that has exited, unless the user is root.
func mayKill(uid, pid int) (bool, error) {
	if uid == 0 {
		return true, nil
	}
	const realID, savedID = 0, 2
	words, err := field(procPath(pid, "status"), "Uid")
	ids := numbers(words)
	return len(ids) > savedID && (ids[realID] == uid || ids[savedID] == uid), unlessGone(err)
}

// namespacePIDs returns the PIDs of a process, from the caller's PID namespace down to its own.
func namespacePIDs(pid int) ([]int, error) {
	words, err := field(procPath(pid, "status"), "NSpid")
	return numbers(words), err
}

// findChild returns the child of parent, perhaps a zombie, that has a PID in the parent's PID namespace. The error is errGone if
// there is none.
func findChild(parent Process, pid int) (stat, error) {
	levels, err := namespacePIDs(parent.PID)
	if err == nil && len(levels) > 1 {
		pid, err = translateChild(parent.PID, len(levels)-1, pid)
	}
	if err != nil {
		return stat{}, err
	}
	return readChild(parent, pid)
}

// readChild is readStat with errGone for a process that is no child of parent.
func readChild(parent Process, pid int) (stat, error) {
	s, err := readStat(pid)
	if err != nil {
		return stat{}, err
	}
	if s.parent != parent.PID {
		return stat{}, errGone
	}
	_, err = parent.stat() // its PID may have been reused
	return s, err
}

// translateChild returns the caller's PID for the child that has a PID in a namespace so many levels below.
func translateChild(parent, depth, pid int) (int, error) {
	all, failed := Children(parent)
	for _, child := range all {
		pids, err := namespacePIDs(child)
		if len(pids) > depth && pids[depth] == pid {
			return child, nil
		}
		failed = cmp.Or(failed, unlessGone(err))
	}
	return 0, cmp.Or(failed, errGone)
}

// deletedSuffix follows the name of an open file that was deleted.
const deletedSuffix = " (deleted)"

// unlessNameless returns nil for the errors with which readlink says that a descriptor is closed, or has no name to show.
func unlessNameless(err error) error {
	if errors.Is(err, syscall.ENAMETOOLONG) {
		return nil
	}
	return unlessGone(orGone(err))
}

// StreamID identifies an open file of a process; it is "" for /dev/null, for a closed one, and after a failed call. It does not call
// stat, which on a cluster file system could wait for the node daemon. So the null device is known by its name, which for a process
// in a chroot has that directory in front.
func StreamID(pid, fd int) string {
	link, _ := os.Readlink(procPath(pid, "fd/"+strconv.Itoa(fd))) // "" after an error
	link = strings.TrimSuffix(link, deletedSuffix)
	if link == "" || strings.HasSuffix(link, os.DevNull) {
		return ""
	}
	info, err := readProc(pid, "fdinfo/"+strconv.Itoa(fd))
	if unlessGone(err) != nil {
		return ""
	}
	if inode := host.ProcValue(info, "ino"); inode != "" { // since Linux 5.14; unlike the name, it survives a log rotation
		return host.ProcValue(info, "mnt_id") + ":" + inode
	}
	return link
}
