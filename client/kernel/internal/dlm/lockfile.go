package dlm

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// What debugfs has of a lockspace, in the file NAME_all. NAME_locks has nearly the same, but no binary names, and
// kernels that are locked down for Secure Boot refuse it.
//
// The lines of a resource begin with "rsb", one with "lvb" may follow, and then one with "lkb" for each lock. The first
// line describes the others, in different words since Linux 6.10.

// debugFolder has the files.
const debugFolder = "/sys/kernel/debug/dlm"

// Fields of a line "rsb", before the name.
const (
	rsbManager = 2
	rsbLength  = 8
	rsbName    = 9
)

// Fields of a line "lkb".
const (
	lkbID       = 1
	lkbNode     = 2
	lkbRemoteID = 3
	lkbPID      = 4
	lkbStatus   = 8
	lkbGranted  = 9
	lkbWanted   = 10
	lkbLookup   = 12
	lkbSince    = 15
	lkbFields   = 17
)

// lkbStatus of a lock.
const (
	statusWaiting = 1
	statusGranted = 2
	statusConvert = 3
)

// unknownManager stands for the number of the managing node while the kernel looks for it.
const unknownManager = -1

// kernelResource is a resource as one kernel knows it.
type kernelResource struct {
	name []byte
	// manager is the number of the node that knows all its locks: 0 for this one, unknownManager while it is not known.
	manager int
	locks   []kernelLock
}

// kernelLock is a lock, or a request for one.
type kernelLock struct {
	// node is the number of the other node that is concerned, 0 for none: where this node manages the resource, that is
	// the one which has the lock.
	node         int
	id, remoteID uint32
	pid          uint32
	// status is statusWaiting, statusGranted or statusConvert.
	status int
	// granted and wanted are modes, -1 for none.
	granted, wanted int
	// since is when the lock came to its queue, by the kernel's monotonic clock.
	since time.Duration
}

// errStop ends readLocks without an error.
var errStop = errors.New("stop")

// readLocks reads a file of debugfs. It calls wanted with each resource before its locks are read, and handle with those that
// are wanted, until one of them returns an error. errStop is none.
func readLocks(file io.Reader, wanted func(*kernelResource) (bool, error), handle func(*kernelResource) error) error {
	lines := bufio.NewReaderSize(file, 1<<16)
	var r *kernelResource
	finish := func() error {
		if r == nil {
			return nil
		}
		return handle(r)
	}
	for number := 1; ; number++ {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return ignoreStop(finish())
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
		line = line[:len(line)-1]

		switch kind, _, _ := bytes.Cut(line, []byte(" ")); {
		case bytes.HasPrefix(line, []byte("rsb ptr ")), string(kind) == "version", string(kind) == "lvb":
		case string(kind) == "rsb":
			if err := finish(); err != nil {
				return ignoreStop(err)
			}
			if r, err = parseResource(string(line)); err != nil {
				return fmt.Errorf("line %d: %w", number, err)
			}
			if ok, err := wanted(r); err != nil {
				return ignoreStop(err)
			} else if !ok {
				r = nil
			}
		case string(kind) == "lkb" && r == nil: // of a resource that is not wanted
		case string(kind) == "lkb":
			l, err := parseLock(string(line))
			if err != nil {
				return fmt.Errorf("line %d: %w", number, err)
			}
			r.locks = append(r.locks, l)
		default:
			return fmt.Errorf("line %d: %w", number, errFormat(string(line)))
		}
	}
}

func ignoreStop(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// errFormat says that this version does not know what the kernel writes.
func errFormat(line string) error {
	return fmt.Errorf("format is not known: %q", line[:min(len(line), 80)])
}

// parseResource reads for example
//
//	rsb 00000000a2f1 0 0 0 0 0 0 24 str        2            1234
//
// Names with other than printable characters are written as "hex 4e 30 ...".
func parseResource(line string) (*kernelResource, error) {
	fields := strings.SplitN(line, " ", rsbName+1)
	if len(fields) <= rsbName {
		return nil, errFormat(line)
	}
	manager, err := strconv.ParseInt(fields[rsbManager], 10, 32)
	length, lengthErr := strconv.Atoi(fields[rsbLength])
	kind, text, _ := strings.Cut(fields[rsbName], " ")
	name := []byte(text)
	var nameErr error
	if kind == "hex" {
		name, nameErr = hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	}
	if errors.Join(err, lengthErr, nameErr) != nil || kind != "str" && kind != "hex" || len(name) != length {
		return nil, errFormat(line)
	}
	return &kernelResource{name: name, manager: int(manager)}, nil
}

func parseLock(line string) (l kernelLock, err error) {
	fields := strings.Fields(line)
	if len(fields) < lkbFields {
		return l, errFormat(line)
	}
	number := func(field, base, bits int) int64 {
		n, numberErr := strconv.ParseInt(fields[field], base, bits)
		err = errors.Join(err, numberErr)
		return n
	}
	l = kernelLock{
		node: int(number(lkbNode, 10, 32)), id: uint32(number(lkbID, 16, 33)), remoteID: uint32(number(lkbRemoteID, 16, 33)),
		pid: uint32(number(lkbPID, 10, 33)), status: int(number(lkbStatus, 10, 32)), granted: int(number(lkbGranted, 10, 32)),
		wanted: int(number(lkbWanted, 10, 32)), since: time.Duration(number(lkbSince, 10, 64)),
	}
	if number(lkbLookup, 10, 32) != 0 {
		l.status = statusWaiting // for the number of the node that manages the resource
	}
	const highestMode = 5
	if err != nil || l.status < statusWaiting || l.status > statusConvert || max(l.granted, l.wanted) > highestMode {
		return l, errFormat(line)
	}
	return l, nil
}
